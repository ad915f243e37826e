"""Shows what `gossipsa init` found and planned, on standard error."""

import difflib
from collections.abc import Iterator, Sequence

from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.cli.common.advice import advise
from gossipsa.cli.setup.plan.plan import FilePlan
from gossipsa.cli.setup.plan.survey import HostSurvey


def advise_survey(survey: HostSurvey) -> None:
    """Show the host's addresses, charon and its pools."""
    notes = {each.address: ", keepalived" for each in survey.keepalived.addresses}
    addresses = (
        f"{each.address} ({each.interface}{notes.get(each.address, '')})" for each in survey.addresses
    )
    advise(
        f"addresses: {', '.join(addresses) or 'none'}",
        survey.describe_charon(),
        f"pools: {', '.join(map(_pool_text, survey.pools)) or 'none'}",
    )


def advise_file(planned: FilePlan, *, is_dry_run: bool) -> None:
    """Show the changes to one file, each with its effect."""
    if not planned.is_changed:
        advise(f"{planned.file}: no change needed")
        return
    verb = "create" if planned.old is None else "change"
    action = f"would {verb}" if is_dry_run else f"{verb}d"
    advise(f"{action} {planned.file}; takes effect {planned.takes_effect}:")
    for change in planned.changes:
        advise(f"  {change.setting}", *([f"      {change.effect}"] if change.effect else []))


def advise_warnings(warnings: Sequence[str]) -> None:
    """Show warnings, which may have several lines."""
    for warning in warnings:
        advise(*_hanging("warning: ", warning, indent=2))


def advise_suggestions(suggestions: Sequence[str]) -> None:
    """Show suggestions, which may have several lines."""
    for suggestion in suggestions:
        advise(*_hanging("suggestion: ", suggestion, indent=2))


def advise_steps(steps: Sequence[str]) -> None:
    """Show numbered steps for the operator."""
    advise("next steps:")
    for number, step in enumerate(steps, start=1):
        advise(*_hanging(f"  {number}. ", step, indent=5))


def dry_run_text(planned: FilePlan) -> str:
    """The whole text of a new file, or a unified diff of an existing one."""
    if planned.old is None:
        return f"# would be written to {planned.file}:\n{planned.new}"
    name = str(planned.file)
    lines = difflib.unified_diff(planned.old.splitlines(), planned.new.splitlines(), name, name, lineterm="")
    return "\n".join(lines)


def _hanging(start: str, text: str, *, indent: int) -> Iterator[str]:
    first, *others = text.splitlines()
    yield start + first
    yield from (" " * indent + line for line in others)


def _pool_text(pool: Pool) -> str:
    addresses = pool.addresses or str(pool)
    details = [*([addresses] if addresses not in ("", pool.name) else []), pool.source.value]
    return f"{pool.name} ({', '.join(details)})"
