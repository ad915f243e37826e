"""`gossipsa doctor`: reports the faults of this gateway and of the mesh, each with cause and remedy."""

from __future__ import annotations

import argparse
from collections.abc import Iterable, Iterator
from typing import Any, TypeVar

import msgspec

from gossipsa.cli.asking import add_config, add_json, ask, print_json
from gossipsa.cli.text_table import alarm, warning
from gossipsa.config import load_configuration
from gossipsa.daemon.admin_client import DaemonRefusedError, DaemonUnreachableError
from gossipsa.diagnosis.examination import (
    OF_GATEWAY,
    Check,
    Examination,
    Finding,
    NotChecked,
    counted,
    not_checked,
    problem,
)
from gossipsa.diagnosis.examine import examine
from gossipsa.diagnosis.firewall_rules import list_firewall
from gossipsa.diagnosis.mesh_diagnosis import Diagnosis as Diagnosis  # noqa: PLC0414
from gossipsa.diagnosis.mesh_diagnosis import MeshReports, diagnose_alone, diagnose_mesh
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.plain_text import plain
from gossipsa.status import GatewayStatus, Happening

T = TypeVar("T")
_Outcome = TypeVar("_Outcome", Finding, NotChecked)

_RECENT_S = 3_600.0
_ATTEMPTS = 3
"""The daemon waits 2 s for each gateway. A busy one needs longer, and keeps its result for the next try."""


class IllnessError(GossipsaError):
    """There are problems, or required checks could not run. The command then fails."""


class _Events(msgspec.Struct):
    events: tuple[Happening, ...]


def add_doctor(parser: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    add_config(parser)
    add_json(parser)
    parser.set_defaults(command=_doctor)


def _doctor(options: argparse.Namespace) -> None:
    diagnosis = _diagnose(options)
    if options.json:
        print_json(diagnosis)
    else:
        for line in render(diagnosis):
            print(line)
    problems = sum(finding.severity == "problem" for finding in diagnosis.findings)
    is_incomplete = any(each.required for each in diagnosis.not_checked)
    if problems or is_incomplete:
        summary = f"{counted(problems, 'problem')}, {counted(len(diagnosis.findings) - problems, 'warning')}"
        raise IllnessError(summary + ("; required checks could not run" if is_incomplete else ""))


def _diagnose(options: argparse.Namespace) -> Diagnosis:
    try:
        configuration = load_configuration(options.config)
    except ConfigurationError as error:
        remedy = "correct the file (examples/gossipsa.toml explains each setting), or run `gossipsa init`"
        others = (check for check in Check if check is not Check.CONFIGURATION)
        return Diagnosis(
            gateway="",
            findings=(problem(Check.CONFIGURATION, str(error), remedy),),
            not_checked=(not_checked(*others, reason="the configuration cannot be used", required=True),),
        )
    try:
        status = msgspec.convert(ask(options.config, "status"), GatewayStatus)
    except DaemonUnreachableError as error:
        remedy = (
            "run `systemctl start gossipsa` as root; if it stops again, `journalctl -u gossipsa` says why"
        )
        silence = problem(Check.MESH, f"gossipsa does not run: {error}", remedy)
        return diagnose_alone(examine(configuration, is_running=False), silence)
    reports = _ask_mesh(options, status)
    firewall = None if configuration.xfrm is None else list_firewall()
    return diagnose_mesh(examine(configuration, is_running=True), reports, firewall=firewall)


def _ask_mesh(options: argparse.Namespace, status: GatewayStatus) -> MeshReports:
    try:
        examinations, silent, answer = _collect(options, "doctor", Examination, attempts=_ATTEMPTS)
        statuses, _, _ = _collect(options, "members", GatewayStatus, attempts=1 if silent else _ATTEMPTS)
        events, _, _ = _collect(options, "events", _Events, attempts=1)
    except DaemonRefusedError:
        # The running daemon is older than this command, and cannot ask other gateways.
        live = [each.name for each in status.members if each.state in ("alive", "suspect")]
        return MeshReports(status=status, older=[name for name in live if name != status.name])
    return MeshReports(
        status=status,
        examinations=examinations,
        statuses=statuses,
        silent=sorted(silent - {status.name}),
        older=answer.get("older", ()),
        not_asked=answer.get("not_asked", 0),
        events=[event for each in events.values() for event in each.events if event.ago_s < _RECENT_S],
    )


def _collect(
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


def _converted(answers: dict[str, Any], kind: type[T]) -> dict[str, T]:
    found = {}
    for name, answer in answers.items():
        try:
            found[name] = msgspec.convert(answer, kind)
        except msgspec.ValidationError:
            continue
    return found


def read_examinations(answers: dict[str, Any], *, but: str) -> dict[str, Examination]:
    """The examinations by gateway, except one gateway's. An answer that cannot be decoded is left out."""
    return {name: each for name, each in _converted(answers, Examination).items() if name != but}


def render(diagnosis: Diagnosis) -> Iterator[str]:
    """The findings with their remedies, the checks that could not run, and the checks that passed."""
    findings = sorted(diagnosis.findings, key=lambda each: (each.severity, list(Check).index(each.check)))
    for finding, where in _grouped(findings):
        style = alarm if finding.severity == "problem" else warning
        yield style(plain(f"{finding.check.value}: {where}{finding.cause}"))
        yield plain(f"    {finding.remedy}")
    yield from _render_gaps(diagnosis.not_checked)
    if diagnosis.not_tested:
        yield f"never tested by doctor: {'; '.join(diagnosis.not_tested)}"
    if only_here := [check for check in diagnosis.healthy_here if check not in diagnosis.healthy]:
        yield f"nothing wrong on this gateway alone with: {', '.join(only_here)}"
    if diagnosis.healthy:
        yield f"nothing wrong with: {', '.join(diagnosis.healthy)}"
    if len(diagnosis.compared) > 1:
        yield f"compared: {', '.join(map(plain, diagnosis.compared))}"


def _grouped(outcomes: Iterable[_Outcome]) -> Iterator[tuple[_Outcome, str]]:
    """Each distinct outcome once, with a prefix that names its gateways."""
    gateways: dict[_Outcome, list[str]] = {}
    for outcome in outcomes:
        gateways.setdefault(msgspec.structs.replace(outcome, gateway=""), []).append(outcome.gateway)
    for outcome, names in gateways.items():
        yield outcome, f"{', '.join(name or 'this gateway' for name in names)}: " if any(names) else ""


def _render_gaps(gaps: tuple[NotChecked, ...]) -> Iterator[str]:
    for gap, where in _grouped(sorted(gaps, key=lambda each: not each.required)):
        checks = "everything" if set(gap.checks) >= set(OF_GATEWAY) else ", ".join(gap.checks)
        yield plain(f"{'NOT CHECKED' if gap.required else 'not checked'}: {checks}: {where}{gap.reason}")
        if gap.remedy:
            yield plain(f"    {gap.remedy}")
