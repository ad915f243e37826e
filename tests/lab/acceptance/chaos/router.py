"""The access router's part in a client's sleep and in its NAT mapping."""

import errno
import socket
import struct
from collections.abc import Sequence

from tests.lab.acceptance.chaos.devices import NAT_PORTS, Device
from tests.lab.acceptance.clients import ACCESS, PUBLIC_ADDRESSES
from tests.lab.acceptance.network import ip, shell
from tests.lab.namespaces import socket_in

_NETLINK_NETFILTER, _CT_DELETE, _REQUEST_WITH_ACK, _NESTED = 12, 0x102, 5, 0x8000


def prepare_router() -> None:
    # Packets for a forgotten mapping must not loop, and a client's own leak is not the gateway's.
    unrouted = (PUBLIC_ADDRESSES, "2001:db8:64::/48", "10.0.0.0/8", "fd00::/8")
    ip(ACCESS, *(f"route add blackhole {each}" for each in unrouted))
    # A mapping ends only where the history says so. The first command loads conntrack.
    timeout = "net.netfilter.nf_conntrack_udp_timeout"
    shell(f"iptables-legacy -t nat -F; sysctl {timeout}=86400 {timeout}_stream=86400", namespace=ACCESS)


def configure_router(devices: Sequence[Device]) -> None:
    """Replace all rules at once, so that a client and its twin see a change at the same time."""
    nat = "".join(
        f"-A POSTROUTING -s {line.address} -p udp -j SNAT "
        f"--to {line.public_address}:{each.first_port}-{each.first_port + NAT_PORTS - 1}\n"
        for each in devices
        for line in (each.line, each.other_line())
        if line.user.is_behind_nat
    )
    drops = "".join(
        f"-A FORWARD -{way} {each.name} -j DROP\n" for each in devices if each.is_cut_off for way in "io"
    )
    ending = f"*filter\n{drops}COMMIT\nEND\n"
    shell(
        f"iptables-legacy-restore -w <<END\n*nat\n{nat}COMMIT\n{ending}"
        f"ip6tables-legacy-restore -w <<END\n{ending}",
        namespace=ACCESS,
    )


def forget_mapping(device: Device) -> None:
    """Delete the router's conntrack entry for a device's tunnel."""

    def attribute(kind: int, value: bytes) -> bytes:
        return struct.pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)

    def nest(kind: int, *values: bytes) -> bytes:
        return attribute(kind | _NESTED, b"".join(attribute(*each) for each in enumerate(values, start=1)))

    body = struct.pack("=B3x", socket.AF_INET)
    # CTA_TUPLE_ORIG with CTA_TUPLE_IP and CTA_TUPLE_PROTO, of linux/netfilter/nfnetlink_conntrack.h.
    ends = map(socket.inet_aton, (device.line.address, device.user.server))
    port = struct.pack("!H", 4500)
    body += attribute(1 | _NESTED, nest(1, *ends) + nest(2, bytes([socket.IPPROTO_UDP]), port, port))
    with socket_in(
        ACCESS, lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER)
    ) as link:
        link.send(struct.pack("=IHH8x", 16 + len(body), _CT_DELETE, _REQUEST_WITH_ACK) + body)
        error = -struct.unpack_from("=i", link.recv(4096), 16)[0]
    if error not in (0, errno.ENOENT):
        raise OSError(error, "cannot delete the NAT mapping")


def lose_next_ike(device: Device) -> None:
    """Drop the next IKE message to a device that is not cut off. `configure_router` leaves this table
    alone."""
    is_ike = '-m u32 --u32 "28=0"'
    once = "-m statistic --mode nth --every 1000000 --packet 0"
    rule = f"POSTROUTING -o {device.name} -p udp --sport 4500 {is_ike} {once} -j DROP"
    command = "iptables-legacy -w -t mangle"
    shell(f"{command} -D {rule} || true; {command} -A {rule}", namespace=ACCESS)
