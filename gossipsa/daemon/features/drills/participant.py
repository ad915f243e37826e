"""A gateway's part in the drills of any owner: it serves the synthetic client, or watches for its replies."""

from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

import trio
from msgspec.structs import replace

from gossipsa.backends.addresses.devices import HostDevices, device_name, has_device
from gossipsa.backends.kernel.backend import Kernel
from gossipsa.backends.netlink.framing import NETLINK_ROUTE, NETLINK_XFRM
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.link import ethernet_address
from gossipsa.backends.strongswan.files.charon_configuration import (
    CharonConfiguration,
    read_charon_configuration,
)
from gossipsa.core.model.effects import Report
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.features.arrivals.charon_queries import CharonQueries
from gossipsa.daemon.features.arrivals.links import connected_networks
from gossipsa.daemon.features.drills.comparison import IGNORED_AS
from gossipsa.daemon.features.drills.forwarding import find_obstacle, is_local, route_to
from gossipsa.daemon.features.drills.janitor import Janitor
from gossipsa.daemon.features.drills.linked import HeldLink, Routers
from gossipsa.daemon.features.drills.messages import (
    LINKS_MAX,
    SIGHTINGS_MAX,
    Answer,
    Carry,
    Finish,
    Link,
    Objection,
    Ready,
    Refusal,
    Relay,
    Seen,
    Sighting,
    Stage,
    Watch,
)
from gossipsa.daemon.features.drills.packets import Kind, Probe, decode_packet, with_checksum
from gossipsa.daemon.features.drills.pools import bindings, is_leasable
from gossipsa.daemon.features.drills.proxy_arp import answering_for
from gossipsa.daemon.features.drills.relay import ReplyRelay, deliver
from gossipsa.daemon.features.drills.settings import is_host_address
from gossipsa.daemon.features.drills.tap import Tap
from gossipsa.daemon.features.drills.tunnel import LINGER_S, DrillKernel, Tunnel, UntestableError, unblock
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import Endpoint, GatewayName, IpAddress

_SESSIONS_MAX = 64
_LARGE_ESP_BYTES = 400
_FILES_FRESH_S = 2.0
_STAGES = {
    (Kind.ESP, False): Stage.ESP_IN,
    (Kind.REQUEST, False): Stage.REQUEST_IN,
    (Kind.REQUEST, True): Stage.REQUEST_OUT,
    (Kind.REPLY, False): Stage.REPLY_IN,
    (Kind.REFUSAL, False): Stage.REPLY_IN,
    (Kind.ESP, True): Stage.ESP_OUT,
}
"""By kind of packet, and whether it is outgoing."""
_BUSY = Refusal(
    objection=Objection.BUSY,
    cause="was busy with a takeover or another drill for the same address, or was still starting",
    remedy="run `gossipsa verify` again, and give each gateway a pool of its own",
)


@dataclass(slots=True, kw_only=True)
class _Session:
    owner: GatewayName
    request: Carry | Watch
    answer: Answer = _BUSY
    """The answer to the request, and later to `Finish`."""
    sightings: dict[tuple[Stage, Probe], Sighting] = field(default_factory=dict)
    inlet: Tap | None = None
    """Set while this gateway is the standby and accepts relayed replies."""
    begun: trio.Event = field(default_factory=trio.Event)
    watching: trio.CancelScope = field(default_factory=trio.CancelScope)
    ended: trio.Event = field(default_factory=trio.Event)

    def note(
        self, stage: Stage, probe: Probe, interface: str, address: IpAddress, next_hop: IpAddress | None
    ) -> None:
        """The last interface counts, because a packet passes a bond's or a bridge's port first."""
        earlier = self.sightings.get((stage, probe))
        self.sightings[stage, probe] = Sighting(
            stage=stage,
            target=probe.target,
            is_large=probe.is_large,
            interface=earlier.interface if earlier and stage is Stage.REQUEST_OUT else interface,
            address=address,
            count=earlier.count + (earlier.interface == interface) if earlier else 1,
            next_hop=next_hop,
            flow=probe.flow,
        )


class Participant:
    """The drills in which this gateway takes part. Each ends by itself after its lifetime."""

    def __init__(
        self,
        kernel: Kernel,
        configuration: Callable[[], Configuration],
        *,
        report: Callable[[Report], None],
        open_relay: Callable[[Watch], ReplyRelay | None],
        is_busy: Callable[[], bool],
    ) -> None:
        self._is_busy = is_busy
        self._routers = Routers()
        self._lingering: dict[IpAddress, trio.CancelScope] = {}
        """The addresses that are still blocked after a drill."""
        self._open_relay = open_relay
        self._kernel = kernel
        self._configuration = configuration
        self._report = report
        self._sessions: dict[IpAddress, _Session] = {}
        self._new, self._to_run = trio.open_memory_channel[_Session](_SESSIONS_MAX)
        self._files, self._files_s = CharonConfiguration(), -_FILES_FRESH_S
        self._reading = trio.Lock()
        self._janitor = Janitor()

    async def run(self) -> None:
        """Run the sessions until cancelled."""
        async with trio.open_nursery() as nursery:
            async for session in self._to_run:
                nursery.start_soon(self._run, session)

    async def charon_files(self) -> CharonConfiguration:
        """Read charon's configuration, once for all drills that start together."""
        async with self._reading:
            if not 0 <= trio.current_time() - self._files_s < _FILES_FRESH_S:
                self._files = await trio.to_thread.run_sync(read_charon_configuration)
                self._files_s = trio.current_time()
            return self._files

    async def answer(self, owner: GatewayName, request: Carry | Watch | Finish | Relay) -> Answer:
        """Begin or end this gateway's part in a drill, or receive a relayed reply."""
        if isinstance(request, Relay):
            for address, session in self._sessions.items():
                if (
                    session.inlet
                    and session.request.token == request.token
                    and _is_for(request.packet, address)
                ):
                    with suppress(OSError):
                        deliver(session.inlet, request.packet)
            return Ready()
        if isinstance(request, Finish):
            for session in self._sessions.values():
                if (session.owner, session.request.token) == (owner, request.token):
                    session.watching.cancel()
                    await session.ended.wait()
                    return session.answer
            return _cannot_test("restarted during the drill, or gave it up", "run `gossipsa verify` again")
        if request.address in self._sessions or len(self._sessions) >= _SESSIONS_MAX or self._is_busy():
            return _BUSY
        session = self._sessions[request.address] = _Session(owner=owner, request=request)
        self._new.send_nowait(session)
        await session.begun.wait()
        return session.answer

    async def _run(self, session: _Session) -> None:
        address = session.request.address
        if earlier := self._lingering.pop(address, None):
            earlier.cancel()
        try:
            with RequestBoundary("drill", self._report, gateway=session.owner) as boundary:
                try:
                    session.answer = await self._take_part(session)
                except (KernelError, OSError) as error:
                    session.answer = _cannot_test(f"cannot take part: {error}", "run `gossipsa doctor` there")
            if boundary.failure:
                session.answer = _cannot_test(boundary.failure, "report this as a bug")
        finally:
            del self._sessions[address]
            session.begun.set()
            session.ended.set()
        with trio.CancelScope() as self._lingering[address]:
            await trio.sleep(LINGER_S)
            if settings := self._configuration().xfrm:
                await unblock(address, settings)
            self._lingering.pop(address, None)

    async def _take_part(self, session: _Session) -> Answer:
        request, settings = session.request, self._configuration().xfrm
        if settings is None:
            return _cannot_test("uses the in-memory kernel, which forwards no real packets", "")
        session.watching.deadline = trio.current_time() + request.lifetime_s - 1
        with (
            RequestSocket(NETLINK_XFRM, timeout_s=settings.answer_timeout_s) as xfrm,
            RequestSocket(NETLINK_ROUTE, timeout_s=settings.answer_timeout_s) as route,
        ):
            kernel = DrillKernel(self._kernel, settings, self._janitor, xfrm=xfrm, route=route)
            if await self._is_in_use(request.address, kernel, route):
                return _cannot_test(
                    f"may use {request.address} for something else", "give each gateway its own pool"
                )
            async with (
                aclosing(Tap(request.token, request.address)) as tap,
                kernel.blocking(request.address, lifetime_s=request.lifetime_s),
            ):
                if isinstance(request, Carry):
                    return await self._carry(session, request, kernel, route, tap)
                links, relay = await self._held(request, route), self._open_relay(request)
                await _watch(session, tap, Ready(), passed_on=links, relay=relay)
                return _seen(session)

    async def _is_in_use(self, address: IpAddress, kernel: DrillKernel, route: RequestSocket) -> bool:
        """True for an address that a drill must neither block nor attract."""
        known = await route_to(route, address)
        return (
            not is_host_address(address)
            or (known is not None and is_local(known))
            or is_leasable(await self.charon_files(), address)
            or await kernel.has_route(address)
        )

    async def _carry(
        self, session: _Session, request: Carry, kernel: DrillKernel, route: RequestSocket, tap: Tap
    ) -> Answer:
        files, address = await self.charon_files(), request.address
        async with AsyncExitStack() as stack:
            try:
                tunnel = self._tunnel(request, files)
                await stack.enter_async_context(kernel.carrying(tunnel))
            except UntestableError as error:
                remedy = "test with a real client: `gossipsa rehearse --for-real CLIENT`"
                return _cannot_test(f"cannot imitate a client of {request.connection}: {error}", remedy)
            except KernelError as error:
                return Refusal(objection=Objection.CANNOT_CARRY, cause=str(error))
            for network, interface in await connected_networks():
                if address in network and await self._has_farp():
                    await stack.enter_async_context(answering_for(address, interface))
            addresses = self._configuration().gateway.addresses
            ready = Ready(
                port=tunnel.local.port,
                links=await self._links(route, address.version),
                has_service_addresses=bool(addresses.own or addresses.takes),
                has_updown=bool(files.connections[request.connection].children[request.child].updown),
                accepts_relay=addresses.has_any and self._configuration().address_backend.by == "command",
                sees_flows=not any(
                    fnmatchcase(IGNORED_AS, each) for each in self._configuration().drift_ignore
                ),
            )
            session.inlet = tap if ready.accepts_relay else None
            try:
                await _watch(session, tap, ready, passed_on={})
            finally:
                session.inlet = None
            if not await kernel.has_route(address):
                # A daemon deletes unneeded client routes once, shortly after its start.
                return _BUSY
            await _find_obstacles(session, request, route)
        companions = {
            each for some in self._configuration().address_backend.companions.values() for each in some
        }
        for key, seen in session.sightings.items():
            if seen.stage is Stage.REQUEST_OUT and (
                seen.address in companions or addresses.can_hold(seen.address)
            ):
                session.sightings[key] = replace(seen, is_floating=True)
        return _seen(session)

    async def _has_farp(self) -> bool:
        settings = self._configuration().charon
        with suppress(IkeDaemonError):
            return settings is not None and await CharonQueries(settings).has_plugin("farp")
        return False

    def _tunnel(self, request: Carry, files: CharonConfiguration) -> Tunnel:
        gateway, version = self._configuration().gateway, request.client.address.version
        local = next((each for each in gateway.local_ike_addresses if each.version == version), None)
        if local is None:
            raise UntestableError(f"it has no IKE address of IPv{version}")
        try:
            inbound, outbound = bindings(files, request.connection, request.child)
        except KeyError:
            raise UntestableError(f"its configuration files do not have the child {request.child}") from None
        except ValueError as error:
            raise UntestableError(str(error)) from None
        return Tunnel(
            token=request.token,
            key=request.key,
            address=request.address,
            networks=tuple(each.network for each in request.networks),
            local=Endpoint(local, gateway.ike_port),
            remote=request.client,
            inbound=inbound,
            outbound=outbound,
            generation=request.generation,
            lifetime_s=request.lifetime_s,
        )

    async def _links(self, route: RequestSocket, version: int) -> tuple[Link, ...]:
        """The linked addresses that this gateway would get with their service addresses."""
        method, host, links = self._configuration().address_backend, await HostDevices.read(route), []
        for member in (each for first in method.groups for each in method.next_hops(first)):
            if member.address.version == version and not host.placed(member):
                device = await host.device_of(member)
                hardware = ethernet_address(device) if has_device(device) else None
                links += [Link(address=member.address, hardware=hardware)] if hardware else []
        return tuple(links[:LINKS_MAX])

    async def _held(self, request: Watch, route: RequestSocket) -> dict[str, HeldLink]:
        """The standby's linked addresses that this gateway holds now, by interface."""
        if not request.links:
            return {}
        held: dict[str, HeldLink] = {}
        configuration, addresses = self._configuration(), (await HostDevices.read(route)).addresses
        groups = configuration.address_backend.groups.values()
        floating = {each.address for group in groups for each in group.members}
        fixed = [
            each
            for each in addresses
            if each.address not in floating and not configuration.gateway.addresses.can_hold(each.address)
        ]
        for link in request.links:
            # Several links may have the same link-local address.
            devices = (device_name(each.interface) for each in addresses if each.address == link.address)
            if device := next((each for each in devices if each not in held), ""):
                beside = [each.address for each in fixed if device_name(each.interface) == device]
                held[device] = HeldLink(link, fixed=beside, routers=self._routers)
        return held


async def _watch(
    session: _Session,
    tap: Tap,
    ready: Ready,
    *,
    passed_on: Mapping[str, HeldLink],
    relay: ReplyRelay | None = None,
) -> None:
    """Record the drill's packets until the session ends.

    Args:
        passed_on: a drill cannot move a linked address, because real clients depend on it. So its holder
            gives what arrives for the synthetic client to the standby, which would have received it.
        relay: does the same for a service address.
    """
    session.answer = ready
    session.begun.set()
    with session.watching:
        while True:
            captured = await tap.receive()
            held: IpAddress | None = None
            next_hop: IpAddress | None = None
            if not captured.is_outgoing and _is_for(captured.data, session.request.address):
                captured = captured._replace(data=with_checksum(captured.data))
                if link := passed_on.get(captured.interface):
                    held = await link.pass_on(tap, captured, session.request.address)
                    next_hop = link.next_hop
                elif relay is not None:
                    held = relay.address
                    await relay.send(captured.data)
            packet = decode_packet(captured.data, session.request.token)
            if packet is None or (stage := _STAGES.get((packet.kind, captured.is_outgoing))) is None:
                continue
            is_esp = packet.kind is Kind.ESP
            probe = Probe(0, len(captured.data) > _LARGE_ESP_BYTES) if is_esp else packet.probe
            if held is None:
                session.note(stage, probe, captured.interface, packet.source, next_hop)
            else:
                session.note(Stage.PASSED_ON, probe, captured.interface, held, next_hop)


def _is_for(packet: bytes, address: IpAddress) -> bool:
    return packet.startswith(address.packed, 16 if address.version == 4 else 24)


async def _find_obstacles(session: _Session, request: Carry, route: RequestSocket) -> None:
    for (stage, probe), seen in session.sightings.items():
        if stage in (Stage.REQUEST_IN, Stage.REPLY_IN) and probe.target < len(request.targets):
            ends = (request.address, request.targets[probe.target].address)
            source, destination = ends if stage is Stage.REQUEST_IN else ends[::-1]
            found = await find_obstacle(
                route, source=source, destination=destination, interface=seen.interface
            )
            session.sightings[stage, probe] = replace(seen, obstacle=found)


def _seen(session: _Session) -> Seen:
    return Seen(sightings=tuple(session.sightings.values())[:SIGHTINGS_MAX])


def _cannot_test(cause: str, remedy: str) -> Refusal:
    return Refusal(objection=Objection.CANNOT_TEST, cause=cause, remedy=remedy)
