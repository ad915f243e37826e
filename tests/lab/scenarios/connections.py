"""Peers that connect anew around the death of their gateway, and one that has several IKE_SAs."""

import contextlib
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import ESP_PROPOSAL, GATEWAY_ID, IKE_PROPOSAL, Charon
from tests.lab.traffic.programs import Pings, all_answered_at
from tests.lab.vici_client import ViciError
from tests.lab.waiting import wait_until

_KEY = "only-for-this-lab"
_SITES = {"before": "10.50.1", "during": "10.50.2", "after": "10.50.3"}
"""When each connects to gateway b, and what is behind it."""
_TWINS = {"twin1": "192.168.7.10/32", "twin2": "192.168.7.128/25"}
"""Connections of one peer, and what each reaches."""
_OLD, _NEW = "a", "b"
_RETRY_MS = 4_000
"""A record is tried again so often: what that does to a living connection shows several times."""
_WATCHED_S = 13.0
_MOVE_TIMEOUT_S = 30
_PING_INTERVAL_MS = 50
_LAST_PRIORITY = 10_000_000
"""Whatever charon makes goes before."""


def reconnections(results: Path) -> dict[str, Any]:
    """Three sites leave gateway a without a word, and connect to b: before a dies, after it, later.

    Meanwhile one peer has two IKE_SAs with gateway a, and one virtual address.
    """
    with Laboratory(results, clients=0, bystanders=0) as lab:
        _start(lab, _site_connections() + _twin_connections())
        for network in _SITES.values():
            topology.in_namespace("client", ["ip", "address", "add", f"{network}.1/32", "dev", "lo"])
            _close(network)
            _lead(network, _OLD)
        _connect(lab, [*(f"{name}-{_OLD}" for name in _SITES), *_TWINS])
        _wait_for_copies(lab, _OLD, len(_SITES) + len(_TWINS))
        (twin,) = {sa["local-vips"][0] for name, sa in lab.client_host.sas() if name in _TWINS}
        pings = Pings(
            topology.CLIENT.name,
            [*(f"{network}.1" for network in _SITES.values()), twin],
            interval_ms=_PING_INTERVAL_MS,
            output=lab.scratch / "pings.json",
        )
        connected_ns = {}
        _leave(lab, ["before"])
        connected_ns["before"] = _connect_anew(lab, "before")
        time.sleep(1)
        _leave(lab, ["during", "after"])
        cut_ns = lab.power_cut(_OLD)
        time.sleep(0.5)
        connected_ns["during"] = _connect_anew(lab, "during")
        wait_until(
            lambda: _OLD not in _serving(lab, _TWINS).values(),
            timeout_s=_MOVE_TIMEOUT_S,
            what="both IKE_SAs to move",
        )
        moved_ns = time.time_ns()
        time.sleep(max(0, 8 - (time.time_ns() - cut_ns) / 1e9))
        connected_ns["after"] = _connect_anew(lab, "after")
        time.sleep(_WATCHED_S)
        end_ns = time.time_ns()
        logs = pings.stop()
        return {
            "serving": _serving(lab, [f"{name}-{gateway}" for name in _SITES for gateway in (_OLD, _NEW)]),
            "silence_s": {
                name: logs[f"{network}.1"].silence_s(connected_ns[name], end_ns)
                for name, network in _SITES.items()
            },
            "twins": {
                "serving": _serving(lab, _TWINS),
                "silence_s": logs[twin].silence_s(cut_ns, end_ns),
                "silence_later_s": logs[twin].silence_s(moved_ns + 2 * 10**9, end_ns),
            },
            "events": _events(lab, cut_ns),
            "answered_at_end": all_answered_at(logs.values(), end_ns),
        }


def _start(lab: Laboratory, client_connections: str) -> None:
    for gateway in topology.GATEWAYS:
        _configure(lab.gateways[gateway.name], _gateway_configuration(gateway))
    _configure(lab.client_host, f"connections {{{client_connections}\n}}\n{_secrets()}")
    lab.start_gateways()
    lab.start_gossipsa(hold_retry_ms=_RETRY_MS)
    lab.client_host.wait_ready()


def _connect(lab: Laboratory, names: list[str]) -> None:
    with lab.client_host.vici() as vici:
        for name in names:
            vici.request("initiate", {"child": name, "ike": name, "timeout": "10000"})


def _connect_anew(lab: Laboratory, name: str) -> int:
    """Connect a site to the new gateway; return when that was done, wall clock."""
    _connect(lab, [f"{name}-{_NEW}"])
    _lead(_SITES[name], _NEW)
    return time.time_ns()


def _leave(lab: Laboratory, names: list[str]) -> None:
    """Sites forget their IKE_SAs with the old gateway, which does not hear of it."""
    way = [f"{topology.GATEWAY[_OLD].address}/32"]
    topology.in_namespace("client", ["ip", "route", "add", "blackhole", *way])
    with lab.client_host.vici() as vici:
        for name in names:
            # It says that nobody answered, and has forgotten the IKE_SA.
            with contextlib.suppress(ViciError):
                vici.request("terminate", {"ike": f"{name}-{_OLD}", "force": "yes", "timeout": "200"})
    wait_until(
        lambda: not {f"{name}-{_OLD}" for name in names} & {name for name, _ in lab.client_host.sas()},
        timeout_s=10,
        what=f"{', '.join(names)} to forget their old IKE_SAs",
    )
    topology.in_namespace("client", ["ip", "route", "delete", "blackhole", *way])


def _close(network: str) -> None:
    """A site sends nothing while it has no connection.

    The selector is not that of a connection: charon would take this policy away with its own.
    """
    ends = ["src", f"{network}.0/24", "dst", "0.0.0.0/0", "dir", "out"]
    policy = ["ip", "xfrm", "policy", "add", *ends, "priority", str(_LAST_PRIORITY), "action", "block"]
    topology.in_namespace("client", policy)


def _lead(network: str, gateway: str) -> None:
    """Have the server reach a site by a gateway, as the inner network's routers do."""
    via = ["via", topology.GATEWAY[gateway].inner_address, "dev", topology.towards(gateway)]
    route = ["ip", "route", "replace", f"{network}.0/24", *via, "src", topology.SERVER_ADDRESS]
    topology.in_namespace(topology.SERVER, route)


def _wait_for_copies(lab: Laboratory, gateway: str, clients: int) -> None:
    wait_until(
        lambda: lab.nodes[gateway].clients_with_copies(2) >= clients,
        timeout_s=60,
        what=f"{clients} clients with two copies",
        interval_s=0.5,
    )


def _serving(lab: Laboratory, names: Iterable[str]) -> dict[str, str]:
    """Which gateway has each of these IKE_SAs, as the peers see it."""
    return {
        name: topology.GATEWAY_AT[sa["remote-host"]].name
        for name, sa in lab.client_host.sas()
        if sa["state"] == "ESTABLISHED" and name in names
    }


def _events(lab: Laboratory, since_ns: int) -> list[str]:
    return [
        f"{name} {report.event} {report.about}"
        for name, node in lab.nodes.items()
        for report in node.reports()
        if report.wall_ns >= since_ns and report.event.startswith(("client-", "owner-"))
    ]


def _configure(charon: Charon, text: str) -> None:
    (charon.directory / "swanctl" / "swanctl.conf").write_text(text)


def _secrets() -> str:
    return f"secrets {{\n    ike {{\n        secret = {_KEY}\n    }}\n}}"


def _connection(name: str, *, ends: str, local: str, remote: str, child: str) -> str:
    return f"""
    {name} {{
        {ends}
        proposals = {IKE_PROPOSAL}
        local {{
            auth = psk
            id = {local}
        }}
        remote {{
            auth = psk
            id = {remote}
        }}
        children {{
            {child}
                esp_proposals = {ESP_PROPOSAL}
            }}
        }}
    }}"""


def _gateway_configuration(gateway: topology.Gateway) -> str:
    behind = f"net {{\n local_ts = {topology.INNER_NETWORK}\n"
    connections = [
        _connection(
            "sites",
            ends=f"local_addrs = {gateway.address}",
            local=GATEWAY_ID,
            remote="*@sites.example.org",
            child=f"{behind} remote_ts = 10.50.0.0/16",
        ),
        _connection(
            "roadwarriors",
            ends=f"local_addrs = {gateway.address}\n pools = leases",
            local=GATEWAY_ID,
            remote="*@people.example.org",
            child=behind,
        ),
    ]
    pools = f"pools {{\n leases {{ addrs = {gateway.pool} }}\n}}"
    return f"connections {{{''.join(connections)}\n}}\n{pools}\n{_secrets()}"


def _site_connections() -> str:
    return "".join(
        _connection(
            f"{name}-{gateway}",
            ends=f"remote_addrs = {topology.GATEWAY[gateway].address}",
            local=f"{name}@sites.example.org",
            remote=GATEWAY_ID,
            child=f"{name}-{gateway} {{\n local_ts = {network}.0/24\n remote_ts = {topology.INNER_NETWORK}",
        )
        for name, network in _SITES.items()
        for gateway in (_OLD, _NEW)
    )


def _twin_connections() -> str:
    return "".join(
        _connection(
            name,
            ends=f"remote_addrs = {topology.GATEWAY[_OLD].address}\n vips = 0.0.0.0",
            local="twin@people.example.org",
            remote=GATEWAY_ID,
            child=f"{name} {{\n remote_ts = {network}",
        )
        for name, network in _TWINS.items()
    )
