"""Namespaces and Ethernet switches.

Every link passes through a switch. A router therefore sees no loss of carrier when a gateway loses power,
and keeps its routes and ARP entries until its own timers expire.
"""

import dataclasses
import functools
import subprocess
import zlib
from collections.abc import Sequence

from tests.lab.namespaces import socket_in

OUTSIDE = "outside"
"""The namespace of all switches that carry untrusted links."""
INSIDE = "inside"


def shell(script: str, *, namespace: str | None = None) -> str:
    """Run shell commands, optionally in a network namespace. Raises RuntimeError if one fails."""
    return _run(["sh", "-ec", script], namespace)


def ip(namespace: str, *commands: str) -> str:
    """Run commands of `ip` in one process: starting processes is slow in user-mode Linux."""
    return _run(["ip", "-batch", "-"], namespace, "\n".join(commands))


def _run(argv: Sequence[str], namespace: str | None, typed: str = "") -> str:
    """A process inherits the namespace of the thread that starts it, which saves starting `nsenter`."""
    run = functools.partial(subprocess.run, argv, input=typed, capture_output=True, text=True, check=False)
    done = socket_in(namespace, run) if namespace else run()
    if done.returncode:
        raise RuntimeError(f"{typed or argv[-1]}\n{done.stdout}{done.stderr}")
    return done.stdout


@dataclasses.dataclass(frozen=True)
class Switch:
    name: str
    side: str = OUTSIDE


@dataclasses.dataclass(frozen=True)
class Port:
    """An interface with its address, plugged into a switch."""

    interface: str
    address: str
    switch: Switch
    address_6: str = ""


@dataclasses.dataclass(frozen=True)
class Node:
    """A network namespace with its ports and static routes."""

    name: str
    ports: Sequence[Port]
    routes: Sequence[str] = ()

    def plug_in(self) -> None:
        """Create the namespace. The MAC addresses are the same each time."""
        subprocess.run(["ip", "netns", "add", self.name], check=True)
        own = ["link set lo up"]
        for port in self.ports:
            cable = self.cable(port)
            mac = f"02:00:{bytes.fromhex(cable[1:]).hex(':')}"
            ip(
                port.switch.side,
                f"link add {cable} type veth peer name {port.interface} address {mac} netns {self.name}",
                f"link set {cable} master {port.switch.name} up",
            )
            own += [f"address add {port.address} dev {port.interface}", f"link set {port.interface} up"]
            if port.address_6:
                own.append(f"address add {port.address_6} dev {port.interface} nodad")
        ip(self.name, *own, *(f"route add {route}" for route in self.routes))

    def disconnect(self) -> None:
        """Stop all traffic without telling any neighbour."""
        for side in {port.switch.side for port in self.ports}:
            ip(
                side,
                *(f"link set {self.cable(port)} nomaster" for port in self.ports if port.switch.side == side),
            )

    def reconnect(self) -> None:
        for port in self.ports:
            self.set_forwarding(port, True)

    def set_carrier(self, port: Port, is_on: bool) -> None:
        """Pull a cable, or plug it in."""
        ip(port.switch.side, f"link set {self.cable(port)} {'up' if is_on else 'down'}")

    def set_forwarding(self, port: Port, is_on: bool) -> None:
        """Make the switch discard or forward a port's frames. The carrier stays."""
        master = f"master {port.switch.name}" if is_on else "nomaster"
        ip(port.switch.side, f"link set {self.cable(port)} {master}")

    def destroy(self) -> None:
        """Delete the namespace with its addresses, SAs and firewall rules."""
        for port in self.ports:
            ip(port.switch.side, f"link delete {self.cable(port)}")
        subprocess.run(["ip", "netns", "delete", self.name], check=True)

    def cable(self, port: Port) -> str:
        """Return the name of the switch's interface for a port."""
        return f"c{zlib.crc32(f'{self.name}/{port.interface}'.encode()):08x}"


def build(switches: Sequence[Switch], *, routers: Sequence[Node], hosts: Sequence[Node] = ()) -> None:
    """Create the switches, and everything except gateways and clients."""
    for side in (OUTSIDE, INSIDE):
        subprocess.run(["ip", "netns", "add", side], check=True)
        ip(side, *(f"link add {each.name} up type bridge" for each in switches if each.side == side))
    for node in (*routers, *hosts):
        node.plug_in()
    for router in routers:
        shell("echo 1 > /proc/sys/net/ipv4/ip_forward", namespace=router.name)
