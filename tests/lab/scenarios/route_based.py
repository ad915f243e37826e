"""Gateways with policies, a VTI and interface ids: own clients notice nothing, moved ones are carried."""

import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.gateway_kinds import (
    configure,
    connected,
    connection,
    identity,
    kernel_view,
    route_to,
    wait_connected,
    wait_copied,
)
from tests.lab.laboratory import PING_INTERVAL_MS, Laboratory
from tests.lab.strongswan import GATEWAY_ID
from tests.lab.traffic.programs import Pings
from tests.lab.waiting import wait_until

_MARK, _INTERFACE_ID = 42, 7
_CLIENTS = {
    "plain": "",
    "marked": f"mark_in = {_MARK}\nmark_out = {_MARK}",
    "numbered": f"if_id_in = {_INTERFACE_ID}\nif_id_out = {_INTERFACE_ID}",
}
_POOLS = {"plain": 99, "marked": 98, "numbered": 97}
_INTERFACES = {"marked": "vti42", "numbered": "ipsec7"}
_ADDRESS_OF_NUMBERED = "10.0.1.50"
"""A VTI takes all ESP between its ends, also what belongs to an XFRM interface: this client is elsewhere."""
_LACKS_INTERFACE = "b"
"""This gateway has no ipsec7, as if an operator had forgotten it."""
# Longer than gossipsa takes after a start to withdraw what nobody needs.
_SETTLE_S = 12.0
_MOVE_TIMEOUT_S = 30.0


def route_based(results: Path) -> dict[str, Any]:
    """Gossipsa comes, is killed and comes again beside clients; then their gateway's power is cut."""
    # A VTI requires install_routes = no: charon's own routes would lead past it, with or without gossipsa.
    with Laboratory(results, clients=0, bystanders=0, kind=ClientKind(installs_routes=False)) as lab:
        _configure(lab)
        lab.start_gateways()
        lab.client_host.wait_ready()
        before = wait_connected(lab, dict.fromkeys(_CLIENTS, 1))
        addresses = {name: before[name]["address"] for name in _CLIENTS}
        pings = Pings(
            topology.CLIENT.name,
            list(addresses.values()),
            interval_ms=PING_INTERVAL_MS,
            output=lab.scratch / "pings.json",
        )
        backwards = Pings(
            topology.SERVER,
            list(addresses.values()),
            interval_ms=PING_INTERVAL_MS,
            output=lab.scratch / "pings-backwards.json",
            backwards=True,
        )
        time.sleep(2.0)
        start_ns = time.time_ns()
        views = {"without gossipsa": kernel_view("a")}
        lab.start_gossipsa()
        wait_copied(lab, len(_CLIENTS))
        time.sleep(_SETTLE_S)
        views["with gossipsa"] = kernel_view("a")
        lab.nodes["a"].kill()
        time.sleep(1.0)
        views["killed"] = kernel_view("a")
        lab.nodes["a"].start()
        wait_until(lab.nodes["a"].sees_all_members, timeout_s=60, what="gossipsa of a to see the mesh")
        wait_copied(lab, len(_CLIENTS))
        time.sleep(_SETTLE_S)
        views["started again"] = kernel_view("a")

        cut_ns = lab.power_cut("a")
        left = topology.GATEWAY["a"].address
        moved = _wait_until_away(lab, left)
        time.sleep(3.0)
        after = connected(lab)
        takers = {gateway.address: gateway.name for gateway in topology.GATEWAYS}
        serving = {name: takers[after[name]["gateway"]] for name in _CLIENTS if name in after}
        ways = {name: route_to(serving[name], addresses[name]) for name in serving}
        time.sleep(2.0)
        end_ns = time.time_ns()
        logs = {"from": pings.stop(), "to": backwards.stop()}
        lab.add_daemon_events(lab.timeline, start_ns, end_ns)
        print(lab.timeline.table())
        return {
            "views": views,
            "lost_before": {
                f"{direction} {name}": of_all[address].lost_between(start_ns, cut_ns - 10**9)
                for direction, of_all in logs.items()
                for name, address in addresses.items()
            },
            "moved": moved,
            "serving": serving,
            "interfaces": ways,
            "silent_at_end": [
                f"{direction} {name}"
                for direction, of_all in logs.items()
                for name, address in addresses.items()
                if of_all[address].first_reply_from_ns(end_ns - 10**9) is None
            ],
            "missing_interface_told": [
                report.detail
                for report in lab.nodes[_LACKS_INTERFACE].reports()
                if report.event == "check-failed" and f"has the if_id {_INTERFACE_ID}," in report.detail
            ],
        }


route_based.has_interfaces = True


def _configure(lab: Laboratory) -> None:
    """Configure all gateways alike, but for the interface that one lacks."""
    home = topology.CLIENT
    _ip(home.name, f"address add {_ADDRESS_OF_NUMBERED}/24 dev {home.wan}")
    clients = {
        name: connection(
            name,
            f"local_addrs = {_ADDRESS_OF_NUMBERED if name == 'numbered' else home.address}\n"
            f"remote_addrs = {topology.GATEWAY['a'].address}\nvips = 0.0.0.0",
            identities=(identity(name), GATEWAY_ID),
            children={"net": f"remote_ts = {topology.INNER_NETWORK}\nstart_action = start"},
        )
        for name in _CLIENTS
    }
    configure(lab.client_host, list(clients.values()), clients=list(_CLIENTS))
    for number, gateway in enumerate(topology.GATEWAYS, start=1):
        connections = [
            connection(
                name,
                f"local_addrs = {gateway.address}\npools = {name}",
                identities=(GATEWAY_ID, identity(name)),
                children={"net": f"local_ts = {topology.INNER_NETWORK}\n{of_child}"},
            )
            for name, of_child in _CLIENTS.items()
        ]
        pools = "\n".join(f"{name} {{ addrs = 10.{net}.{number}.0/24 }}" for name, net in _POOLS.items())
        configure(lab.gateways[gateway.name], connections, clients=list(_CLIENTS), pools=pools)
        _add_interfaces(gateway)
        leg = topology.towards(gateway.name)
        for name in _INTERFACES:
            network = f"10.{_POOLS[name]}.{number}.0/24"
            _ip(
                topology.SERVER,
                f"route add {network} via {gateway.inner_address} dev {leg} src {topology.SERVER_ADDRESS}",
            )


def _add_interfaces(gateway: topology.Gateway) -> None:
    """What is routed into them is sealed."""
    ends = f"local {gateway.address} remote {topology.CLIENT.address}"
    _ip(gateway.name, f"tunnel add vti42 mode vti {ends} key {_MARK}")
    topology.in_namespace(gateway.name, ["sysctl", "-qw", "net.ipv4.conf.vti42.disable_policy=1"])
    _ip(gateway.name, "link set vti42 up")
    _ip(gateway.name, f"route add 10.{_POOLS['marked']}.0.0/16 dev vti42")
    if gateway.name != _LACKS_INTERFACE:
        _ip(gateway.name, f"link add ipsec7 type xfrm if_id {_INTERFACE_ID}")
        _ip(gateway.name, "link set ipsec7 up")
        _ip(gateway.name, f"route add 10.{_POOLS['numbered']}.0.0/16 dev ipsec7")


def _wait_until_away(lab: Laboratory, address: str) -> bool:
    def are_away() -> bool:
        seen = connected(lab)
        return all(name in seen and seen[name]["gateway"] != address for name in _CLIENTS)

    try:
        wait_until(are_away, timeout_s=_MOVE_TIMEOUT_S, what="clients to move", interval_s=0.5)
    except TimeoutError:
        return False
    return True


def _ip(namespace: str, command: str) -> None:
    topology.in_namespace(namespace, ["ip", *command.split()])
