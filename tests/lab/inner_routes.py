"""The inner network's side of a takeover: the server learns which gateway serves an address or a network.

Gossipsa puts routes under its own routing protocol number into the kernel of the gateway that serves a
moved client, and takes them away when it no longer does; a routing daemon of the site would announce both.
Here one thread stands in for that: it listens to every gateway's routing events and steers the server's
routes.
"""

import contextlib
import dataclasses
import errno
import functools
import select
import socket
import struct
import threading
import time
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from tests.lab import topology
from tests.lab.namespaces import socket_in

Network = IPv4Network | IPv6Network

_RTM_NEWROUTE, _RTM_DELROUTE = 24, 25
_RTM_NEWADDR, _RTMGRP_IPV4_IFADDR = 20, 0x10
_RTMGRP_ROUTES = 0x40 | 0x400
"""Of IPv4 and of IPv6."""
_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_PRIORITY, _RTA_PREFSRC = 1, 4, 5, 6, 7
_SO_RCVBUFFORCE = 33
_NLMSG = struct.Struct("=IHHII")
# linux/rtnetlink.h, struct rtmsg: family, destination and source bits, tos, table, protocol, scope, type,
# flags.
_RTMSG = struct.Struct("=8BI")
_AT_ONCE = 512
"""This thread shares the processor with the gateways, and system calls are slow there."""
_REQUEST, _CREATE_REPLACE = 0x1, 0x400 | 0x100
_TABLE_MAIN, _PROTOCOL_STATIC, _SCOPE_UNIVERSE, _TYPE_UNICAST = 254, 4, 0, 1


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class RouteMove:
    """The server's route to a network was pointed at a gateway, or no longer is.

    Attributes:
        wall_ns: when, in nanoseconds of the wall clock, as packet captures count.
        network: a virtual address, or what is behind a client.
        gateway: name of the gateway, or None where the route is gone.
    """

    wall_ns: int
    network: Network
    gateway: str | None


class InnerRoutes:
    """Follows the gateways' routes until closed. `moves` grows while it runs.

    Args:
        linked: an IPv4 service address and a pool. The pool then follows that address instead, as it does
            with a linked address as its next hop.
    """

    def __init__(
        self, gateways: Sequence[topology.Gateway], linked: tuple[str, Network] | None = None
    ) -> None:
        groups = _RTMGRP_IPV4_IFADDR if linked else _RTMGRP_ROUTES
        self._events = functools.partial(_linked_routes, *linked) if linked else _routes
        self.moves: list[RouteMove] = []
        self._gateway_of = {
            socket_in(gateway.name, lambda: _route_socket(groups)): gateway for gateway in gateways
        }
        self._server = socket_in(topology.SERVER, lambda: _route_socket(0))
        self._index_of = {
            gateway.name: _interface_index(topology.SERVER, topology.towards(gateway.name))
            for gateway in gateways
        }
        self._announced: dict[Network, topology.Gateway] = {}
        self._metrics: dict[tuple[str, Network], set[bytes]] = {}
        """A gateway announces a network while it has a route to it with any metric."""
        self._changes: list[bytes] = []
        self._lock = threading.Lock()
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._thread.start()

    def lose(self, name: str) -> None:
        """Take back all that a gateway announced, as routers do that lose their neighbour."""
        with self._lock:
            self._metrics = {key: metrics for key, metrics in self._metrics.items() if key[0] != name}
            for network, gateway in list(self._announced.items()):
                if gateway.name == name:
                    self._withdraw(network, gateway)
            self._flush()

    def close(self) -> None:
        self._closing.set()
        self._thread.join()
        for route_socket in (*self._gateway_of, self._server):
            route_socket.close()

    def _follow(self) -> None:
        while not self._closing.is_set():
            ready, _, _ = select.select(list(self._gateway_of), [], [], 0.1)
            with self._lock:
                for route_socket in ready:
                    gateway = self._gateway_of[route_socket]
                    for kind, network, metric in self._events(_waiting(route_socket)):
                        metrics = self._metrics.setdefault((gateway.name, network), set())
                        if kind == _RTM_NEWROUTE:
                            metrics.add(metric)
                            self._announce(network, gateway)
                        else:
                            metrics.discard(metric)
                            if not metrics:
                                self._withdraw(network, gateway)
                self._flush()

    def _announce(self, network: Network, gateway: topology.Gateway) -> None:
        self._announced[network] = gateway
        self._change(_RTM_NEWROUTE, _CREATE_REPLACE, network, gateway)
        self.moves.append(RouteMove(wall_ns=time.time_ns(), network=network, gateway=gateway.name))

    def _withdraw(self, network: Network, gateway: topology.Gateway) -> None:
        """The route stays with, or falls back to, another gateway that announces the network."""
        if self._announced.get(network) != gateway:
            return
        for other in self._gateway_of.values():
            if self._metrics.get((other.name, network)):
                self._announce(network, other)
                return
        del self._announced[network]
        self._change(_RTM_DELROUTE, 0, network, gateway)
        self.moves.append(RouteMove(wall_ns=time.time_ns(), network=network, gateway=None))

    def _change(self, kind: int, flags: int, network: Network, gateway: topology.Gateway) -> None:
        family = socket.AF_INET if network.version == 4 else socket.AF_INET6
        way = _way(gateway.inside(network.version), self._index_of[gateway.name], network.version)
        attributes = _attribute(_RTA_DST, network.network_address.packed) + way
        route = _RTMSG.pack(
            family,
            network.prefixlen,
            0,
            0,
            _TABLE_MAIN,
            _PROTOCOL_STATIC,
            _SCOPE_UNIVERSE,
            _TYPE_UNICAST,
            0,
        )
        body = route + attributes
        header = _NLMSG.pack(_NLMSG.size + len(body), kind, _REQUEST | flags, 0, 0)
        self._changes.append(header + body)

    def _flush(self) -> None:
        changes, self._changes = self._changes, []
        for start in range(0, len(changes), _AT_ONCE):
            self._server.send(b"".join(changes[start : start + _AT_ONCE]))
            refusals = _waiting(self._server)
            while refusals:
                (error,) = struct.unpack_from("=i", refusals, _NLMSG.size)
                if error != -errno.ESRCH:
                    raise OSError(-error, "cannot change a route of the server")
                refusals = refusals[_NLMSG.unpack_from(refusals)[0] :]


@functools.cache
def _way(next_hop: str, interface: int, version: int) -> bytes:
    return (
        _attribute(_RTA_GATEWAY, ip_address(next_hop).packed)
        + _attribute(_RTA_OIF, struct.pack("=I", interface))
        + _attribute(_RTA_PREFSRC, ip_address(topology.server_address(version)).packed)
    )


def _waiting(route_socket: socket.socket) -> bytes:
    messages = bytearray()
    with contextlib.suppress(BlockingIOError):
        for _ in range(_AT_ONCE):
            messages += route_socket.recv(8192, socket.MSG_DONTWAIT)
    return bytes(messages)


def _route_socket(groups: int) -> socket.socket:
    route_socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    # A large takeover adds routes faster than this thread reads them.
    route_socket.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 32 << 20)
    route_socket.bind((0, groups))
    return route_socket


def _interface_index(namespace: str, name: str) -> int:
    return int(topology.in_namespace(namespace, ["cat", f"/sys/class/net/{name}/ifindex"]))


def _attribute(kind: int, data: bytes) -> bytes:
    return struct.pack("=HH", 4 + len(data), kind) + data


def _routes(events: bytes) -> Iterator[tuple[int, Network, bytes]]:
    """Yield message type, destination and metric of gossipsa's routes in a batch of netlink messages."""
    at = 0
    while at + _NLMSG.size <= len(events):
        length, kind, _, _, _ = _NLMSG.unpack_from(events, at)
        if kind in (_RTM_NEWROUTE, _RTM_DELROUTE):
            _, bits, _, _, _, protocol, _, _, _ = _RTMSG.unpack_from(events, at + _NLMSG.size)
            if protocol == topology.ROUTE_PROTOCOL:
                found = dict(_attributes(events[at + _NLMSG.size + _RTMSG.size : at + length]))
                yield kind, ip_network((found[_RTA_DST], bits)), found.get(_RTA_PRIORITY, b"")
        at += (length + 3) & ~3


def _linked_routes(address: str, pool: Network, events: bytes) -> Iterator[tuple[int, Network, bytes]]:
    while events:
        length, kind, *_ = _NLMSG.unpack_from(events)
        if ip_address(address).packed in events[:length]:
            yield _RTM_NEWROUTE if kind == _RTM_NEWADDR else _RTM_DELROUTE, pool, b""
        events = events[length:]


def _attributes(attributes: bytes) -> Iterator[tuple[int, bytes]]:
    at = 0
    while at + 4 <= len(attributes):
        length, kind = struct.unpack_from("=HH", attributes, at)
        yield kind, attributes[at + 4 : at + length]
        at += (length + 3) & ~3
