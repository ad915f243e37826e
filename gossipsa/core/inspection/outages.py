"""Tracks what happened to the clients of dead gateways, and which of them have no new owner yet.

No IO: the core records its events here, and the web page queries the result.
"""

from collections import Counter
from collections.abc import Iterator

from gossipsa.core.failover.state.states import State
from gossipsa.core.model.effects import Report
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.members import is_running
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName
from gossipsa.ikev2.identity_text import identity_text
from gossipsa.status import ClientCourse, TakeoverAccount, TakeoverMoment, Unserved, UnservedClient
lazy from gossipsa.core.mesh.mesh_view import MeshView
lazy from gossipsa.core.replication.store import RecordStore

TAKEOVERS_MAX = 8
COURSES_MAX = 8_192
"""How many clients' timelines are kept across all takeovers. This many fit into one answer."""
NAMED_MAX = 64
MOVING, SILENT = "moving", "silent"
"""Reasons in addition to `IneligibleReason`: the client is being taken over, or ignored the redirect."""
_MOMENTS_MAX = 32
_ID_DIGITS = 12
_VERDICTS = frozenset({"gateway-failed", "takeover-begun", "takeover-vetoed"})
_REDIRECTED, _SERVED, _HELD = range(3)
_STEPS = {
    "redirect-sent": _REDIRECTED,
    "client-forwarding": _SERVED,
    "client-activated": _SERVED,
    "client-held": _HELD,
    "client-silent": _HELD,
    "client-refused": _HELD,
    "client-failed": _HELD,
    "client-given-up": _HELD,
}


class _Takeover:
    __slots__ = ("courses", "gateway", "has_verdict", "moments", "untold")

    def __init__(self, gateway: GatewayName) -> None:
        self.gateway = gateway
        self.has_verdict = False
        """False while the gateway is only suspected."""
        self.moments: list[tuple[int, Report]] = []
        self.courses: dict[ClientId, list[int | None]] = {}
        """When each client was first redirected, first served, and first failed."""
        self.untold = 0


class TakeoverHistory:
    """Remembers the latest takeovers, client by client. Times use the core's clock."""

    def __init__(self, own: GatewayName) -> None:
        self._own = own
        self._known: dict[str, _Takeover] = {}

    def note(self, report: Report, *, takeover: str, now_ns: int) -> None:
        """Record an event.

        Args:
            takeover: the ID of the takeover that the event belongs to; empty for none.
        """
        if not takeover or report.gateway is None:
            return
        known = self._known.get(takeover)
        if known is None:
            known = self._known[takeover] = _Takeover(report.gateway)
            self._forget_some()
        if report.client is None:
            known.has_verdict |= report.event in _VERDICTS
            if len(known.moments) < _MOMENTS_MAX:
                known.moments.append((now_ns, report))
            return
        step = _STEPS.get(report.event)
        if step is None:
            return
        course = known.courses.get(report.client)
        if course is None:
            if sum([len(each.courses) for each in self._known.values()]) >= COURSES_MAX:
                known.untold += 1
                return
            course = known.courses[report.client] = [None] * len(set(_STEPS.values()))
        if course[step] is None:
            course[step] = now_ns

    def accounts(self, *, now_ns: int) -> tuple[TakeoverAccount, ...]:
        """The takeovers of gateways that were declared dead, oldest first."""

        def ago_s(at_ns: int | None) -> float | None:
            # In milliseconds first, because rounding floats would be most of the work.
            return None if at_ns is None else (now_ns - at_ns) // 1_000_000 / 1e3

        return tuple(
            TakeoverAccount(
                takeover=takeover,
                gateway=known.gateway,
                own=self._own,
                moments=tuple(
                    TakeoverMoment(
                        ago_s=(now_ns - at_ns) / 1e9, event=each.event, count=each.count, detail=each.detail
                    )
                    for at_ns, each in known.moments
                ),
                clients=tuple(
                    ClientCourse(client.hex()[:_ID_DIGITS], *map(ago_s, course))
                    for client, course in known.courses.items()
                ),
                untold=known.untold,
            )
            for takeover, known in self._known.items()
            if known.has_verdict
        )

    def _forget_some(self) -> None:
        """Drop the oldest takeovers, starting with suspicions that were refuted."""
        while len(self._known) > TAKEOVERS_MAX:
            names = [name for name, known in self._known.items() if not known.has_verdict]
            oldest = next(name for name in (*names, *self._known) if name != next(reversed(self._known)))
            del self._known[oldest]


def find_unserved(
    takeovers: Iterator[tuple[ClientId, State]], *, own: GatewayName, mesh: MeshView, store: RecordStore
) -> Iterator[Unserved | None]:
    """Find the clients whose owner is dead, and that have no new owner yet.

    Yields None after each client, so that other tasks can run, and the result last. Every replica knows the
    client, but only the first live one counts it, so the counts of all gateways can be added.
    """
    counts: dict[str, Counter[str]] = {}
    held: list[ClientId] = []
    moving: list[ClientId] = []

    def is_there(instance: GatewayInstance) -> bool:
        return is_running(mesh, instance)

    for client, state in tuple(takeovers):
        yield None
        copy = store.peek(client)
        # If the owner is alive, this is a switchover, and the owner still serves the client.
        if copy is None or is_there(GatewayInstance(copy.owner, copy.epoch.boot)):
            continue
        is_held = state is State.HELD
        (held if is_held else moving).append(client)
        first = next((each.gateway for each in copy.replicas if each.gateway == own or is_there(each)), own)
        if first == own:
            counts.setdefault(copy.owner, Counter())[_why(copy.obstacle, is_held=is_held)] += 1
    named = []
    for index, client in enumerate((*held, *moving)[:NAMED_MAX]):
        copy = store.peek(client)
        if copy is not None:
            ike_sa = copy.unpack().state.ike_sa
            named.append(
                UnservedClient(
                    client=client.hex(),
                    identity=identity_text(ike_sa.remote_eap_identity or ike_sa.remote_identity),
                    remote=str(ike_sa.remote),
                    owner=copy.owner,
                    why=_why(copy.obstacle, is_held=index < len(held)),
                    detail=copy.obstacle,
                )
            )
        yield None
    yield Unserved(counts={owner: dict(reasons) for owner, reasons in counts.items()}, clients=tuple(named))


def _why(obstacle: str, *, is_held: bool) -> str:
    if is_held:
        return IneligibleReason.of(obstacle) if obstacle else SILENT
    return MOVING
