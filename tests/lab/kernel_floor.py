"""The floor for a takeover: the time in which one plain Python loop makes a kernel carry many clients.

Each client has two SAs, three policies and a route, which are encoded beforehand. The loop sends them in
large batches, and asks for no acknowledgements.
"""

import socket
import struct
import subprocess
import time
from collections.abc import Sequence

from tests.lab.namespaces import socket_in

_GATEWAY, _CLIENTS = "floor-gateway", "floor-clients"
_SERVICE, _INNER_NETWORK, _NEXT_HOP = map(socket.inet_aton, ("198.51.100.1", "192.168.7.0", "192.0.2.2"))
_SERVER = ("192.168.7.10", 7)
_NETWORK = f"""
ip netns add {_GATEWAY}; ip netns add {_CLIENTS}
ip link add wan netns {_GATEWAY} type veth peer name wan netns {_CLIENTS}
for host in {_GATEWAY} {_CLIENTS}; do ip -n $host link set lo up; ip -n $host link set wan up; done
ip -n {_GATEWAY} address add 192.0.2.1/24 dev wan
ip -n {_GATEWAY} address add 198.51.100.1/32 dev lo
ip -n {_GATEWAY} address add 192.168.7.10/32 dev lo
ip -n {_GATEWAY} route add 10.128.0.0/14 via 192.0.2.2
ip -n {_CLIENTS} address add 192.0.2.2/24 dev wan
ip -n {_CLIENTS} route add default via 192.0.2.1
ip -n {_CLIENTS} route add local 10.128.0.0/14 dev lo
ip -n {_CLIENTS} route add local 10.64.0.0/14 dev lo
"""

# The layouts and numbers are those of linux/xfrm.h and linux/rtnetlink.h.
_ROUTE, _XFRM = 0, 6
_NEWSA, _NEWPOLICY, _NEWSPDINFO, _NEWROUTE = 0x10, 0x13, 0x24, 24
_REQUEST, _CREATE = 0x1, 0x601
_IN, _OUT, _FORWARD = range(3)
_ESP, _TUNNEL, _ANY_FAMILY, _IP_PKTINFO = 50, 1, 32, 8
_SELECTOR = "16s16s4x4xHBBB3xiI"
_SA = struct.Struct(f"=IHHII{_SELECTOR}16s4sB3x16s8Q4Q5IHBBB7x HH64sI32s HH64sII32s HH6I8x")
_POLICY = struct.Struct(f"=IHHII{_SELECTOR}8Q4QIIBBBB4x HH16s4sB3xH2x16sIBBBxIII")
_HOST_ROUTE = struct.Struct("=IHHII8BI HH4s HH4s")
_NO_LIMITS = (2**64 - 1,) * 4 + (0,) * 8
_HASH_BY_CLIENT = struct.pack("=IHHIIIHHBB2x", 28, _NEWSPDINFO, _REQUEST, 0, 0, 0, 6, 3, 0, 32)
_BATCH = 128


def floor_s(clients: int) -> float:
    """Return the best of three runs."""
    gateway = [each for index in range(clients) for each in _tunnel(index, is_gateway=True)]
    return min(_run_s(clients, gateway) for _ in range(3))


def _run_s(clients: int, tunnels: Sequence[bytes]) -> float:
    """Time the loop. Afterwards, check that the packets of some clients pass through their tunnels."""
    sample, host_routes = range(clients)[::-50], [_route(index) for index in range(clients)]
    subprocess.run(["sh", "-ec", _NETWORK], check=True)
    with (
        _netlink(_GATEWAY, _XFRM) as xfrm,
        _netlink(_GATEWAY, _ROUTE) as routes,
        _netlink(_CLIENTS, _XFRM) as far_end,
    ):
        _send(xfrm, [_HASH_BY_CLIENT])
        _send(far_end, [_HASH_BY_CLIENT])
        _send(far_end, [each for index in sample for each in _tunnel(index, is_gateway=False)])
        began_s = time.monotonic()
        _send(xfrm, tunnels)
        _send(routes, host_routes)
        took_s = time.monotonic() - began_s
    _exchange_packets(sample)
    # The kernel would otherwise clear the namespace during the next run.
    subprocess.run(
        ["ip", "-n", _GATEWAY, "-batch", "-"], input=b"xfrm policy flush\nxfrm state flush\n", check=True
    )
    subprocess.run(["sh", "-ec", f"ip netns delete {_GATEWAY}; ip netns delete {_CLIENTS}"], check=True)
    return took_s


def _netlink(namespace: str, family: int) -> socket.socket:
    return socket_in(namespace, lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, family))


def _send(link: socket.socket, messages: Sequence[bytes]) -> None:
    for start in range(0, len(messages), _BATCH):
        link.send(b"".join(messages[start : start + _BATCH]))
    try:
        refusal = link.recv(65_536, socket.MSG_DONTWAIT)
    except BlockingIOError:
        return
    raise OSError(-struct.unpack_from("=i", refusal, 16)[0], "the kernel refused a message")


def _virtual_ip(index: int) -> bytes:
    return (0x0A400001 + index).to_bytes(4, "big")


def _tunnel(index: int, *, is_gateway: bool) -> list[bytes]:
    key = index.to_bytes(32)
    public, virtual, reqid = (0x0A800001 + index).to_bytes(4, "big"), _virtual_ip(index), index + 1
    sas = [
        _sa(public, _SERVICE, 0x1000 + 2 * index, reqid, key, sent=0),
        _sa(_SERVICE, public, 0x1001 + 2 * index, reqid, key, sent=2**30 * is_gateway),
    ]
    up = ((virtual, 32), (_INNER_NETWORK, 24), (public, _SERVICE), reqid)
    down = ((_INNER_NETWORK, 24), (virtual, 32), (_SERVICE, public), reqid)
    if is_gateway:
        return [*sas, _policy(_IN, *up), _policy(_FORWARD, *up), _policy(_OUT, *down)]
    return [*sas, _policy(_OUT, *up), _policy(_IN, *down)]


def _sa(source, destination, spi, reqid, key, *, sent):
    return _SA.pack(
        *(_SA.size, _NEWSA, _CREATE, 0, 0, b"", b"", 0, 0, 0, 0, 0, 0),
        *(destination, spi.to_bytes(4, "big"), _ESP, source, *_NO_LIMITS, 0, 0, 0, 0),
        *(reqid, socket.AF_INET, _TUNNEL, 0, _ANY_FAMILY),
        *(104, 2, b"cbc(aes)", 256, key),  # XFRMA_ALG_CRYPT
        *(108, 20, b"hmac(sha256)", 256, 128, key),  # XFRMA_ALG_AUTH_TRUNC
        *(36, 23, 2, sent, 0, 0, 0, 64),  # XFRMA_REPLAY_ESN_VAL
    )


def _policy(direction, source, destination, tunnel, reqid):
    return _POLICY.pack(
        *(_POLICY.size, _NEWPOLICY, _CREATE, 0, 0),
        *(destination[0], source[0], socket.AF_INET, destination[1], source[1], 0, 0, 0),
        *(*_NO_LIMITS, 100, 0, direction, 0, 0, 0),
        *(68, 5, tunnel[1], bytes(4), _ESP, socket.AF_INET, tunnel[0], reqid, _TUNNEL, 0, 0),  # XFRMA_TMPL
        *(2**32 - 1,) * 3,
    )


def _route(index: int) -> bytes:
    return _HOST_ROUTE.pack(
        *(_HOST_ROUTE.size, _NEWROUTE, _CREATE, 0, 0, socket.AF_INET, 32, 0, 0, 254, 118, 0, 1, 0),
        *(8, 1, _virtual_ip(index), 8, 5, _NEXT_HOP),  # RTA_DST, RTA_GATEWAY
    )


def _exchange_packets(clients: range) -> None:
    def udp() -> socket.socket:
        return socket.socket(socket.AF_INET, socket.SOCK_DGRAM)

    with socket_in(_GATEWAY, udp) as server, socket_in(_CLIENTS, udp) as client:
        server.bind(_SERVER)
        server.settimeout(5)
        client.settimeout(5)
        for index in clients:
            source = (socket.IPPROTO_IP, _IP_PKTINFO, struct.pack("=i4s4x", 0, _virtual_ip(index)))
            client.sendmsg([b"x"], [source], 0, _SERVER)
            server.sendto(*server.recvfrom(64))
            client.recv(64)
