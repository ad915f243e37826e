"""Clients that sleep, roam and lose their NAT mapping, and the access router's part in that."""

import dataclasses
import errno
import os
import shutil
import signal
import socket
import struct
from collections.abc import Iterable
from typing import NamedTuple

from tests.lab.acceptance.clients import ACCESS, AccessLine, LabClient
from tests.lab.acceptance.network import ip, shell
from tests.lab.namespaces import socket_in
from tests.lab.vici_client import Message

_AWAY = 128
"""The bit in a line's number that distinguishes a device's second network."""
_NAT_PORTS = 20
_NETLINK_NETFILTER, _CT_DELETE, _REQUEST_WITH_ACK, _NESTED = 12, 0x102, 5, 0x8000


class Device(LabClient):
    """One client or twin. Sleep and new ports need `configure_router` as well."""

    habit = "talk"
    is_asleep = False
    first_port = 41000
    """The start of the range from which its NAT chooses ports."""

    def session(self) -> Message:
        return self._last_session if self.is_asleep else super().session()

    def child_spis(self) -> set[str]:
        children = self.session().get("child-sas", {}).values()
        return {each["spi-in"] for each in children if each["state"] == "INSTALLED"}

    def ike_spis(self) -> set[str]:
        return {session["initiator-spi"]} if (session := self.session()) else set()

    def set_asleep(self, is_asleep: bool) -> None:
        self._last_session = self.session()
        self.is_asleep = is_asleep
        os.kill(self.charon.pid, signal.SIGSTOP if is_asleep else signal.SIGCONT)

    def choose_new_ports(self) -> None:
        self.first_port += _NAT_PORTS

    def roam(self) -> None:
        """Change to its other network. Exactly one of the two has a NAT."""
        old, self.line = self.line.subnet, self.other_line()
        new = self.line.subnet
        ip(ACCESS, f"address replace {new}.1/24 dev {self.name}")
        ip(
            self.name,
            f"address add {new}.2/24 dev eth0",
            f"route replace default via {new}.1",
            f"address delete {old}.2/24 dev eth0",
        )

    def other_line(self) -> AccessLine:
        user = dataclasses.replace(self.user, is_behind_nat=not self.line.user.is_behind_nat)
        return dataclasses.replace(self.line, user=user, number=self.line.number ^ _AWAY)

    def destroy(self) -> None:
        self.charon.kill()
        shutil.rmtree(self.charon.directory)
        ip(ACCESS, f"link delete {self.name}", f"netns delete {self.name}")


class Twins(NamedTuple):
    """A client of the pair, and the client of the control that does the same."""

    client: Device
    twin: Device


def configure_router(devices: Iterable[Device], *, cut_off: Iterable[Device]) -> None:
    """Replace all rules at once, so that a client and its twin see a change at the same time."""
    nat = "".join(
        f"-A POSTROUTING -s {line.subnet}.2 -p udp -j SNAT "
        f"--to {line.public_address}:{each.first_port}-{each.first_port + _NAT_PORTS - 1}\n"
        for each in devices
        for line in (each.line, each.other_line())
        if line.user.is_behind_nat
    )
    drops = "".join(f"-A FORWARD -{way} {each.name} -j DROP\n" for each in cut_off for way in "io")
    shell(f"iptables-legacy-restore <<END\n*nat\n{nat}COMMIT\n*filter\n{drops}COMMIT\nEND", namespace=ACCESS)


def forget_mapping(device: Device | None = None) -> None:
    """Delete the router's conntrack entry for a device's tunnel, or all entries."""

    def attribute(kind: int, value: bytes) -> bytes:
        return struct.pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)

    def nest(kind: int, *values: bytes) -> bytes:
        return attribute(kind | _NESTED, b"".join(attribute(*each) for each in enumerate(values, start=1)))

    body = struct.pack("=B3x", socket.AF_INET)
    if device:
        # CTA_TUPLE_ORIG with CTA_TUPLE_IP and CTA_TUPLE_PROTO, of linux/netfilter/nfnetlink_conntrack.h.
        ends = map(socket.inet_aton, (f"{device.line.subnet}.2", device.user.server))
        port = struct.pack("!H", 4500)
        body += attribute(1 | _NESTED, nest(1, *ends) + nest(2, bytes([socket.IPPROTO_UDP]), port, port))
    with socket_in(
        ACCESS, lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER)
    ) as link:
        link.send(struct.pack("=IHH8x", 16 + len(body), _CT_DELETE, _REQUEST_WITH_ACK) + body)
        error = -struct.unpack_from("=i", link.recv(4096), 16)[0]
    if error not in (0, errno.ENOENT):
        raise OSError(error, "cannot delete the NAT mapping")
