"""Hosts on one virtual LAN, each running only the core's `ServiceAddresses`."""

import itertools
from collections import Counter
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from ipaddress import IPv4Address, IPv4Network
from random import Random
from types import SimpleNamespace
from typing import cast

from gossipsa.core.addresses.service_addresses import ServiceAddresses
from gossipsa.core.addresses.states import AddressState
from gossipsa.core.model.address_messages import AddressMessage
from gossipsa.core.model.effects import (
    AddressEffect,
    LeaveAddress,
    ProbeIke,
    RememberPins,
    Report,
    TakeAddress,
)
from gossipsa.core.model.ike_daemon import IkeDaemon
from gossipsa.core.model.inputs import AddressesThere, AddressFailed, AddressInput, AddressLeft, AddressTaken
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import AddressSettings, GatewaySettings, TakeoverSettings
from gossipsa.core.model.uplink import Uplink
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.swim.settings import LAN
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Endpoint, GatewayInstance, GatewayName, IpAddress

MS = 1_000_000
S = 1_000 * MS
_NETWORK = IPv4Network("192.0.2.0/24")
_SUSPECTED_NS, _FAILED_NS, _BACK_NS = 300 * MS, 550 * MS, 150 * MS
_TRAVEL_MIN_NS, _TRAVEL_MAX_NS = 1 * MS, 40 * MS
_ROUND_TRIP_NS = 2 * _TRAVEL_MAX_NS
_STEP_MAX_NS = 20 * MS


class NoMoves:
    """Clients are not simulated one by one, so none is ever between two owners."""

    def awaited(self) -> tuple[()]:
        return ()

    def sought_spis(self, spis: object) -> tuple[()]:
        return ()

    def lacks_any(self, address: IpAddress, former: GatewayName) -> bool:
        return False

    def has_departures(self, address: IpAddress) -> bool:
        return False


class Host:
    """One gateway. It also stands in for the membership and replication that `ServiceAddresses` uses.

    Attributes:
        has: the service addresses on its interface, with their epoch counters.
        is_on: the host has power; its IKE daemon runs unless `has_charon` is False.
        refuses: requests to add an address fail.
        delay_ns: the extra time that adding or removing an address takes.
        serves: an address at which the host has a client.
    """

    def __init__(self, lan: Lan, number: int) -> None:
        self.lan = lan
        self.name = GatewayName(f"g{number}")
        self.fixed: IpAddress = _NETWORK[10 + number]
        self.home: IpAddress = _NETWORK[100 + number]
        self.addresses = AddressSettings(own=(self.home,), takes=(_NETWORK,))
        self.has: dict[IpAddress, int] = {}
        self.pins: tuple[IpAddress, ...] = ()
        self.is_on = False
        self.has_charon = True
        self.refuses = False
        self.delay_ns = 0
        self.serves: IpAddress | None = None
        self.seen: dict[GatewayName, str] = {}
        self.starts_seen: dict[GatewayName, BootId] = {}
        self.starts = 0
        self.boot = BootId(bytes(BOOT_ID_BYTES))
        self.core: ServiceAddresses | None = None
        self.outbox = Outbox()
        self.wake_ns: int | None = None

    # The membership and replication interfaces.

    def is_alive(self, name: GatewayName) -> bool:
        return self.seen.get(name) == "alive"

    def has_left(self, name: GatewayName) -> bool:
        return False

    def faults(self, name: GatewayName) -> int:
        return 0

    def drops_traffic(self, name: GatewayName) -> bool:
        return False

    def is_evacuating(self) -> bool:
        return False

    def is_healthy_enough(self, name: GatewayName) -> bool:
        return True

    def takes_clients(self, name: GatewayName) -> bool:
        return self.is_alive(name)

    def is_draining(self, name: GatewayName) -> bool:
        return False

    def is_live(self, name: GatewayName) -> bool:
        return self.seen.get(name) in ("alive", "suspected")

    def live(self) -> tuple[GatewayName, ...]:
        return tuple(name for name in self.seen if self.is_live(name))

    def round_trip_ns(self, name: GatewayName) -> int:
        return _ROUND_TRIP_NS

    def separation(self, name: GatewayName) -> int:
        return 0

    def ike_addresses(self, name: GatewayName) -> tuple[IpAddress, ...]:
        return (self.lan.hosts[name].fixed,)

    def instance(self, name: GatewayName) -> GatewayInstance | None:
        return GatewayInstance(name, self.lan.hosts[name].boot) if name in self.seen else None

    def place_together(self, standbys: object) -> None:
        """Do nothing: replication is not simulated."""

    def is_released(self, client: object) -> bool:
        """Return False: there are no replicas to release a client to."""
        return False

    def owned_at(self, address: IpAddress) -> Iterator[OwnedRecord]:
        """Yield a placeholder record if the host has a client at the address."""
        if self.serves == address:
            yield cast(
                OwnedRecord, SimpleNamespace(could_be_taken_by=lambda _: False, copies=(), is_presumed=False)
            )

    def count_at(self, address: IpAddress) -> tuple[int, Counter[str]]:
        return int(self.serves == address), Counter()

    # Power and running the core.

    def start(self) -> None:
        """Boot, keeping any addresses that are on the interface."""
        self.is_on = True
        self.starts += 1
        self.wake_ns = None
        self.boot = BootId(self.lan.random.randbytes(BOOT_ID_BYTES))
        self.seen = {}
        self.outbox = Outbox()
        charon = IkeDaemon()
        if self.has_charon:
            charon.started()
        self.core = ServiceAddresses(
            me=GatewayInstance(self.name, self.boot),
            settings=GatewaySettings(
                ike_addresses=(self.fixed,),
                mesh_endpoint=Endpoint(self.fixed, 7946),
                swim=LAN,
                takeover=self.lan.takeover,
                addresses=self.addresses,
            ),
            peers=self,
            copies=self,
            moves=NoMoves(),
            ike_daemon=charon,
            uplink=Uplink(),
            outbox=self.outbox,
            entropy=self.lan.random.randbytes,
        )
        self.run(lambda core, now_ns: core.start(now_ns=now_ns))
        self.feed(
            AddressesThere(addresses=tuple(self.has), counters=tuple(self.has.values()), pinned=self.pins)
        )

    def stop(self, *, keeps: bool = False) -> None:
        """Lose power. With `keeps`, the host's own configuration restores its addresses at boot."""
        self.is_on = False
        self.core = None
        self.has = dict.fromkeys(self.has, 0) if keeps else {}

    def feed(self, event: AddressInput) -> None:
        self.run(lambda core, now_ns: core.handle(event, now_ns=now_ns))

    def run(self, step: Callable[[ServiceAddresses, int], None]) -> None:
        """Run one step of the core in the way that `Gateway` does, and carry out its effects."""
        core, now_ns = self.core, self.lan.now_ns
        if core is None:
            return
        core.advance(now_ns)
        step(core, now_ns)
        core.take_left()
        core.paths.take_callable()
        core.finish(now_ns=now_ns)
        effects, self.outbox.effects = self.outbox.effects, []
        messages, self.outbox.messages = self.outbox.messages, []
        for effect in effects:
            if isinstance(effect, TakeAddress | LeaveAddress):
                wait_ns = self.delay_ns + self.lan.random.randrange(_STEP_MAX_NS)
                self.lan.after(wait_ns, self._carry_out, effect, self.boot)
            elif isinstance(effect, ProbeIke):
                self.lan.ask(self, effect)
            elif isinstance(effect, RememberPins):
                self.pins = effect.addresses
            elif isinstance(effect, Report):
                self.lan.reports.append((now_ns, self.name, f"{effect.event} {effect.detail}"))
        for to, message in messages:
            self.lan.send(self, to, message)
        self._sleep()

    def _sleep(self) -> None:
        assert self.core is not None
        due_ns = self.core.next_deadline_ns()
        if due_ns is not None and due_ns != self.wake_ns:
            self.wake_ns = due_ns
            self.lan.after(max(due_ns - self.lan.now_ns, MS), self._wake, due_ns, self.boot)

    def _wake(self, due_ns: int, boot: BootId) -> None:
        if due_ns == self.wake_ns and boot == self.boot:
            self.wake_ns = None
            self.run(lambda core, now_ns: core.tick(now_ns=now_ns))

    def _carry_out(self, effect: AddressEffect, boot: BootId) -> None:
        if not self.is_on or boot != self.boot:
            return
        address = effect.address
        if isinstance(effect, TakeAddress) and self.refuses:
            self.feed(AddressFailed(address=address, reason="refused"))
        elif isinstance(effect, TakeAddress):
            if address not in self.has:
                self.lan.note_taken(self, address)
            self.has[address] = effect.epoch.counter
            self.lan.neighbours[address] = self
            self.feed(AddressTaken(address=address))
        else:
            self.has.pop(address, None)
            self.feed(AddressLeft(address=address))


class Lan:
    """The network, its event queue and its faults.

    Attributes:
        neighbours: by service address, the host that the neighbour caches point to.
        cut: pairs of hosts between which no mesh traffic passes. IKE passes unless `is_deaf`.
        loss: the share of mesh messages that are lost.
        stolen: a line for each address that was taken from a host whose IKE daemon was running.
    """

    def __init__(
        self, count: int, *, seed: int, takeover: TakeoverSettings | None = None, loss: float = 0.0
    ) -> None:
        self.random = Random(seed)
        self.takeover = takeover or TakeoverSettings()
        self.now_ns = 0
        self.reports: list[tuple[int, GatewayName, str]] = []
        self.neighbours: dict[IpAddress, Host] = {}
        self.cut: set[frozenset[GatewayName]] = set()
        self.stolen: list[str] = []
        self.is_deaf = False
        self.loss = loss
        self._events: list[tuple[int, int, Callable[[], None]]] = []
        self._count = itertools.count()
        hosts = [Host(self, number) for number in range(count)]
        self.hosts = {host.name: host for host in hosts}
        for host in hosts:
            host.start()
        self._look(frozenset())

    def after(self, wait_ns: int, call: Callable[..., None], *arguments: object) -> None:
        event = (self.now_ns + wait_ns, next(self._count), lambda: call(*arguments))
        heappush(self._events, event)

    def run(self, duration_ns: int) -> None:
        """Advance the virtual time."""
        end_ns = self.now_ns + duration_ns
        while self._events and self._events[0][0] <= end_ns:
            self.now_ns, _, call = heappop(self._events)
            call()
        self.now_ns = end_ns

    def connected(self, one: Host, other: Host) -> bool:
        return one.is_on and other.is_on and frozenset((one.name, other.name)) not in self.cut

    def send(self, sender: Host, to: GatewayName, message: AddressMessage | object) -> None:
        """Send a mesh message."""
        if self.loss and self.random.random() < self.loss:
            return
        there, boot = self.hosts[to], GatewayInstance(sender.name, sender.boot)

        def arrive() -> None:
            if self.connected(sender, there) and boot.boot == sender.boot:
                there.run(lambda core, now_ns: core.hear(boot, message, now_ns=now_ns))  # type: ignore[arg-type]

        self.after(self.random.randrange(_TRAVEL_MIN_NS, _TRAVEL_MAX_NS), arrive)

    def ask(self, asker: Host, probe: ProbeIke) -> None:
        """Send a liveness probe to an IKE daemon."""

        def answer() -> None:
            there = self._at(probe.address)
            if there is None or there is asker or not there.is_on or not there.has_charon:
                return
            if not self.is_deaf or self.connected(asker, there):
                asker.run(lambda core, now_ns: core.ike_answered(probe.gateway, probe.address, now_ns=now_ns))

        self.after(self.random.randrange(2 * _TRAVEL_MIN_NS, 2 * _TRAVEL_MAX_NS), answer)

    def holders(self, address: IpAddress) -> list[GatewayName]:
        """Return the running hosts that have the address on their interface."""
        return [host.name for host in self.hosts.values() if host.is_on and address in host.has]

    def held(self, address: IPv4Address | IpAddress) -> list[GatewayName]:
        """Return the gateways whose core has the address in state HELD."""
        return [
            host.name
            for host in self.hosts.values()
            if host.core is not None
            and any(known.address == address and known.state is AddressState.HELD for known in host.core)
        ]

    def note_taken(self, standby: Host, address: IpAddress) -> None:
        """Add to `stolen` if another gateway has the address and a running IKE daemon."""
        for other in self.hosts.values():
            is_served = other.is_on and other.has_charon and address in other.has
            if other is not standby and is_served and other.core is not None:
                self.stolen.append(
                    f"{self.now_ns / S:.3f} s: {standby.name} took {address} from {other.name}"
                )

    def _at(self, address: IpAddress) -> Host | None:
        for host in self.hosts.values():
            if host.fixed == address:
                return host
        there = self.neighbours.get(address)
        if there is not None and there.is_on and address in there.has:
            return there
        # The cache entry expires, and any host that has the address answers the next query.
        return next((host for host in self.hosts.values() if host.is_on and address in host.has), None)

    # Scripted membership.

    def _look(self, before: frozenset[tuple[GatewayName, GatewayName]]) -> None:
        """Schedule membership changes: an unreachable host is first suspected, then declared dead."""
        reach = frozenset(
            (one.name, other.name)
            for one in self.hosts.values()
            for other in self.hosts.values()
            if one is not other and self.connected(one, other)
        )
        for one, other in sorted(reach - before):
            self.after(_BACK_NS, self._judge, one, other, "alive")
        for one, other in sorted(before - reach):
            jitter_ns = self.random.randrange(50 * MS)
            self.after(_SUSPECTED_NS + jitter_ns, self._judge, one, other, "suspected")
            self.after(_FAILED_NS + jitter_ns, self._judge, one, other, "failed")
        self.after(10 * MS, self._look, reach)

    def _judge(self, one: GatewayName, other: GatewayName, state: str) -> None:
        host, there = self.hosts[one], self.hosts[other]
        if host.core is None or (state == "alive") is not self.connected(host, there):
            return
        if state == "alive" and host.is_live(other) and host.starts_seen.get(other) != there.boot:
            # The gateway restarted before it was declared dead.
            host.seen[other], host.starts_seen[other] = state, there.boot
            host.run(lambda core, now_ns: core.gateway_restarted(other, now_ns=now_ns))
        if host.seen.get(other) == state:
            return
        host.seen[other], host.starts_seen[other] = state, there.boot
        match state:
            case "alive":
                host.run(lambda core, now_ns: core.gateway_alive(other, now_ns=now_ns))
            case "suspected":
                host.run(lambda core, now_ns: core.gateway_suspected(other, now_ns=now_ns))
            case _:
                host.run(lambda core, now_ns: core.gateway_failed(other, now_ns=now_ns))
