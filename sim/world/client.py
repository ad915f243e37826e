"""A simulated client, with real keys and ESP, that behaves like a stock IKE daemon with MOBIKE.

It follows any authenticated address update with the expected message ID, from any source, and moves its ESP
SAs accordingly. It never looks for another gateway by itself. When it roams, it notifies its gateway.
"""

from random import Random
from typing import Protocol

import msgspec

from gossipsa.backends.kernel.backend import KernelSa, NewSa
from gossipsa.backends.kernel.client_sas import child_sas
from gossipsa.backends.kernel.covering_network import covering_network, destination_of
from gossipsa.backends.memory.sad import OpenedPacket
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import decode_header
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSpis
from gossipsa.status import ClientStatus
from sim.engine.virtual_clock import VirtualClock
from sim.world.habits import BEHIND_NAT, REFUSING_REKEYS, Habits, Lull, Quirk
from sim.world.ike_session import IkeSession
from sim.world.kernel import SimulatedKernel
from sim.world.nat import KEEPALIVE, NatMapping
from sim.world.negotiation import refusal_of

SERIAL_BYTES = 8


class ClientWorld(Protocol):
    """The calls that a client makes to the cluster."""

    def send_from_client(self, client: Client, data: bytes, to: IpAddress, *, is_ike: bool) -> None: ...

    def client_received(self, client: Client, source: IpAddress, serial: int) -> None:
        """A payload came through the tunnel."""

    def client_moved(self, client: Client, source: IpAddress, destination: IpAddress) -> None: ...

    def client_dismissed(self, client: Client) -> None: ...


class Client:
    """One connection of a client.

    Args:
        state: the SAs from the client's point of view.
    """

    next_header = 4
    """That of its ESP packets: IPv4. With 59, they are dummy packets."""

    def __init__(
        self, name: str, state: ClientState, *, world: ClientWorld, clock: VirtualClock, random: Random
    ) -> None:
        self.name = name
        self.endpoint = state.ike_sa.local
        self.kernel, self.session = self._new_parts(state, clock, random)
        self.spis_ever: set[str] = set()
        """All outbound SPIs ever used, in hex. A record with none of them is of an earlier connection."""
        self.ike_spis_ever: set[str] = set()
        """The same for IKE_SAs, in runs with lifetimes, where a client may lack a CHILD_SA for long."""
        self.is_dismissed = False
        self.is_terminated = False
        """Whether an operator or the client itself has ended this connection."""
        self.has_quit = False
        """Whether the client has sent a DELETE of its own. It is dismissed by the response."""
        self.nat: NatMapping | None = None
        self.lulls: list[Lull] = []
        """The lulls in progress, which may overlap."""
        self.asks = True
        """Whether the client sends periodic liveness checks (DPD)."""
        self.refuses = state.ike_sa.spis.initiator[0] % 4 != 0
        """Whether the client answers an IKE_SA_INIT with a refusal. One client in four stays silent."""
        self.gave_up = 0
        self.payloads_received = 0
        self.newest_serial = 0
        self.received_ns = clock.now_ns
        """When it last accepted an ESP packet."""
        self.heard_ns = clock.now_ns
        """When a gateway last accepted an ESP packet from this client."""
        self._world = world
        self._clock = clock
        selector = state.children[0].local_selectors[0]
        self.inner_address = selector.start
        """The client's virtual IP, or the first address of the network behind it."""
        self.behind = destination_of(covering_network(selector))
        """The destination of routes to this client."""
        self._inner = state.children[0].remote_selectors[0].start
        for child in state.children:
            self.add_child(self.session, child, with_outbound=True)

    @property
    def gateway(self) -> IpAddress:
        """Address of the gateway that it talks to."""
        return self.session.state.ike_sa.remote.address

    @property
    def is_asleep(self) -> bool:
        return Lull.SLEEP in self.lulls

    @property
    def served_ns(self) -> int:
        """When the client last had all the traffic that one faultless gateway would give it."""
        if not self.lulls:
            return min(self.received_ns, self.heard_ns)
        is_receiving = set(self.lulls) == {Lull.RECEIVE} and (self.nat is None or self.nat.is_announced)
        return self.received_ns if is_receiving else self._clock.now_ns

    def take_habits(self, habits: Habits) -> None:
        self.asks = habits.asks
        self.refuses = self.refuses and Quirk.NO_PATH_TEST not in habits.quirks
        self.session.quirks = habits.quirks
        self.session.is_behind_nat = bool(habits.quirks & BEHIND_NAT)
        if Quirk.NAT in habits.quirks:
            self.nat = NatMapping({self.gateway})

    def begin_lull(self, lull: Lull) -> None:
        self.lulls.append(lull)
        if lull is Lull.SLEEP:
            self.session.suspend()

    def end_lull(self, lull: Lull) -> None:
        self.lulls.remove(lull)
        if lull is Lull.SLEEP and not self.is_asleep:
            self.session.resume()
            if Quirk.ANDROID in self.session.quirks:
                self.session.check_peer()

    def admits(self, source: IpAddress) -> bool:
        """Return whether the client's NAT, if it has one, lets packets from an address in."""
        return self.nat is None or source in self.nat.peers

    def hears(self, source: IpAddress, port: int) -> bool:
        """Return whether a packet to this port of the client's public address reaches the client."""
        return port == self.endpoint.port and not self.is_asleep and self.admits(source)

    def rebind(self) -> None:
        """Give the client another public port, if it is behind a NAT. The client does not notice."""
        if self.nat is not None:
            self.nat = NatMapping(is_announced=False)
            self.endpoint = Endpoint(self.endpoint.address, self.endpoint.port + 1)

    def keep_nat_alive(self) -> None:
        if self.nat is not None and self.lulls and not self.is_dismissed:
            self._world.send_from_client(self, KEEPALIVE, self.gateway, is_ike=False)

    def is_meant_by(self, record: ClientStatus) -> bool:
        """Return whether the record is of this connection, and not of an earlier one."""
        return (
            not self.spis_ever.isdisjoint(record.inbound_spis)
            # The record has no CHILD_SA yet, or one from a concurrent rekey that the client never saw.
            or record.ike_spis == str(self.session.state.ike_sa.spis)
            or record.ike_spis in self.ike_spis_ever
        )

    def leave(self) -> None:
        """Drop all state without notifying the gateway, as a stock client does when it reconnects."""
        self.is_dismissed = True
        self.session.close()

    def roam(self, endpoint: Endpoint, *, behind_nat: bool | None = None) -> None:
        """Change the client's address, and queue a MOBIKE update to the gateway.

        Args:
            behind_nat: whether the new network has a NAT; None if it is like the old one.
        """
        if behind_nat is None:
            behind_nat = self.nat is not None
        else:
            self.session.is_behind_nat = behind_nat
        self.nat = NatMapping() if behind_nat else None
        children = self.session.state.children
        old = [self._sas_of(self.session, child) for child in children]
        self.endpoint = endpoint
        self.session.set_local(endpoint)
        for child, (old_outbound, old_inbound) in zip(children, old, strict=True):
            outbound, inbound = self._sas_of(self.session, child)
            self.kernel.move_sa(old_outbound.id, outbound)
            self.kernel.move_sa(old_inbound.id, inbound)
        self.session.update_addresses()

    def receive_ike(self, data: bytes, source: Endpoint) -> None:
        try:
            header = decode_header(data)
        except IkeMessageError:
            return
        if header.exchange == ExchangeType.IKE_SA_INIT:
            if not header.is_response and self.refuses:
                self.send_ike(refusal_of(header), source)
        elif not self.is_dismissed and self.session.knows(IkeSpis(header.spi_i, header.spi_r)):
            self.session.receive(header, data, source)

    def receive_esp(self, packet: bytes, source: IpAddress) -> None:
        opened = self.kernel.open_inbound(packet, destination=self.endpoint.address)
        if isinstance(opened, OpenedPacket):
            self.received_ns = self._clock.now_ns
            self.newest_serial = int.from_bytes(opened.payload[:SERIAL_BYTES], "big")
            self.payloads_received += 1
            self._world.client_received(self, source, self.newest_serial)

    def send_data(self, serial: int) -> None:
        """Sends one packet into the tunnel."""
        if self.is_dismissed or self.lulls:
            return
        payload = serial.to_bytes(SERIAL_BYTES, "big") + self.name.encode()
        sealed = self.kernel.seal_outbound(self._inner, payload, next_header=self.next_header)
        if sealed is not None:
            if self.nat is not None:
                self.nat.is_announced = True
            self._world.send_from_client(self, sealed.packet, self.gateway, is_ike=False)
        elif self.session.quirks & REFUSING_REKEYS:
            self.session.create_missing_child()

    # The `SessionOwner` interface.

    def send_ike(self, data: bytes, remote: Endpoint) -> None:
        self._world.send_from_client(self, data, remote.address, is_ike=True)

    def add_child(self, session: IkeSession, child: ChildSa, *, with_outbound: bool) -> None:
        outbound, inbound = self._sas_of(session, child)
        self.spis_ever.add(f"{child.outbound_spi:08x}")
        self.kernel.add_sas([inbound, outbound] if with_outbound else [inbound])

    def add_outbound(self, session: IkeSession, child: ChildSa) -> None:
        outbound, _ = self._sas_of(session, child)
        if all(sa.id != outbound.id for sa in self.kernel.sas()):
            self.kernel.add_sas([outbound])

    def remove_child(self, session: IkeSession, child: ChildSa) -> None:
        outbound, inbound = self._sas_of(session, child)
        self.kernel.delete_sas([outbound.id, inbound.id])

    def session_changed(self, session: IkeSession) -> None:
        pass

    def session_moved(self, session: IkeSession, remote: Endpoint) -> None:
        old = session.state.ike_sa.remote
        sent = {sa.id: sa for sa in self.kernel.sas()}
        children = session.state.children
        outbound = [self._sas_of(session, child)[0].id for child in children]
        session.set_remote(remote)
        for child, sa_id in zip(children, outbound, strict=True):
            if sa_id in sent:
                self._move_outbound(session, child, sent[sa_id])
        self._world.client_moved(self, old.address, remote.address)

    def session_dismissed(self, session: IkeSession) -> None:
        self.is_dismissed = True
        session.close()
        self._world.client_dismissed(self)

    def session_gave_up(self, session: IkeSession) -> None:
        # A stock client would reconnect here. This one stays, so that the checkers see the outage.
        self.gave_up += 1

    def session_confused(self, session: IkeSession) -> None:
        self.session_gave_up(session)

    def _new_parts(
        self, state: ClientState, clock: VirtualClock, random: Random
    ) -> tuple[SimulatedKernel, IkeSession]:
        kernel = SimulatedKernel(random_bytes=random.randbytes)
        return kernel, IkeSession(state, owner=self, clock=clock, random=random)

    def _move_outbound(self, session: IkeSession, child: ChildSa, old: KernelSa) -> None:
        """Reinstall the SA for the new address with its old sequence number, as charon does."""
        outbound, _ = self._sas_of(session, child)
        self.kernel.delete_sas([old.id])
        self.kernel.add_sas([msgspec.structs.replace(outbound, sent=old.sent)])

    def _sas_of(self, session: IkeSession, child: ChildSa) -> tuple[NewSa, NewSa]:
        ike_sas = {ike_sa.spis: ike_sa for ike_sa in session.state.ike_sas}
        return child_sas(ike_sas[child.ike_spis], child, endpoints=session.state.ike_sa)
