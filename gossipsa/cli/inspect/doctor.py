"""`gossipsa doctor`: reports the faults of this gateway and of the mesh, each with cause and remedy."""

import argparse
import os
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, ask_status, print_json
from gossipsa.cli.common.text_table import heading
from gossipsa.cli.operate.verify import drill_table, route_note, summary
from gossipsa.core.inspection.client_choice import ClientChoice
from gossipsa.daemon.admin.admin_client import DaemonRefusedError, DaemonUnreachableError
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.doctor.examine import examine
from gossipsa.daemon.doctor.firewall_rules import list_firewall
from gossipsa.daemon.doctor.mesh_diagnosis import (
    Diagnosis,
    MeshReports,
    affects_health,
    diagnose_alone,
    diagnose_mesh,
    gap_reasons,
)
from gossipsa.daemon.features.drills.results import DrillCode
from gossipsa.daemon.health.summary import State, assess
from gossipsa.daemon.health.terminal_view import render_health
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.findings import OF_GATEWAY, Check, Examination, NotChecked, named, not_checked, problem
from gossipsa.plain_text import plain, plural
from gossipsa.status import DrillResult, GatewayStatus, Happening

_RECENT_S = 3_600.0
_FIRST_DRILLS_S = 30
_NO_DRILLS = "No drill has run: `gossipsa verify TARGET` tests firewalls, NAT and routes with traffic."
_ATTEMPTS = 3
"""The daemon waits 2 s for each gateway. A busy one needs longer, and keeps its result for the next try."""


class IllnessError(GossipsaError):
    """There are problems, or required checks could not run. The command then fails."""


class _Events(msgspec.Struct):
    events: tuple[Happening, ...]


def add_doctor(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Checks the configuration, strongSwan and the kernel of every gateway, and compares the gateways "
        "with each other. Each finding comes with its remedy, and checks that could not run are named. The "
        "exit status is 1 if a finding is critical or degraded, such as a dead gateway, or if a required "
        "check could not run. Warnings alone leave it at 0.",
        examples=[("Check this gateway and the mesh", "sudo gossipsa doctor")],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "--all",
        action="store_true",
        help="also list the checks that passed, why others did not run, the drills, and what is never tested",
    )
    parser.set_defaults(command=_doctor)


def _doctor(options: argparse.Namespace) -> None:
    diagnosis = _diagnose(options)
    if _is_pending(diagnosis.drills) and diagnosis.health and diagnosis.health.state is not State.CRITICAL:
        _await_first_drills(options)
        diagnosis = _diagnose(options)
    if options.json:
        print_json(diagnosis)
    else:
        for line in render(diagnosis, with_details=options.all):
            print(line)
    problems = any(finding.severity == "problem" for finding in diagnosis.findings)
    is_incomplete = any(each.required for each in diagnosis.not_checked)
    if problems or is_incomplete:
        # The findings above are grouped, so their number would not match what the reader sees.
        raise IllnessError("doctor found problems" if problems else "required checks could not run")


def _is_pending(drills: Iterable[DrillResult]) -> bool:
    return any(each.code == DrillCode.PENDING for each in drills)


def _await_first_drills(options: argparse.Namespace) -> None:
    """Only they show whether a reboot has cost a gateway a route or a firewall rule."""
    print("A gateway has just started. Waiting for its first drills ...", file=sys.stderr)
    with suppress(GossipsaError):
        for _second in range(_FIRST_DRILLS_S):
            time.sleep(1)
            statuses, _, _ = _collect(options, "members", GatewayStatus, attempts=1)
            if not any(_is_pending(each.drills) for each in statuses.values()):
                return


def _diagnose(options: argparse.Namespace) -> Diagnosis:
    try:
        configuration = load_configuration(options.config)
    except ConfigurationError as error:
        remedy = (
            "correct the file: docs/reference/settings.md explains each setting"
            if os.path.lexists(options.config)
            else "run `gossipsa setup` to make this host a gateway, or name another file with --config"
        )
        others = (check for check in Check if check is not Check.CONFIGURATION)
        findings = (problem(Check.CONFIGURATION, str(error), remedy),)
        gaps = (not_checked(*others, reason="the configuration cannot be used", required=True),)
        health = assess(None, findings=findings, unchecked=gap_reasons(gaps, own=""))
        return Diagnosis(gateway="", findings=findings, not_checked=gaps, health=health)
    status = None
    try:
        # A gateway without charon has nothing to compare.
        with suppress(DaemonRefusedError):
            ask(options.config, "compare")
        status = msgspec.convert(ask_status(options.config, ClientChoice(troubled=True)), GatewayStatus)
        reports = _ask_mesh(options, status)
    except DaemonUnreachableError as error:
        silence = problem(Check.MESH, error.cause, error.remedy)
        return diagnose_alone(examine(configuration, is_running=status is not None), silence)
    firewall = None if configuration.xfrm is None else list_firewall()
    return diagnose_mesh(examine(configuration, is_running=True), reports, firewall=firewall)


def _ask_mesh(options: argparse.Namespace, status: GatewayStatus) -> MeshReports:
    try:
        examinations, silent, answer = _collect(options, "doctor", Examination, attempts=_ATTEMPTS)
        statuses, _, _ = _collect(options, "members", GatewayStatus, attempts=1 if silent else _ATTEMPTS)
        events, _, _ = _collect(options, "events", _Events, attempts=1)
    except DaemonRefusedError:
        live = [each.name for each in status.members if each.state in ("alive", "suspect")]
        return MeshReports(status=status, silent=[name for name in live if name != status.name])
    return MeshReports(
        status=status,
        examinations=examinations,
        statuses=statuses,
        silent=sorted(silent - {status.name}),
        not_asked=answer.get("not_asked", 0),
        events=[event for each in events.values() for event in each.events if event.ago_s < _RECENT_S],
    )


def _collect[T](
    options: argparse.Namespace, op: str, kind: type[T], *, attempts: int
) -> tuple[dict[str, T], set[str], dict[str, Any]]:
    """Ask all gateways. Returns the usable answers, the gateways without one, and the daemon's last reply."""
    found: dict[str, T] = {}
    while True:
        answer = ask(options.config, op)
        found |= _converted(answer["answers"], kind)
        silent = {*answer.get("silent", ()), *answer["answers"]} - found.keys()
        attempts -= 1
        if not silent or not attempts:
            return found, silent, answer


def _converted[T](answers: dict[str, Any], kind: type[T]) -> dict[str, T]:
    found = {}
    for name, answer in answers.items():
        try:
            found[name] = msgspec.convert(answer, kind)
        except msgspec.ValidationError:
            continue
    return found


def render(diagnosis: Diagnosis, *, with_details: bool = False) -> Iterator[str]:
    """The health summary with its reasons, and then what was checked."""
    unchecked = gap_reasons(diagnosis.not_checked, own=diagnosis.gateway)
    health = diagnosis.health or assess(None, findings=diagnosis.findings, unchecked=unchecked)
    yield from render_health(health, with_checks=True)
    yield from _details(diagnosis) if with_details else map(plain, _overview(diagnosis))
    yield from route_note(diagnosis.steering)


def _overview(diagnosis: Diagnosis) -> Iterator[str]:
    yield ""
    if diagnosis.healthy:
        gateways = named(diagnosis.compared) or "this gateway"
        yield f"{plural(len(diagnosis.healthy), 'check')} passed on {gateways}."
    if skipped := dict.fromkeys(check for gap in diagnosis.not_checked for check in gap.checks):
        yield f"Not checked, or only in part: {', '.join(skipped)}."
    yield summary(diagnosis.drills) if diagnosis.drills else _NO_DRILLS
    yield "`gossipsa doctor --all` has the details."


def _details(diagnosis: Diagnosis) -> Iterator[str]:
    only_here = [check for check in diagnosis.healthy_here if check not in diagnosis.healthy]
    if diagnosis.healthy or only_here:
        yield heading("Checks that passed")
    if diagnosis.healthy:
        names = ", ".join(map(plain, diagnosis.compared)) or "this gateway"
        yield f"on {names}: {', '.join(diagnosis.healthy)}"
    if only_here:
        yield f"on this gateway, but not confirmed for the whole mesh: {', '.join(only_here)}"
    if gaps := [gap for gap in diagnosis.not_checked if not affects_health(gap)]:
        yield heading("Checks that did not run, or ran only in part")
        yield from _render_gaps(gaps)
    if diagnosis.drills:
        yield heading("Latest failover drills")
        yield from drill_table(diagnosis.drills, with_age=True)
    if diagnosis.not_tested:
        yield heading("doctor itself does not test")
        yield from (f"- {each}" for each in diagnosis.not_tested)
    if not diagnosis.drills:
        yield _NO_DRILLS


def _render_gaps(gaps: Iterable[NotChecked]) -> Iterator[str]:
    """Each distinct gap once, with the gateways that it concerns."""
    gateways: dict[NotChecked, list[str]] = {}
    for gap in gaps:
        gateways.setdefault(msgspec.structs.replace(gap, gateway=""), []).append(gap.gateway)
    for gap, names in gateways.items():
        checks = "all checks" if set(gap.checks) >= set(OF_GATEWAY) else ", ".join(gap.checks)
        where = f" on {', '.join(name or 'this gateway' for name in names)}" if any(names) else ""
        yield plain(f"{checks}{where}: {gap.reason}")
        if gap.remedy:
            yield plain(f"    {gap.remedy}")
