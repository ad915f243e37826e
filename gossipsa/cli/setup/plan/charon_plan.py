"""Plans charon's settings. They go into a file of gossipsa's own; the operator's files are never edited."""

import glob
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from gossipsa.backends.strongswan.files.configuration_file import (
    STRONGSWAN_CONF_PLACES,
    Include,
    Setting,
    is_enabled,
    parse_statements,
    text_of,
)
from gossipsa.backends.strongswan.settings import IKE_SA_TABLE_SIZE, CharonSettings
from gossipsa.cli.setup.plan.plan import Change, FilePlan, Plan, can_write, read_if_present
from gossipsa.cli.setup.plan.plugins import is_modular, is_switched_on, plugin_steps
from gossipsa.cli.setup.plan.settings_edit import set_setting
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.daemon.doctor.forecast_check import check_forecast

HA = "charon.plugins.ha"
SEGMENT_COUNT = 16
HEADER = "# Written by gossipsa, which keeps your edits. charon reads this file when it starts.\n"
_DEPTH_MAX = 10


class Wanted(NamedTuple):
    """A setting of charon that gossipsa needs or advises."""

    name: str
    value: str
    effect: str
    """Shown to the operator, and written as a comment. Empty if the previous setting's effect covers it."""
    is_required: bool = True
    """If False, any value that the operator has set is kept."""


def own_file(strongswan_conf: Path) -> Path:
    """The file that holds gossipsa's settings for charon."""
    return strongswan_conf.parent / "strongswan.d" / "gossipsa.conf"


def basic_settings(ours: CharonSettings) -> Iterator[Wanted]:
    """The settings that every gateway gets. None of them changes a route, a policy or an SA."""
    yield Wanted(
        "charon.ikesa_table_size",
        str(IKE_SA_TABLE_SIZE),
        "charon finds IKE_SAs by a hash table, which speeds up the failover of many clients.",
        is_required=False,
    )
    yield Wanted(
        f"{HA}.local",
        str(ours.ha_remote.address),
        "The ha plugin sends each SA, with its keys, to gossipsa over loopback.",
        is_required=False,
    )
    yield Wanted(f"{HA}.remote", str(ours.ha_local.address), "", is_required=False)
    yield Wanted(f"{HA}.resync", "yes", "")
    yield Wanted(f"{HA}.fifo_interface", "no", "")
    yield Wanted(f"{HA}.segment_count", str(ours.segment_count), "", is_required=False)


WITHOUT_MONITOR = Wanted(f"{HA}.monitor", "no", "", is_required=False)
WITHOUT_ROAMING = Wanted(
    "charon.plugins.kernel-netlink.roam_events",
    "no",
    "charon no longer sends MOBIKE updates when this host's addresses or routes change.\n"
    "Otherwise it would move its clients whenever a service address is added or removed.",
)


def settings_text(wanted: Iterable[Wanted]) -> str:
    """A new file with these settings."""
    text = HEADER
    for each in wanted:
        text = set_setting(text, each.name, each.value, comment=each.effect)
    return text


def plan_charon(plan: Plan, survey: HostSurvey, wanted: Iterable[Wanted]) -> None:
    """Add to the plan the settings that charon lacks, and the steps that make charon read them."""
    wanted = list(wanted)
    main = survey.files.file
    if main is None:
        places = ", ".join(map(str, STRONGSWAN_CONF_PLACES))
        plan.steps.append(
            f"strongswan.conf was not found (looked for $STRONGSWAN_CONF, {places}), so charon's settings "
            "were not written. Install strongSwan, or set STRONGSWAN_CONF. Then run this command again."
        )
        return
    plugins = ["ha", "vici", *(["attr"] if any(".attr." in each.name for each in wanted) else [])]
    for plugin in plugins:
        plan.steps += plugin_steps(survey, plugin)
        if is_modular(survey) and not is_switched_on(survey, plugin):
            wanted.append(
                Wanted(f"charon.plugins.{plugin}.load", "yes", f"charon loads the {plugin} plugin.")
            )
    if _would_start_forecast(survey):
        wanted.append(
            Wanted("charon.plugins.forecast.load", "no", "This plugin came with ha, and would break VTIs.")
        )
    file = own_file(main)
    old = read_if_present(file)
    planned = FilePlan(file=file, old=old, new=old or HEADER, takes_effect="when charon next starts")
    overriding = _settings_after(main, file)
    for each in wanted:
        if _is_satisfied(each, survey.settings.get(each.name)):
            continue
        if overriding is not None and each.name in overriding:
            plan.steps.append(
                f"Set {each.name} = {each.value} in {survey.files.origins[each.name]}, or delete the setting "
                f"there: it overrides {file}."
            )
        edited = set_setting(planned.new, each.name, each.value, comment=each.effect)
        if edited != planned.new:
            planned.new = edited
            planned.changes.append(Change(f"{each.name} = {each.value}", each.effect.replace("\n", " ")))
    if overriding is None and planned.new != HEADER:
        plan.steps.append(
            f"Add this line at the end of {main}, which does not include the file yet:\n  include {file}"
        )
    if survey.files.origins.get("charon.install_routes") == file:
        plan.warnings.append(
            f"{file} sets install_routes, as earlier versions of gossipsa did. With `no`, traffic from "
            "this gateway to a remote site can leave unencrypted. gossipsa does not need the setting: delete "
            "the line, unless your own routing depends on it, and restart charon."
        )
    if planned.changes and not can_write(file):
        plan.steps.append(f"Run this command as root: {file} is not writable.")
    elif planned.changes or old is not None:
        plan.files.append(planned)


def _would_start_forecast(survey: HostSurvey) -> bool:
    """True if charon's next start would load that plugin for the first time, beside marked tunnels."""
    is_new = survey.charon is not None and "forecast" not in survey.charon.plugins
    return is_new and is_switched_on(survey, "forecast") and any(check_forecast(survey.files, {"forecast"}))


def _is_satisfied(wanted: Wanted, present: str | None) -> bool:
    if not present:
        return False
    if wanted.value in ("yes", "no"):
        is_on = wanted.value == "yes"
        return not wanted.is_required or is_enabled(present, default=not is_on) == is_on
    return not wanted.is_required or present == wanted.value


def _settings_after(main: Path, file: Path) -> set[str] | None:
    """The names of the settings that override those of a file; None if `main` does not include the file."""
    later: set[str] | None = None
    of_daemon: set[str] = set()
    for name in _read_order(main, (), file, 0):
        if name is None:
            later = set()
        elif name.startswith("charon-systemd."):
            of_daemon.add(name.replace("-systemd", "", 1))
        elif later is not None:
            later.add(name)
    return None if later is None else later | of_daemon


def _read_order(current: Path, within: tuple[str, ...], file: Path, depth: int) -> Iterator[str | None]:
    """The names of settings in the order that charon reads them, with None where it would read `file`."""
    for statement in parse_statements(text_of(current, {})):
        if isinstance(statement, Setting):
            yield ".".join((*within, *statement.path))
        elif isinstance(statement, Include) and depth < _DEPTH_MAX:
            sections, pattern = (*within, *statement.sections), str(current.parent / statement.pattern)
            names = {*glob.glob(pattern), *([str(file)] if file.match(pattern) and not sections else [])}
            for included in map(Path, sorted(names)):
                if included == file:
                    yield from () if sections else (None,)
                else:
                    yield from _read_order(included, sections, file, depth + 1)
