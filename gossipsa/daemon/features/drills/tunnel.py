"""The synthetic client's SAs, policies and route in the kernel.

Three mechanisms remove them if the daemon is killed. The SAs and policies have lifetimes that the kernel
enforces. The `Janitor` deletes everything at once. And the route is an ordinary client route, which the
next daemon deletes because no client needs it.
"""

import errno
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Any

import trio

from gossipsa.backends.kernel.backend import ClientRoute, Kernel, SaId
from gossipsa.backends.kernel.xfrm.codec.algorithms import algorithm_attributes
from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.sa_messages import sa_identity
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    SELECTOR,
    STATE_AF_UNSPEC,
    Action,
    Direction,
    Encapsulation,
    Mark,
    Mode,
    Selector,
    UserPolicyId,
    UserPolicyInfo,
    UserSaInfo,
    UserTemplate,
    XfrmMessageType,
    family_of,
    pack_address,
)
from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import (
    Carrier,
    NoInterfaceError,
    dump_tunnel_interfaces,
    interface_for,
)
from gossipsa.backends.kernel.xfrm.spd.guards import LAST_PRIORITY
from gossipsa.backends.kernel.xfrm.spd.policies import GUARD_USER, drop_selectors, encode_unblock
from gossipsa.backends.netlink.framing import NETLINK_ROUTE, NETLINK_XFRM
from gossipsa.backends.netlink.routes import TableRoute, encode_route
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.daemon.features.drills.janitor import Janitor
from gossipsa.daemon.features.drills.pools import Binding
from gossipsa.errors import GossipsaError, KernelError
from gossipsa.identifiers import Endpoint, IpAddress, IpNetwork, Secret
from gossipsa.ipsec.esp import EspKeys
from gossipsa.ipsec.transforms import EncryptionTransform

KEY_BYTES = 40
"""An AES-128 key and a salt for each direction."""

_DRILL_USER, _DRILL_BLOCK_USER = 0x67737076, 0x67737077
"""The `user` values that keep these policies apart from all others: see `policies.py`."""
_CHARON_PRIORITY = 400_000
"""charon subtracts 256 from this for each bit of a policy's prefixes."""
LINGER_S = 6
"""How long the block outlives every drill. If a next hop does not answer ARP, an ICMP error quotes the
request 3 s later. That can happen to any request, even if the drill has passed."""
_EXPIRY_S = LINGER_S + 2
"""Leaves time for `unblock`."""
_CLEAN_UP_S = 5.0


class UntestableError(GossipsaError):
    """A synthetic client cannot be set up like this connection's real clients."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tunnel:
    """The synthetic client's CHILD_SA, as the standby sees it."""

    token: int
    """The SPI of both SAs, and their reqid. charon counts its reqids from 1."""
    key: Secret
    address: IpAddress
    """The virtual IP."""
    networks: tuple[IpNetwork, ...]
    """The local traffic selectors."""
    local: Endpoint
    remote: Endpoint
    inbound: Binding
    outbound: Binding
    generation: int
    """Of the route: see `ClientRoute`."""
    lifetime_s: int

    @property
    def outbound_sa(self) -> SaId:
        return SaId(self.token, self.remote.address)


def esp_keys(key: Secret, *, is_inbound: bool) -> EspKeys:
    """The keys of one direction. Inbound is from the client to the standby."""
    half = key[: KEY_BYTES // 2] if is_inbound else key[KEY_BYTES // 2 :]
    return EspKeys(encryption=EncryptionTransform.AES_GCM_16, integrity=None, encryption_key=Secret(half))


class DrillKernel:
    """Adds and removes the kernel objects of drills. All methods raise KernelError.

    Args:
        kernel: adds the route, with the code that a real takeover uses.
    """

    def __init__(
        self,
        kernel: Kernel,
        settings: XfrmSettings,
        janitor: Janitor,
        *,
        xfrm: RequestSocket,
        route: RequestSocket,
    ) -> None:
        self._kernel = kernel
        self._settings = settings
        self._janitor = janitor
        self._xfrm = xfrm
        self._route = route

    @asynccontextmanager
    async def blocking(self, address: IpAddress, *, lifetime_s: int) -> AsyncIterator[None]:
        """Drop the packets to an address that no other policy covers, so that none leaves unencrypted.

        The block stays for at least `LINGER_S` afterwards, and then expires.
        """
        try:
            await self._execute([_block(address, lifetime_s)], f"cannot block traffic to {address}")
            yield
        finally:
            with trio.move_on_after(_CLEAN_UP_S, shield=True):
                await self._xfrm.execute([_block(address, _EXPIRY_S)])

    @asynccontextmanager
    async def carrying(self, tunnel: Tunnel) -> AsyncIterator[None]:
        """Serve the synthetic client. The caller is `blocking` its address. Also raises UntestableError."""
        has_interface = await self._has_interface(tunnel)
        address = tunnel.address
        route = ClientRoute(
            address,
            towards=tunnel.remote.address,
            carriers=(tunnel.outbound_sa,),
            sources=tunnel.networks,
            is_leased=True,
            generation=tunnel.generation,
        )
        async with self._janitor.standing_by(tunnel.token, self._last_will(tunnel)):
            try:
                await self._execute(_additions(tunnel), f"cannot install the SAs and policies of {address}")
                (refusal,) = await self._kernel.add_routes([route])
                if refusal is not None:
                    raise refusal
                if has_interface:
                    # The block would drop packets on their way into the interface.
                    await self._xfrm.execute([_unblock(address)])
                yield
            finally:
                with trio.move_on_after(_CLEAN_UP_S, shield=True):
                    await self._xfrm.execute([_block(address, LINGER_S), *_deletions(tunnel)])
                    await self._kernel.delete_routes([address])

    async def has_route(self, address: IpAddress) -> bool:
        """True if this gateway has a client route to the address."""
        return address in await self._kernel.routes()

    async def _has_interface(self, tunnel: Tunnel) -> bool:
        mark, interface_id = tunnel.outbound
        if mark is None and not interface_id:
            return False
        interfaces = await dump_tunnel_interfaces(self._route)
        carrier = Carrier(tunnel.outbound_sa, tunnel.local.address, mark, interface_id)
        try:
            if interface_for([carrier], interfaces) is not None:
                return True
        except NoInterfaceError as error:
            raise KernelError(str(error), errno=errno.ENODEV) from None
        for each in interfaces:
            if each._replace(version=carrier.source.version, local=None, remote=None).has(carrier):
                raise UntestableError(f"the VTI {each.name} is tied to other outer addresses")
        return False

    def _last_will(self, tunnel: Tunnel) -> list[tuple[int, bytearray]]:
        """The requests that undo `carrying`, each with its netlink protocol."""
        network = ip_network(tunnel.address)
        route = TableRoute(self._settings.routing_table, network, protocol=self._settings.routing_protocol)
        guards = drop_selectors([network], tunnel.networks, user=GUARD_USER)
        return [
            *((NETLINK_XFRM, each) for each in (_block(tunnel.address, LINGER_S), *_deletions(tunnel))),
            (NETLINK_ROUTE, encode_route(route, present=False)),
            *((NETLINK_XFRM, encode_unblock(each, interface_id=0)) for each in guards),
        ]

    async def _execute(self, messages: Sequence[bytearray], what: str) -> None:
        for refusal in await self._xfrm.execute(messages):
            if refusal is not None:
                raise refusal.to_error(what)


async def unblock(address: IpAddress, settings: XfrmSettings) -> None:
    """Delete a drill's block before it expires, because charon logs each expiry as an unknown event."""
    with (
        suppress(KernelError, OSError),
        RequestSocket(NETLINK_XFRM, timeout_s=settings.answer_timeout_s) as xfrm,
    ):
        await xfrm.execute([_unblock(address)])


def _additions(tunnel: Tunnel) -> list[bytearray]:
    """The policies expire before the SAs. A policy without its SA would make the kernel call charon."""
    messages = [_new_sa(tunnel, is_inbound=is_inbound) for is_inbound in (True, False)]
    for direction, selector, binding in _policies(tunnel):
        source, destination = _ends(tunnel, is_inbound=direction is not Direction.OUT)
        template = UserTemplate(
            destination=pack_address(destination.address),
            spi=tunnel.token.to_bytes(4, "big"),
            family=family_of(source.address),
            source=pack_address(source.address),
            reqid=tunnel.token,
            mode=Mode.TUNNEL,
        )
        policy = UserPolicyInfo(
            selector=SELECTOR.pack(*selector),
            hard_add_s=tunnel.lifetime_s,
            priority=_CHARON_PRIORITY
            - 256 * (selector.source_prefix_bits + selector.destination_prefix_bits),
            direction=direction,
        )
        attributes = [("XFRMA_TMPL", template), *_bound(binding)]
        messages.append(encode(XfrmMessageType.UPDPOLICY, policy, attributes))
    return messages


def _deletions(tunnel: Tunnel) -> list[bytearray]:
    policies = [
        encode(
            XfrmMessageType.DELPOLICY,
            UserPolicyId(selector=SELECTOR.pack(*selector), direction=direction),
            _bound(binding),
        )
        for direction, selector, binding in _policies(tunnel)
    ]
    inbound_sa = sa_identity(SaId(tunnel.token, tunnel.local.address))
    outbound_mark = _bound(Binding(mark=tunnel.outbound.mark))
    return [
        *policies,
        encode(XfrmMessageType.DELSA, inbound_sa),
        encode(XfrmMessageType.DELSA, sa_identity(tunnel.outbound_sa), outbound_mark),
    ]


def _new_sa(tunnel: Tunnel, *, is_inbound: bool) -> bytearray:
    source, destination = _ends(tunnel, is_inbound=is_inbound)
    info = UserSaInfo(
        destination=pack_address(destination.address),
        spi=tunnel.token.to_bytes(4, "big"),
        source=pack_address(source.address),
        hard_add_s=tunnel.lifetime_s + 1,
        reqid=tunnel.token,
        family=family_of(source.address),
        mode=Mode.TUNNEL,
        replay_window=32,
        flags=STATE_AF_UNSPEC,
    )
    keys = esp_keys(tunnel.key, is_inbound=is_inbound)
    attributes = algorithm_attributes(
        encryption=keys.encryption, encryption_key=keys.encryption_key, integrity=None, integrity_key=Secret()
    )
    ports = Encapsulation(
        source_port=source.port.to_bytes(2, "big"), destination_port=destination.port.to_bytes(2, "big")
    )
    # Like charon, set no mark on the inbound SA.
    binding = tunnel.inbound._replace(mark=None) if is_inbound else tunnel.outbound
    return encode(XfrmMessageType.NEWSA, info, [*attributes, ("XFRMA_ENCAP", ports), *_bound(binding)])


def _ends(tunnel: Tunnel, *, is_inbound: bool) -> tuple[Endpoint, Endpoint]:
    return (tunnel.remote, tunnel.local) if is_inbound else (tunnel.local, tunnel.remote)


def _policies(tunnel: Tunnel) -> list[tuple[Direction, Selector, Binding]]:
    client = [ip_network(tunnel.address)]
    outbound = drop_selectors(client, tunnel.networks, user=_DRILL_USER)
    inbound = drop_selectors(tunnel.networks, client, user=_DRILL_USER)
    return [
        *((Direction.OUT, each, tunnel.outbound) for each in outbound),
        *(
            (direction, each, tunnel.inbound)
            for each in inbound
            for direction in (Direction.IN, Direction.FORWARD)
        ),
    ]


def _bound(binding: Binding) -> list[tuple[str, Any]]:
    attributes: list[tuple[str, Mark | int | None]] = [
        ("XFRMA_MARK", binding.mark),
        ("XFRMA_IF_ID", binding.interface_id),
    ]
    return [(name, value) for name, value in attributes if value]


def _block(address: IpAddress, lifetime_s: int) -> bytearray:
    policy = UserPolicyInfo(
        selector=SELECTOR.pack(*_block_selector(address)),
        hard_add_s=lifetime_s,
        priority=LAST_PRIORITY,
        direction=Direction.OUT,
        action=Action.BLOCK,
    )
    return encode(XfrmMessageType.UPDPOLICY, policy)


def _unblock(address: IpAddress) -> bytearray:
    return encode_unblock(_block_selector(address), interface_id=0)


def _block_selector(address: IpAddress) -> Selector:
    (selector,) = drop_selectors([ip_network(address)], (), user=_DRILL_BLOCK_USER)
    return selector
