"""Plans, writes and removes the precautions: systemd's drop-ins, and charon's range of SPIs.

Failover works without them, so setup restarts nothing for them. They take effect at the next start of the
program concerned.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from gossipsa.backends import services
from gossipsa.cli.setup.backup import Backup
from gossipsa.cli.setup.plan.charon_plan import own_file
from gossipsa.cli.setup.plan.plan import Change, FilePlan, Plan, read_if_present
from gossipsa.cli.setup.plan.settings_edit import set_setting
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.drop_ins import DropIn, present_drop_ins
from gossipsa.daemon.doctor.host_facts import read_offload_modules
from gossipsa.daemon.doctor.precautions import missing_precautions
from gossipsa.daemon.doctor.spi_ranges import (
    DEFAULT_RANGE,
    SLICES,
    SPI_SETTINGS,
    SpiRange,
    configured_range,
    overlap,
)
from gossipsa.errors import ConfigurationError
from gossipsa.findings import NotChecked

_HEADER = "# Written by `gossipsa setup`. `gossipsa setup --undo` removes this file.\n"
_RANGE_COMMENT = "gossipsa has chosen this range of SPIs. It must differ on each gateway."


def plan_drop_ins(plan: Plan, settings: Mapping[str, str], planned: Configuration) -> None:
    """Add the missing drop-ins, and warnings for what only the operator can do."""
    files: dict[Path, FilePlan] = {}
    for each in missing_precautions(planned, settings, read_offload_modules()):
        if isinstance(each, NotChecked):
            plan.warnings.append(f"not checked: {each.reason}; {each.remedy}.")
        elif isinstance(each, DropIn) and not each.side_effect:
            old = read_if_present(each.file)
            program = "charon" if each.extends.endswith(".service") else "systemd-networkd"
            new = FilePlan(file=each.file, old=old, new=old or _HEADER, takes_effect=_at_start_of(program))
            _append(files.setdefault(each.file, new), each)
        else:
            finding = each.finding if isinstance(each, DropIn) else each
            plan.warnings.append(f"{finding.cause}; {finding.remedy}.")
    for file in files.values():
        if file.changes:
            plan.precautions.append(file)
        else:
            plan.warnings.append(
                f"{file.file} has no effect: run `systemctl daemon-reload`, or see what overrides it."
            )


def _append(planned: FilePlan, drop_in: DropIn) -> None:
    section, *settings = drop_in.lines
    if missing := [each for each in settings if each not in planned.new.splitlines()]:
        planned.new = "\n".join([planned.new.removesuffix("\n"), section, *missing, ""])
        planned.changes += (Change(each, drop_in.cause) for each in missing)


def plan_spi_range(plan: Plan, survey: HostSurvey, name: str, others: Mapping[str, SpiRange | None]) -> str:
    """Give charon a range, unless it has the operator's, or one that no other gateway uses.

    Args:
        others: the range of each other gateway; None if it has none, or that is unknown.

    Returns:
        The new range in words; empty if there is none.
    """
    file = own_file(survey.files.file) if survey.files.file else None
    if (planned := next((each for each in plan.files if each.file == file), None)) is None:
        return ""
    if present := configured_range(survey.settings):
        is_ours = (
            present in SLICES
            and _RANGE_COMMENT in planned.new
            and all(survey.files.origins.get(each) == file for each in SPI_SETTINGS)
        )
        if not is_ours or not any(overlap(present, each) for each in others.values() if each):
            return ""
    if not planned.is_changed:
        planned = replace(planned, changes=[], keeps_time=True, takes_effect=_at_start_of("charon"))
        plan.precautions.append(planned)
    chosen = choose_range(name, others)
    for setting, end, comment in zip(SPI_SETTINGS, chosen, (_RANGE_COMMENT, ""), strict=True):
        planned.new = set_setting(planned.new, setting, f"{end:#x}", comment=comment)
        planned.changes.append(Change(f"{setting} = {end:#x}", comment))
    return f"{chosen[0]:#x} to {chosen[1]:#x}"


def choose_range(name: str, others: Mapping[str, SpiRange | None]) -> SpiRange:
    """A slice that no other gateway has, or else charon's default range.

    Each name has its own order of preference. So a gateway can also avoid the likely slice of one that is
    down, or is being set up at the same time.
    """
    likely = {_preferred(other)[0] for other, each in others.items() if each is None}
    taken = [each for each in others.values() if each and each != DEFAULT_RANGE]
    free = [each for each in _preferred(name) if not any(overlap(each, other) for other in taken)]
    return min(free, key=lambda each: each in likely, default=DEFAULT_RANGE)


def _preferred(name: str) -> list[SpiRange]:
    return sorted(SLICES, key=lambda each: hashlib.sha256(f"{name} {each[0]}".encode()).digest())


def _at_start_of(program: str) -> str:
    return f"when {program} next starts"


def write_precautions(files: Iterable[FilePlan], write: Callable[[FilePlan], None]) -> list[str]:
    """Return a warning for each file that cannot be written. Raises GossipsaError if systemd fails."""
    warnings = []
    for each in files:
        try:
            write(each)
        except ConfigurationError as error:
            warnings.append(f"a precaution is missing: {error}.")
            continue
        if each.file.parent.match("*.service.d"):
            services.reload_units()
    return warnings


def own_drop_ins() -> list[Path]:
    """The drop-ins that setup has created. Raises ConfigurationError."""
    return [each for each in present_drop_ins() if (read_if_present(each) or "").startswith(_HEADER)]


def remove_drop_in(file: Path, backup: Backup) -> None:
    """Raises ConfigurationError."""
    backup.remove(file)
    with suppress(OSError):
        file.parent.rmdir()
