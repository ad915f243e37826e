"""How faults are made. Each generator strikes a gateway, yields while the fault lasts, and repairs it."""

import contextlib
import math
import signal
import socket
import time
from collections.abc import Callable, Iterator
from functools import partial
from ipaddress import ip_network

from gossipsa.backends.addresses.lan import LanBackend
from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.network import shell
from tests.lab.acceptance.testbed import delay_clients
from tests.lab.gossipsa_configuration import MESH_PORT
from tests.lab.namespaces import socket_in

type Injection = Callable[[Mesh, Gateway], Iterator[None]]

OUTER, INNER = 0, 1
"""Indexes of a gateway's ports."""
CHARON = "{layout.ike_unit}"
"""In a command or as a unit's name: the unit that runs charon."""
UPGRADE = "apt-get -qq install --reinstall"
"""dpkg runs the same maintainer scripts for a reinstallation as for an upgrade."""

_LOSSY_S = 8.0
_SYSLOG_PORT = 514
_FIREWALL = f"""*filter
:INPUT DROP
:FORWARD DROP
-A INPUT -i lo -j ACCEPT
-A INPUT -i eth1 -j ACCEPT
-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
-A INPUT -p 50 -j ACCEPT
-A INPUT -p udp -m multiport --dports 500,4500,{MESH_PORT} -j ACCEPT
-A INPUT -p tcp --dport {MESH_PORT} -j ACCEPT
-A FORWARD -m policy --dir in --pol ipsec -j ACCEPT
-A FORWARD -i eth1 -j ACCEPT
COMMIT
"""
_NO_FIREWALL = "*filter\n:INPUT ACCEPT\n:FORWARD ACCEPT\nCOMMIT\n"


def typed(command: str, repair: str = "") -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        mesh.type(victim, command.format(layout=mesh.layout))
        yield
        if repair:
            mesh.type(victim, repair.format(layout=mesh.layout))

    return inject


def power_cut(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    victim.cut_power()
    yield
    mesh.boot(victim)


def power_cut_under_loss(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The link to the clients loses packets both ways, from just before the cut until after the failover."""
    delay_clients("loss 10%")
    time.sleep(1)
    for _ in power_cut(mesh, victim):
        time.sleep(_LOSSY_S)
        delay_clients()
        yield


def power_cut_after_leaving(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    mesh.type(victim, "systemctl stop gossipsa")
    time.sleep(2)
    yield from power_cut(mesh, victim)


def poweroff(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    victim.shut_down()
    yield
    mesh.boot(victim)


def reboot(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    _reboot(mesh, victim)
    yield


def reboot_then_send(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """A program on the rebooted gateway sends to each pool. The judge looks for the packets in the clear."""
    _reboot(mesh, victim)
    for pool in (ip_network(each.pool) for each in mesh.layout.entrances):
        family = socket.AF_INET if pool.version == 4 else socket.AF_INET6
        with socket_in(victim.name, partial(socket.socket, family, socket.SOCK_DGRAM)) as sender:
            for number in range(1, 5):
                sender.sendto(b"a log line", (str(pool[number]), _SYSLOG_PORT))
    yield


def rolling_reboot(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    _reboot(mesh, victim)
    _reboot(mesh, mesh.others(victim)[0])
    yield


def pause(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    victim.cut_power()
    yield
    victim.resume()


def killed(unit: str) -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        victim.signal(unit.format(layout=mesh.layout), signal.SIGKILL)
        yield

    return inject


def hung(unit: str) -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        name = unit.format(layout=mesh.layout)
        victim.signal(name, signal.SIGSTOP)
        # systemd's watchdog aborts a gossipsa that stays stopped.
        aborted = victim.expect_failure("gossipsa", within_s=math.inf if name == "gossipsa" else -1)
        aborted.by_watchdog = True
        yield
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            victim.signal(name, signal.SIGCONT)
        aborted.until_s = min(aborted.until_s, time.monotonic() + 2)

    return inject


def dead(name: str) -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        unit = name.format(layout=mesh.layout)
        drop_in = victim.running_path(f"/run/systemd/system/{unit}.service.d/stay-down.conf")
        drop_in.parent.mkdir(exist_ok=True)
        drop_in.write_text("[Service]\nRestart=no\n")
        mesh.type(victim, "systemctl daemon-reload")
        victim.signal(unit, signal.SIGKILL)
        yield
        drop_in.unlink()
        mesh.type(victim, f"systemctl daemon-reload && systemctl start {unit}")

    return inject


def pulled_cable(port: int) -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        victim.node.set_carrier(victim.node.ports[port], False)
        yield
        victim.node.set_carrier(victim.node.ports[port], True)

    return inject


def silent_link(port: int) -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        victim.node.set_forwarding(victim.node.ports[port], False)
        yield
        victim.node.set_forwarding(victim.node.ports[port], True)

    return inject


def flapping_link(port: int) -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        # Shorter than failure detection, about as long, and longer.
        for down_s in (0.3, 1.2, 3.0, 1.2):
            for _ in pulled_cable(port)(mesh, victim):
                time.sleep(down_s)
            time.sleep(1)
        yield

    return inject


def isolated_site(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The site's router still answers, but forwards nothing. Its interface has the gateway's name."""
    for side in "io":
        shell(f"iptables-legacy -A FORWARD -{side} {victim.name} -j DROP", namespace=INTERNET)
    yield
    shell("iptables-legacy -F FORWARD", namespace=INTERNET)


def blocked_mesh_port(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    yield from dropped({victim: [f"-p {each} -m multiport --ports {MESH_PORT}" for each in ("tcp", "udp")]})


def partition(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    def sent_by(*gateways: Gateway) -> list[str]:
        return [f"-s {port.address.partition('/')[0]}" for each in gateways for port in each.node.ports]

    # The previous cell's last gratuitous ARP would take the service address back in the middle of this one.
    time.sleep(max(LanBackend.announced_after_s))
    others = mesh.others(victim)
    yield from dropped({victim: sent_by(*others), **dict.fromkeys(others, sent_by(victim))})


def firewall_reload(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    for rules in (_FIREWALL, _NO_FIREWALL, _FIREWALL):
        _load_firewall(victim, rules)
    yield
    _load_firewall(victim, _NO_FIREWALL)


def full_disk(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    victim.fill_disk()
    yield
    victim.free_disk()


def restart_on_full_disk(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    victim.fill_disk()
    try:
        mesh.type(victim, f"systemctl restart {mesh.layout.ike_unit}")
        yield
    finally:
        victim.free_disk()


def clock_step(offset_s: int) -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        victim.set_clock_offset(offset_s)
        yield
        victim.set_clock_offset(0)

    return inject


def drain(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    try:
        mesh.type(victim, "gossipsa drain --wait")
        yield
    finally:
        mesh.type(victim, "gossipsa undrain")


def drain_to_dead_target(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    for _ in power_cut(mesh, mesh.others(victim)[0]):
        mesh.begin_drain(victim)
        yield
        mesh.type(victim, "gossipsa undrain")


def drain_to_crashing_target(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    target = mesh.others(victim)[0]
    mesh.begin_drain(victim)
    target.signal("gossipsa", signal.SIGKILL)
    yield
    mesh.type(victim, "gossipsa undrain")


def restart_everywhere(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """All daemons are down at once, so no replica survives."""
    for verb in ("stop", "start"):
        for gateway in mesh.gateways:
            mesh.type(gateway, f"systemctl {verb} gossipsa")
    yield


def move_and_back(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    _move_address(mesh)
    yield
    _move_address(mesh)


def maintenance_night(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """Each gateway is upgraded, rebooted and has strongSwan restarted: ten moves with those by command."""
    for _ in mesh.gateways:
        mesh.type(mesh.owner(), f"{UPGRADE} ./gossipsa_*.deb")
        mesh.wait_ready()
        _reboot(mesh, mesh.owner())
        mesh.wait_ready()
        mesh.type(mesh.owner(), f"systemctl restart {mesh.layout.ike_unit}")
        for _ in range(3):
            _move_address(mesh)
    yield


def _reboot(mesh: Mesh, gateway: Gateway) -> None:
    gateway.shut_down("reboot")
    mesh.boot(gateway)


def _move_address(mesh: Mesh) -> None:
    mesh.wait_ready()
    owner = mesh.owner()
    mesh.type(
        owner, f"gossipsa addresses move {mesh.layout.service_address} --to {mesh.others(owner)[0].name}"
    )


def dropped(matches: dict[Gateway, list[str]]) -> Iterator[None]:
    for gateway, own in matches.items():
        _load_firewall(
            gateway, "*filter\n" + "".join(f"-A INPUT {each} -j DROP\n" for each in own) + "COMMIT\n"
        )
    yield
    for gateway in matches:
        _load_firewall(gateway, _NO_FIREWALL)


def _load_firewall(gateway: Gateway, rules: str) -> None:
    shell(f"iptables-legacy-restore <<END\n{rules}END", namespace=gateway.name)
