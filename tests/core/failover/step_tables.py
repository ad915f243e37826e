"""Generates the tables of docs/internals/failover.md: `python -m tests.core.failover.step_tables`."""

import re
from pathlib import Path

from gossipsa.core.clients import joint_rules
from gossipsa.core.failover.state.states import TRANSITIONS

PAGE = Path(__file__).parents[3] / "docs" / "internals" / "failover.md"


def with_tables(page: str) -> str:
    """The page, with its tables as the code has them."""
    for name, table in (("states", _table()), ("joint rules", _joint_rules())):
        page, count = re.subn(
            rf"(<!-- {name} -->\n).*?(<!-- end -->)", rf"\g<1>{table}\g<2>", page, flags=re.DOTALL
        )
        assert count == 1, name
    return page


def _joint_rules() -> str:
    rules = re.findall(r"^\s*(J\d+)  (.*)$", joint_rules.__doc__, flags=re.MULTILINE)
    return "| Rule | Statement |\n|---|---|\n" + "".join(f"| {name} | {text} |\n" for name, text in rules)


def _table() -> str:
    lines = ["| State | Event → next state |", "|---|---|"]
    for state, events in TRANSITIONS.items():
        following: dict[str, list[str]] = {}
        for event, after in events.items():
            following.setdefault(after.value, []).append(event.value)
        ways = "; ".join(f"{', '.join(names)} → **{after}**" for after, names in following.items())
        lines.append(f"| {state.value} | {ways} |")
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    PAGE.write_text(with_tables(PAGE.read_text()))
