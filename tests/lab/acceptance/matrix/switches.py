"""Faults of the switches that a pair shares."""

import time
from collections.abc import Iterator, Sequence

from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.injections import OUTER, Injection
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.network import OUTSIDE, ip, shell


def outage(ports: Sequence[int], *, down_s: float, blocked_s: float) -> Injection:
    """All gateways lose their carrier. Once it is back, spanning tree blocks the ports for `blocked_s`."""

    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        def set_ports(setting: str) -> None:
            for port in ports:
                switch = victim.node.ports[port].switch
                cables = [node.cable(node.ports[port]) for node in mesh.switched_nodes]
                ip(switch.side, *(f"link set {each} {setting.format(switch=switch.name)}" for each in cables))

        set_ports("down nomaster")
        time.sleep(down_s)
        if blocked_s:
            set_ports("up")
            time.sleep(blocked_s)
        set_ports("up master {switch}")
        yield

    return inject


def isolated_port(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The switch answers ARP requests for the router, as with ARP suppression, and forwards nothing."""
    port, router = victim.node.ports[OUTER], victim.node.routes[0].split()[-1]
    cable = victim.node.cable(port)
    own_mac, router_mac = _mac(OUTSIDE, cable), _mac(INTERNET, port.switch.name)
    # Otherwise the switch would answer on its other ports too.
    shell("echo 1 > /proc/sys/net/ipv4/conf/all/arp_ignore", namespace=OUTSIDE)
    link, address = f"link set {cable}", f"{router}/32 dev {cable}"
    ip(OUTSIDE, f"{link} nomaster", f"{link} address {router_mac}", f"address add {address}")
    yield
    ip(OUTSIDE, f"address delete {address}", f"{link} address {own_mac}", f"{link} master {port.switch.name}")


def filtered_port(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """A wrong ACL on the outer port drops all IP packets. ARP passes, including gratuitous ARP."""
    cable = victim.node.cable(victim.node.ports[OUTER])
    shell(f"tc qdisc add dev {cable} clsact", namespace=OUTSIDE)
    for way in ("ingress", "egress"):
        shell(f"tc filter add dev {cable} {way} protocol ip u32 match u32 0 0 action drop", namespace=OUTSIDE)
    yield
    shell(f"tc qdisc delete dev {cable} clsact", namespace=OUTSIDE)


def _mac(namespace: str, interface: str) -> str:
    return shell(f"ip -n {namespace} -br link show dev {interface}").split()[2]
