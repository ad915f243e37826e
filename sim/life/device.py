"""A user's device, which outlasts its connections. It does everything twice: at the mesh, and as a twin."""

from dataclasses import replace
from itertools import permutations

from gossipsa.identifiers import IpAddress
from sim.engine.observations import FaultInjected
from sim.engine.virtual_clock import SECOND_NS
from sim.timers.lifetimes import Lifetimes
from sim.timers.timed_daemon import timed
from sim.timers.timed_session import TimedSession
from sim.world.client import Client
from sim.world.cluster import Cluster
from sim.world.habits import Lull, Quirk
from sim.world.host import Host
from sim.world.network import CLIENT_TRAFFIC, Traffic

_REAUTH_AHEAD_NS = 3 * SECOND_NS
_IGNORING_DEADLINES = frozenset({Quirk.WINDOWS, Quirk.ANDROID})
"""These clients do not reauthenticate when asked (RFC 4478), so the gateway ends their sessions."""


def without_draws(settings: Lifetimes) -> Lifetimes:
    """Return the settings for a twin, which gets its client's draws instead."""
    return replace(settings, rand_time=0, child=replace(settings.child, rand_time=0))


class Device:
    """One client of the mesh, and its twin at the plain gateway.

    Attributes:
        ended_ns: when its user or the operator ended its session, or it vanished; None while it wants one.
        reachable_ns: since when it has been awake, with a working line; None while it is not.
        deadline_ns: when its connection has to reauthenticate.
        settings: those that its connection has had on the gateways, beginning with its login.
    """

    def __init__(self, name: str, mesh: Cluster, plain: Cluster) -> None:
        self.name, self.mesh, self.plain = name, mesh, plain
        self.ended_ns: int | None = None
        self.reachable_ns: int | None = 0
        self.deadline_ns: int | None = None
        self.has_vanished = False
        self.connected_ns = 0
        self.settings = [mesh.settings.lifetimes[name]]
        self._followed: TimedSession | None = None
        self._clock = mesh.clock
        self._lulls: list[Lull] = []
        self._outages = 0
        self._wants_connection = False

    @property
    def has_connected(self) -> bool:
        return self.name in self.plain.clients

    @property
    def client(self) -> Client:
        return self.mesh.clients[self.name]

    @property
    def twin(self) -> Client:
        return self.plain.clients[self.name]

    @property
    def is_silent(self) -> bool:
        """True while no ESP of the device reaches a gateway."""
        return bool(self._lulls or self._outages)

    @property
    def overstays_ns(self) -> int | None:
        """`over_time` after a deadline for reauthentication, when the settings end the session.

        charon grants that time again with each rekey of the IKE_SA. gossipsa does not, for a moved client.
        """
        return None if self.deadline_ns is None else self.deadline_ns + self.settings[0].over_time * SECOND_NS

    @property
    def has_overstayed(self) -> bool:
        return self.overstays_ns is not None and self._clock.now_ns > self.overstays_ns

    def connected(self) -> None:
        """Connect the twin, because the client has connected. Both get the same deadline."""
        known = self.mesh.gateway_side(self.client)
        assert known is not None
        session = self._followed = timed(known.session)
        self.deadline_ns, self.connected_ns = session.reauth_ns, self._clock.now_ns
        self.settings, plain = [session.lifetimes], self.plain.hosts["g1"]
        seconds = 0 if self.deadline_ns is None else (self.deadline_ns - self._clock.now_ns) // SECOND_NS
        plain.lifetimes[self.name] = replace(without_draws(session.lifetimes), reauth_time=seconds)
        self.plain.connect(self.name, int(self.name[1:]), plain)
        self.ended_ns, self._wants_connection = None, False
        for lull in self._lulls:
            self.client.begin_lull(lull)
            self.twin.begin_lull(lull)

    def follow_settings(self) -> None:
        """Give the twin's later SAs the settings with which a gateway has imported the client.

        A plain gateway never applies an edit to an existing connection, but an import does.
        """
        known, twins = self.mesh.gateway_side(self.client), self.plain.gateway_side(self.twin)
        if known is None or twins is None or known.session is self._followed:
            return
        session, other = timed(known.session), timed(twins.session)
        self._followed = session
        self.settings.append(session.lifetimes)
        other.lifetimes = replace(without_draws(session.lifetimes), reauth_time=other.lifetimes.reauth_time)
        other.waits_ns = session.waits_ns

    def reconnect_soon(self) -> None:
        """Replace the connections of both as soon as a gateway answers."""
        self._wants_connection = True

    def come_back(self) -> None:
        """Connect again after an end, if no gateway has the former session."""
        if self.ended_ns is not None and not self.has_vanished and not self.is_served_anywhere(self.mesh):
            self.reconnect_soon()

    def keep_connected(self) -> None:
        """Reconnect or reauthenticate, if that is due and possible."""
        is_due = self.deadline_ns is not None and self._clock.now_ns >= self.deadline_ns - _REAUTH_AHEAD_NS
        is_willing = not (self.client.is_dismissed or self.client.session.quirks & _IGNORING_DEADLINES)
        reauthenticates = is_due and is_willing and self.ended_ns is None
        if self.reachable_ns is None or not (self._wants_connection or reauthenticates):
            return
        others = (each.ike_address for each in self.mesh.hosts.values() if not each.is_drained)
        is_fixed = any(each.ike_address == self.client.gateway for each in self.mesh.hosts.values())
        for address in (self.client.gateway, *(others if is_fixed and self._wants_connection else ())):
            if (host := self._answering(address)) is not None:
                self._tell("reconnects" if self._wants_connection else "reauthenticates")
                self.mesh.connect(self.name, int(self.name[1:]), host, address=address)
                return

    def is_served_anywhere(self, cluster: Cluster) -> bool:
        """Return whether an IKE daemon of the cluster has a session of this client."""
        return any(
            known.name == self.name for host in cluster.hosts.values() for known in host.ike_daemon or ()
        )

    def begin_lull(self, duration_ns: int, *, lull: Lull) -> None:
        """Sleep, idle or only receive for that long."""
        self._change_lull(lull, begins=True)
        self._clock.after(duration_ns, lambda: self._change_lull(lull, begins=False))

    def lose_line(self, duration_ns: int) -> None:
        """Lose all packets in both directions for that long. The device does not notice."""
        cuts = [
            (cluster.network, cluster.network.cut(sources, destinations, CLIENT_TRAFFIC))
            for cluster in (self.mesh, self.plain)
            for sources, destinations in permutations(([self.name], list(cluster.hosts)))
        ]
        self._outages += 1
        self._tell("line-down")

        def restore() -> None:
            for network, cut in cuts:
                network.repair(cut)
            self._outages -= 1
            self._tell("line-up")

        self._clock.after(duration_ns, restore)

    def vanish(self) -> None:
        """Fall silent for good, without a DELETE. The servers go on sending to it."""
        self.has_vanished = True
        self.note_end()
        self._change_lull(Lull.SLEEP, begins=True)
        self._tell("vanished")

    def quit(self) -> None:
        """Stop all traffic and send a DELETE, if the device is awake and has a session."""
        if self.ended_ns is None and self.reachable_ns is not None:
            self.note_end()
            self._tell("quits")
            for each in (self.client, self.twin):
                each.is_terminated = each.has_quit = True
                each.begin_lull(Lull.IDLE)
                each.session.dismiss()

    def note_end(self) -> None:
        """Want no session from now on."""
        self.ended_ns, self._wants_connection = self.ended_ns or self._clock.now_ns, False

    def _answering(self, address: IpAddress) -> Host | None:
        host = self.mesh.host_at(address, self.client)
        is_running = host.is_up and not host.is_paused and host.ike_daemon and not host.ike_daemon.is_behind
        is_reached = self.mesh.network.passes(self.name, host.name, Traffic.IKE) and host.is_here(address)
        return host if is_running and is_reached else None

    def _change_lull(self, lull: Lull, *, begins: bool) -> None:
        (self._lulls.append if begins else self._lulls.remove)(lull)
        for each in (self.client, self.twin):
            (each.begin_lull if begins else each.end_lull)(lull)
        self._tell(f"{lull}-{'begins' if begins else 'ends'}")

    def _tell(self, what: str) -> None:
        if Lull.SLEEP in self._lulls or self._outages:
            self.reachable_ns = None
        elif self.reachable_ns is None:
            self.reachable_ns = self._clock.now_ns
        self.mesh.trace.note(self.name, what)
        self.mesh.disturbed_ns = self._clock.now_ns
        self.mesh.observe(FaultInjected(fault=what, node=self.name))
