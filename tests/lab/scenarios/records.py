"""Records stay right while gossipsa restarts, and while clients roam across a NAT or get a new port."""

import dataclasses
import re
import socket
import struct
import subprocess
import time
from functools import partial
from pathlib import Path
from typing import Any

from gossipsa.cli.common.asking import admin_socket
from gossipsa.daemon.state.locked_memory import delete_memory
from gossipsa.daemon.state.restart_store import store_file
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.namespaces import socket_in
from tests.lab.waiting import wait_until

_TIMEOUT_S = 40.0
_HIDDEN = dataclasses.replace(topology.CLIENT, address="10.0.1.77")
"""The clients' host at the address that the NAT translates."""
_QUIET_S = 5.0
_TIMEOUTS = "retransmit_base = 1\n retransmit_timeout = 4\n retransmit_tries = 4"
_GIVES_UP_S = 20
_NETLINK_NETFILTER = 12
_FLUSH_NAT = struct.pack("=IHH12x", 20, 0x102, 1)
"""The request IPCTNL_MSG_CT_DELETE, without a filter."""


def records_agree(results: Path) -> dict[str, Any]:
    """A pair with a service address. The clients send only when the scenario asks who has traffic."""
    with Laboratory(
        results, clients=2, bystanders=0, has_ha_pools=True, kind=ClientKind(service="lan")
    ) as lab:
        _prepare(lab)
        lab.start_gateways()
        lab.start_gossipsa(replicas=1, without=("c",), rekey_after_takeover=True)
        lab.wait_for_ha_pools()
        lab.connect_clients()
        names = sorted(lab.client_statuses())
        lab.rekey_ike(names)
        found: dict[str, Any] = {"clients": names, "before": _await_clients(lab, "a"), "traffic": {}}

        _set_asleep(True)
        for step, restarted, reason in (("with_replica", "a", ""), ("without_replica", "ab", "unknown-keys")):
            _restart(lab, restarted)
            clients = _await_clients(lab, "a", reason)
            time.sleep(_QUIET_S)
            log = lab.gateways["a"].log.read_text()
            requests = re.findall(r"generating \w+ request.*", log)
            found[step] = {"clients": clients, "requests": requests, "resyncs": log.count("resyncing HA")}
        _set_asleep(False)
        found["traffic"]["awake"] = _with_traffic(lab)
        _await_clients(lab, "a")
        time.sleep(_QUIET_S)
        _restart(lab, "ab")
        found["idle"] = _await_clients(lab, "a")
        found["explained"] = lab.nodes["b"].command("explain", names[0], timeout_s=_TIMEOUT_S).stdout

        found["traffic"]["into_nat"] = _roam_and_move(lab, topology.CLIENT, _HIDDEN, owner="a", target="b")
        found["traffic"]["new_port"] = _change_port_without_charon(lab, "b")
        found["traffic"]["out_of_nat"] = _roam_and_move(lab, _HIDDEN, topology.CLIENT, owner="b", target="a")
        found["overslept"] = _sleep_through_rekey(lab, owner="a", target="b")
        found["rekeyed_children"] = sorted(lab.rekey_children(names))
        found["connections"] = lab.client_host.log.read_text().count("installing new virtual IP")
        return found


def _prepare(lab: Laboratory) -> None:
    topology.masquerade(_HIDDEN, has_port_each=True, hides_network=False)
    for charon in lab.gateways.values():
        for file, old, new in (
            (charon.directory / "strongswan.conf", "enc = 0", "enc = 1"),
            (charon.directory / "strongswan.conf", "threads =", f"{_TIMEOUTS}\n threads ="),
            (charon.swanctl_directory / "swanctl.conf", "pools = ", "reauth_time = 8h\n pools = "),
        ):
            file.write_text(file.read_text().replace(old, new))


def _restart(lab: Laboratory, gateways: str) -> None:
    """The restart store is lost, so the records must come from a replica, or from charon."""
    for name in gateways:
        lab.nodes[name].stop()
        delete_memory(store_file(admin_socket(lab.nodes[name].configuration)))
    for name in gateways:
        lab.nodes[name].start()


def _set_asleep(is_asleep: bool) -> None:
    for way in "io":
        rule = f"{'-I' if is_asleep else '-D'} FORWARD -{way} {topology.towards(_HIDDEN.name)} -j DROP"
        topology.in_namespace(topology.ROUTER, ["iptables-legacy", "-w", *rule.split()])


def _sleep_through_rekey(lab: Laboratory, *, owner: str, target: str) -> dict[str, list[str]]:
    """The clients confirm a move, and then sleep for longer than charon waits for the rekey's response."""
    before, address, log = lab.client_statuses(), topology.GATEWAY["a"].service(4), lab.gateways[target].log
    start, confirmed = len(log.read_text()), partial(lab.nodes[target].count_logged, "client-confirmed")
    expected = confirmed() + len(before)
    lab.nodes[owner].command("addresses", "move", address, "--to", target, timeout_s=_TIMEOUT_S)
    wait_until(lambda: confirmed() >= expected, timeout_s=_TIMEOUT_S, what="the confirmations")
    _set_asleep(True)
    wait_until(
        lambda: "retransmit 1 of" in log.read_text()[start:], timeout_s=_TIMEOUT_S, what="an unanswered rekey"
    )
    time.sleep(_GIVES_UP_S)
    _set_asleep(False)
    return {"traffic": _with_traffic(lab), "rekeyed": sorted(lab.wait_rekeyed(before, timeout_s=_TIMEOUT_S))}


def _await_clients(lab: Laboratory, owner: str, reason: str = "") -> dict[str, list[str]]:
    """Wait until all are protected, or unprotected for this reason, at the endpoints that charon has.

    Returns their virtual IPs.
    """
    addresses: dict[str, list[str]] = {}

    def have_settled() -> bool:
        remotes = {f"{sa['remote-host']}:{sa['remote-port']}" for _, sa in lab.gateways[owner].sas()}
        addresses.clear()
        for each in (lab.nodes[owner].status() or {}).get("clients", ()):
            is_current = each["acknowledged"] and each["remote"] in remotes and each["children"] <= 1
            if is_current and each["unprotected_because"].partition(":")[0] == reason:
                addresses[each["identity"]] = each["virtual_addresses"]
        return len(addresses) == len(lab.clients)

    wait_until(
        have_settled, timeout_s=_TIMEOUT_S, what=f"{reason or 'protected'} clients on {owner}", interval_s=0.5
    )
    return addresses


def _with_traffic(lab: Laboratory) -> list[str]:
    ping = f"ip netns exec {_HIDDEN.name} ping -nq -c1 -i0.2 -w10 {topology.server_address(4)} -I".split()
    pings = {
        name: subprocess.Popen([*ping, status.virtual_address], stdout=subprocess.DEVNULL)
        for name, status in lab.client_statuses().items()
    }
    return sorted(name for name, each in pings.items() if each.wait() == 0)


def _roam_and_move(
    lab: Laboratory, old: topology.ClientHost, new: topology.ClientHost, *, owner: str, target: str
) -> list[str]:
    # One client's CHILD_SA is older than its IKE_SA.
    lab.rekey_ike([lab.clients[0].name])
    # The first probes of the service address are lost, but not those of the gateway's other addresses.
    address = topology.GATEWAY["a"].service(4)
    loss = ["FORWARD", "-d", address, "-j", "DROP"]
    topology.in_namespace(topology.ROUTER, ["iptables-legacy", "-w", "-I", *loss])
    topology.change_address(old, new.address)
    time.sleep(1)
    topology.in_namespace(topology.ROUTER, ["iptables-legacy", "-w", "-D", *loss])
    wait_until(
        lambda: all(("nat-remote" in sa) == (new is _HIDDEN) for _, sa in lab.gateways[owner].sas()),
        timeout_s=_TIMEOUT_S,
        what="the clients to roam",
    )
    assert {sa["local-host"] for _, sa in lab.gateways[owner].sas()} == {address}
    _await_clients(lab, owner)
    before = lab.client_statuses()
    lab.nodes[owner].command("addresses", "move", address, "--to", target, timeout_s=_TIMEOUT_S)
    _await_clients(lab, target)
    answered = _with_traffic(lab)
    lab.wait_rekeyed(before, timeout_s=_TIMEOUT_S)
    _await_clients(lab, target)
    return answered


def _change_port_without_charon(lab: Laboratory, owner: str) -> list[str]:
    """The kernel sees the new port while no charon listens, and during the import that follows."""
    charon = lab.gateways[owner]
    ports = {sa["remote-port"] for _, sa in charon.sas()}
    pings = lab.ping_clients()
    charon.kill()
    with socket_in(
        topology.ROUTER, lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER)
    ) as nat:
        nat.send(_FLUSH_NAT)
    charon.start()
    charon.wait_ready()
    answered = _with_traffic(lab)
    _await_clients(lab, owner)
    pings.stop()
    assert ports.isdisjoint(sa["remote-port"] for _, sa in charon.sas())
    return answered
