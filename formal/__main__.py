"""`python -m formal [MODEL] [--bound EPOCHS=3 ...]`: check models, then show that each rule is needed."""

import argparse
import sys
import time

from rich.console import Console
from rich.markup import escape
from rich.table import Table

from formal.spin import MODELS, Model, Search, SpinError, missing_programs, search


def main(arguments: list[str] | None = None) -> int:
    """Return 0 if every model holds, and fails when any one of its rules is disabled."""
    parser = argparse.ArgumentParser(prog="python -m formal", description=__doc__)
    parser.add_argument(
        "model", nargs="?", choices=[model.name for model in MODELS], help="check only this model"
    )
    parser.add_argument(
        "--bound", type=_bound, action="append", default=[], metavar="NAME=NUMBER", help="override a bound"
    )
    parser.add_argument("--timeout", type=float, default=600.0, metavar="SECONDS", help="for each search")
    options = parser.parse_args(arguments)
    missing = missing_programs()
    if missing:
        print(f"not installed: {', '.join(missing)}", file=sys.stderr)
        return 2
    chosen = [model for model in MODELS if options.model in (None, model.name)]
    try:
        results = [_check(model, dict(options.bound), options.timeout) for model in chosen]
    except SpinError as error:
        print(error, file=sys.stderr)
        return 2
    return 0 if all(results) else 1


def _check(model: Model, bounds: dict[str, int], timeout_s: float) -> bool:
    """Check a model and print the results. Return False if one is unexpected. Raises SpinError."""
    table = Table(title=f"every state of {model.path.name}, and of the model without each rule")
    for heading in ("without", "states", "depth", "seconds", "found"):
        table.add_column(heading, justify="left" if heading in ("without", "found") else "right")
    is_good = True
    for rule in (None, *model.rules):
        started_s = time.perf_counter()
        found = search(
            model,
            without=rule,
            bounds=bounds,
            looks_for_cycles=model.ends and rule is None,
            timeout_s=timeout_s,
        )
        table.add_row(*_row(rule, found, time.perf_counter() - started_s))
        is_good &= (found.violation is None) == (rule is None)
    Console().print(table)
    return is_good


def _row(rule: str | None, found: Search, took_s: float) -> tuple[str, ...]:
    without = "nothing" if rule is None else rule.replace("_", " ").lower()
    return (
        without,
        f"{found.states:,}",
        str(found.depth),
        f"{took_s:.1f}",
        escape(found.violation or "all assertions hold"),
    )


def _bound(text: str) -> tuple[str, int]:
    name, separator, number = text.partition("=")
    if not separator or not name.isidentifier() or not number.isdigit():
        raise argparse.ArgumentTypeError("a bound is NAME=NUMBER")
    return name, int(number)


if __name__ == "__main__":
    sys.exit(main())
