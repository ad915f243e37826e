"""`gossipsa status --ready`: whether a rolling upgrade may continue with the next gateway.

This is narrower than health. An IKEv1 peer, a failed drill or a dead third gateway degrades the mesh, but
waiting for this gateway would not change that.
"""

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

import msgspec

from gossipsa.cli.common.asking import ask
from gossipsa.cli.common.mesh_answers import MeshAnswers
from gossipsa.core.drain import DrainReason
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.doctor.examine import examine
from gossipsa.daemon.health.conditions import Condition
from gossipsa.daemon.health.gateway_reasons import UP_STATES, reachable_peers
from gossipsa.daemon.health.summary import assess
from gossipsa.daemon.process.version import own_version
from gossipsa.errors import GossipsaError
from gossipsa.findings import Check, Finding
from gossipsa.plain_text import plain
from gossipsa.status import GatewayStatus

_FAULTS = (Condition.IDENTITY_REFUSED, Condition.NO_STANDBY, Condition.GATEWAY_FAULT)
_CREDENTIALS = (Check.SECRETS, Check.CERTIFICATES)
_MISCONFIGURED = (IneligibleReason.NO_CONNECTION, IneligibleReason.NO_CHILD, IneligibleReason.NO_INTERFACE)
_JUST_CONNECTED_S = 1.0
"""A busy gateway always has a new client whose first copy is in flight."""


def require_ready(config: Path, status: GatewayStatus) -> None:
    """Raise GossipsaError, with the reasons, unless the gateway with this status is ready."""
    if status.version != own_version():
        raise GossipsaError(
            f"not ready: the daemon is not the installed version {own_version()}. Run `gossipsa restart`"
        )
    findings = examine(load_configuration(config), is_running=True).findings
    mesh = msgspec.convert(ask(config, "members"), MeshAnswers)
    others: dict[str, GatewayStatus | None] = dict.fromkeys(mesh.silent)
    others |= {name: msgspec.convert(answer, GatewayStatus) for name, answer in mesh.answers.items()}
    if found := list(obstacles(status, others, findings)):
        raise GossipsaError(plain(f"not ready: {'; '.join(found)}. If this lasts, run `gossipsa doctor`"))


def obstacles(
    status: GatewayStatus, others: Mapping[str, GatewayStatus | None], findings: Iterable[Finding]
) -> Iterator[str]:
    """Why a gateway is not ready.

    Args:
        others: the statuses of the gateways that were asked; None for one that did not answer.
        findings: of this gateway's own checks.
    """
    for reason in assess(status, findings=findings).reasons:
        lacks_credentials = reason.condition is Condition.CHECK_PROBLEM and reason.check in _CREDENTIALS
        if status.name in reason.gateways and (reason.condition in _FAULTS or lacks_credentials):
            yield reason.cause
    if DrainReason.TRACK_FAILED.value in status.draining_because:
        yield "a tracked check has failed"
    if not status.settled:
        yield "gossipsa is still looking for its clients"
    yield from _missing_copies(status)
    for name in (each.name for each in reachable_peers(status) if each.name in others):
        if (other := others[name]) is None:
            yield f"{name} does not answer"
        elif not any(each.boot == status.boot and each.state in UP_STATES for each in other.members):
            yield f"{name} has not seen this gateway start yet"
        else:
            yield from _missing_copies(other)


def _missing_copies(owner: GatewayStatus) -> Iterator[str]:
    # This age leaves out the clients that every standby has refused.
    if owner.copies_since_s.get("0", 0) >= _JUST_CONNECTED_S:
        yield f"clients of {owner.name} have no copy yet"
    elif owner.copies.get("0") == owner.owned and any(owner.immovable.get(each) for each in _MISCONFIGURED):
        yield f"no standby has the connection or interface for any client of {owner.name}"
    elif owner.immovable.get(IneligibleReason.NOT_CHECKED) == owner.owned:
        yield f"no standby has checked the copies of {owner.name} yet"
