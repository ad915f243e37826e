"""Faults in which another program deletes something, or which coincide with a client's own action.

Pings do not show a missing route or IKE_SA everywhere, so these also look at the gateways.
"""

import signal
import time
from collections.abc import Callable, Iterable, Iterator
from ipaddress import ip_interface

from tests.lab.acceptance.clients import Client
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.injections import OUTER, Injection, dropped
from tests.lab.acceptance.matrix.mesh import Mesh, ask_status, comes_true
from tests.lab.acceptance.network import ip, shell
from tests.lab.vici_client import Message, ViciClient

_REPAIR_S = 2.0
_SESSIONS_S = 20.0
_NETWORK_FILE = "/etc/systemd/network/outer.network"
_NO_CLEAR_TEXT = "FORWARD -o eth0 -m policy --dir out --pol none -j DROP"


def no_clear_text(option: str) -> str:
    """Return the commands that add (-A) or delete (-D) the manual's firewall rule."""
    return "; ".join(f"{each}-legacy {option} {_NO_CLEAR_TEXT}" for each in ("iptables", "ip6tables"))


def after_a_move(injection: Injection) -> Injection:
    """Strike the gateway to which the clients have moved, because only moved clients have routes."""

    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        _move_away(mesh, victim)
        clients = _clients(mesh)
        # The drill that follows a move has a host route too, for a few seconds.
        virtual_ips = {address for each in clients.values() for address in each}
        before = {each for each in _routes(*mesh.gateways) if "/" in each or each in virtual_ips}

        def has_routes() -> bool:
            """A history's clients may log off or reconnect meanwhile, and each takes its route along."""
            missing = before - _routes(*mesh.gateways)
            if missing and not all(map(ask_status, mesh.gateways)):
                return False
            ended = [clients[each] for each in clients.keys() - _clients(mesh).keys()]
            sites = ended.count(())
            return len(missing.difference(*ended)) <= sites

        _require(lambda: bool(before), 0, "no client has a route")
        for _ in injection(mesh, max(mesh.gateways, key=lambda each: len(_routes(each)))):
            _require(has_routes, _REPAIR_S, "client routes are missing")
            yield
            _require(has_routes, 0, "client routes are missing again")

    return inject


def networkd_restart(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """With its default settings, networkd deletes the addresses, routes and rules that it does not know."""
    _configure_networkd(mesh, victim)
    mesh.type(victim, "systemctl restart systemd-networkd")
    _require(lambda: "220:" not in shell(f"ip -n {victim.name} rule"), 10, "networkd has deleted nothing")
    if "ManageForeignRoutes=no" not in victim.run("gossipsa doctor").stdout:
        raise RuntimeError("doctor does not name the settings that networkd lacks")
    yield
    _remove_networkd(mesh, victim)
    ip(victim.name, "rule add priority 220 table 220")


def networkd_after_setup(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """Once `gossipsa setup` has seen networkd, the next restart deletes nothing."""

    def restart() -> None:
        mesh.type(victim, "systemctl restart systemd-networkd")
        mesh.type(victim, f"/lib/systemd/systemd-networkd-wait-online -i {interface} --timeout=20")

    _configure_networkd(mesh, victim)
    interface, began_s = victim.node.ports[OUTER].interface, time.time()
    drop_ins = f"{_NETWORK_FILE}.d/zz-gossipsa.conf", "/etc/systemd/networkd.conf.d/zz-gossipsa.conf"
    # A host starts networkd before gossipsa and charon. Here, this stands in for that order.
    victim.write(drop_ins[0], "[Network]\nKeepConfiguration=yes\n")
    restart()
    victim.path(drop_ins[0]).unlink()
    if "KeepConfiguration=yes" in victim.run("gossipsa setup --yes").stdout:
        # setup leaves the setting for IPv6 service addresses to the operator.
        mesh.type(victim, f"echo KeepConfiguration=yes >> {drop_ins[0]}")
    restart()
    yield
    if "220:" not in shell(f"ip -n {victim.name} rule"):
        raise RuntimeError("networkd has deleted charon's rule")
    if repairs := [line for at_s, line in victim.logged("host-repaired") if at_s > began_s]:
        raise RuntimeError(f"networkd has deleted something: {repairs[0]}")
    if "systemd-networkd" in victim.run("gossipsa doctor").stdout:
        raise RuntimeError("doctor still warns of networkd")
    _remove_networkd(mesh, victim)
    for each in drop_ins:
        victim.path(each).unlink()


def _configure_networkd(mesh: Mesh, victim: Gateway) -> None:
    port, router = victim.node.ports[OUTER], victim.node.routes[0].split()[-1]
    victim.write(
        _NETWORK_FILE,
        f"[Match]\nName={port.interface}\n[Address]\nAddress={port.address}\nBroadcast=no\n"
        f"[Network]\nGateway={router}\n"
        f"LinkLocalAddressing={'ipv6' if port.address_6 else 'no'}\nIPv6AcceptRA=no\n"
        + (
            f"Address={port.address_6}\nGateway={ip_interface(port.address_6).network[1]}\n"
            if port.address_6
            else ""
        ),
    )
    # networkd cleans up only on a host with udev: /sys is writable, and udev's database has the link.
    entry = f"/run/udev/data/n$(cat /sys/class/net/{port.interface}/ifindex)"
    mesh.type(victim, f"mount -o remount,rw /sys && mkdir -p /run/udev/data && echo I:1 > {entry}")


def _remove_networkd(mesh: Mesh, victim: Gateway) -> None:
    mesh.type(victim, "systemctl stop systemd-networkd.socket systemd-networkd && mount -o remount,ro /sys")
    victim.path(_NETWORK_FILE).unlink()


def link_bounce(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    link = f"link set {victim.node.ports[OUTER].interface}"
    ip(victim.name, f"{link} down", f"{link} up", *(f"route replace {each}" for each in victim.node.routes))
    yield


def policy_flush(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """Until the policies are back, only the firewall can stop clear text."""
    shell(no_clear_text("-A"), namespace=victim.name)
    ip(victim.name, "xfrm policy flush")
    time.sleep(_REPAIR_S)
    shell(no_clear_text("-D"), namespace=victim.name)
    yield


def unsafe_stop(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The sessions end. As without gossipsa, only a firewall at each end then stops clear text."""
    of_client = f"OUTPUT -d {mesh.layout.server} -m policy --dir out --pol none -j DROP"
    rules = {**dict.fromkeys(mesh.gateways, _NO_CLEAR_TEXT), **dict.fromkeys(mesh.clients, of_client)}
    for host, rule in rules.items():
        shell(f"iptables-legacy -A {rule}", namespace=host.name)
    mesh.type(victim, f"systemctl stop {mesh.layout.ike_unit}")
    yield
    mesh.type(victim, f"systemctl start {mesh.layout.ike_unit}")
    for host, rule in rules.items():
        shell(f"iptables-legacy -D {rule}", namespace=host.name)


def terminated_session(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    client = mesh.connect_newcomer(victim)
    mesh.wait_ready()
    _move_away(mesh, victim)
    _require(lambda: bool(sessions(mesh.gateways, client)), _SESSIONS_S, "the client has not moved")
    ((owner, session),) = sessions(mesh.gateways, client)
    mesh.type(owner, f"swanctl --terminate --ike-id {session['uniqueid']}")
    time.sleep(2 * _REPAIR_S)
    kernels = [shell("ip xfrm state; ip xfrm policy", namespace=each.name) for each in mesh.gateways]
    if (
        client.session()
        or sessions(mesh.gateways, client)
        or client.public_address in "".join(kernels).split()
    ):
        raise RuntimeError("the terminated session is back")
    _require(lambda: client.address not in _routes(*mesh.gateways), 0, "the terminated client has a route")
    yield


def late_configuration(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    file = victim.path("/etc/swanctl/swanctl.conf")
    text = file.read_text()
    file.write_text("")
    victim.signal(mesh.layout.ike_unit, signal.SIGKILL)
    time.sleep(10)
    file.write_text(text)
    mesh.type(victim, f"systemctl reload {mesh.layout.ike_unit}")
    _require_sessions(mesh)
    yield


def charon_killed_in_rekey(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """charon installs the new outbound SA only on the client's DELETE, which is shorter than its rekey."""
    client = mesh.clients[0]
    before = client.session()["child-sas"].keys()
    for _ in dropped({victim: [f"-p udp -s {client.public_address} -m length --length 0:140"]}):
        with client.vici() as vici:
            vici.request("rekey", {"child": "net"})
        _require(lambda: bool(client.session()["child-sas"].keys() - before), 3, "the client did not rekey")
        time.sleep(0.3)
        victim.signal(mesh.layout.ike_unit, signal.SIGKILL)
    yield
    _require_sessions(mesh)


def roam_in_power_cut(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The client sends its new address only to its dead gateway, which passes it on once it is back."""
    client = mesh.clients[0]
    victim.cut_power()
    client.roam()
    time.sleep(2)
    mesh.boot(victim)
    _require_sessions(mesh)
    yield
    client.roam()


def _move_away(mesh: Mesh, gateway: Gateway) -> None:
    mesh.type(gateway, "gossipsa drain --wait && gossipsa undrain")
    mesh.wait_ready()


def _clients(mesh: Mesh) -> dict[str, tuple[str, ...]]:
    """Return the virtual IPs by client ID."""
    statuses = filter(None, map(ask_status, mesh.gateways))
    return {it.client: it.virtual_addresses for each in statuses for it in each.clients if it.role == "owner"}


def _routes(*gateways: Gateway) -> set[str]:
    listed = "".join(shell("ip route show proto 118", namespace=each.name) for each in gateways)
    return {line.split()[0] for line in listed.splitlines()}


def sessions(gateways: Iterable[Gateway], client: Client) -> list[tuple[Gateway, Message]]:
    """Return the client's live IKE_SAs in the gateways' charons. A sleeper's can be rekeying for minutes."""
    found = []
    for gateway in gateways:
        with ViciClient(gateway.running_path("/run/charon.vici")) as vici:
            sas = [sa for _, sa in vici.list_sas() if sa["state"] in ("ESTABLISHED", "REKEYING")]
        found += [(gateway, sa) for sa in sas if sa["remote-id"] == client.name]
    return found


def _require_sessions(mesh: Mesh) -> None:
    def wrong() -> list[str]:
        counts = {each.name: len(sessions(mesh.gateways, each)) for each in mesh.clients}
        return [f"{name} has {count}" for name, count in counts.items() if count != 1]

    if not comes_true(lambda: not wrong(), _SESSIONS_S) and (found := wrong()):
        raise RuntimeError(f"each client must have one IKE_SA on the gateways, but {', '.join(found)}")


def _require(condition: Callable[[], bool], within_s: float, otherwise: str) -> None:
    if not (condition() or comes_true(condition, within_s)):
        raise RuntimeError(otherwise)
