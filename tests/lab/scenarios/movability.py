"""Clients that not every gateway can take: what status says of them is what happens when theirs dies."""

import json
import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import ESP_PROPOSAL, GATEWAY_ID, IKE_PROPOSAL, Charon
from tests.lab.traffic.programs import Pings, all_answered_at
from tests.lab.waiting import wait_until

_OWNER = "a"
_KEY = "only-for-this-lab"
_CLIENTS = ("plain", "child-b", "absent-b", "wide", "host", "renamed", "everywhere")
"""`plain`: nothing special. `child-b`: its child has another name on gateway b. `absent-b`: its connection is
missing there. `wide`: a child with 130 networks. `host`: in transport mode. `renamed`: its connection is
renamed everywhere while it is connected. `everywhere`: the gateway's side of its child is everything."""
_NETWORKS = ", ".join([topology.INNER_NETWORK, *(f"10.60.{number}.0/25" for number in range(129))])
_JUDGED_TIMEOUT_S = 60
_MOVE_S = 15.0
"""After the power cut: a move takes one second or two."""
_PING_INTERVAL_MS = 100


def movability(results: Path) -> dict[str, Any]:
    """One client of each kind at gateway a, whose power is cut."""
    with Laboratory(results, clients=0, bystanders=0) as lab:
        for gateway in topology.GATEWAYS:
            _configure(lab.gateways[gateway.name], _gateway_configuration(gateway, new_name=False))
        _configure(lab.client_host, _client_configuration(topology.GATEWAY[_OWNER].address))
        lab.start_gateways()
        lab.start_gossipsa()
        wait_until(lab.client_host.answers, timeout_s=30, what="the clients' charon to answer")
        lab.client_host.load_all()
        wait_until(
            lambda: lab.client_host.established_children() == len(_CLIENTS),
            timeout_s=60,
            what="all clients to connect",
        )
        _wait_for_movable(lab, {"plain", "child-b", "absent-b", "renamed", "everywhere"})
        at_first = _seen_by_owner(lab)
        for gateway in topology.GATEWAYS:
            charon = lab.gateways[gateway.name]
            _configure(charon, _gateway_configuration(gateway, new_name=True))
            charon.load_all()
        stop = lab.nodes[_OWNER].command("status", "--safe-to-stop", "--json", timeout_s=60).stdout
        _wait_for_movable(lab, {"plain", "child-b", "absent-b", "everywhere"})
        # News of clients that belong together are gathered for a moment.
        wait_until(
            lambda: len(_events(lab, _OWNER, "clients-immovable")) >= _REASONS,
            timeout_s=30,
            what="the events about clients that cannot be moved",
        )
        before = _seen_by_owner(lab)
        summary = lab.nodes[_OWNER].command("status", "--all", timeout_s=30).stdout
        metrics = lab.nodes[_OWNER].command("metrics", timeout_s=30).stdout
        addresses = {name: sa["local-vips"][0] for name, sa in lab.client_host.sas() if "local-vips" in sa}
        pings = Pings(
            topology.CLIENT.name,
            list(addresses.values()),
            interval_ms=_PING_INTERVAL_MS,
            output=lab.scratch / "pings.json",
        )
        cut_ns = lab.power_cut(_OWNER)
        time.sleep(_MOVE_S)
        end_ns = time.time_ns()
        logs = pings.stop()
        names = {gateway.address: gateway.name for gateway in topology.GATEWAYS}
        serving = {name: names[sa["remote-host"]] for name, sa in lab.client_host.sas()}
        return {
            "at_first": at_first,
            "before": before,
            "lost_right_after_the_reload": json.loads(stop)["lost"],
            "serving": serving,
            "silence_s": {
                name: logs[address].silence_s(cut_ns, end_ns) for name, address in addresses.items()
            },
            "answered": [name for name, each in addresses.items() if all_answered_at([logs[each]], end_ns)],
            "summary": summary,
            "metrics": metrics,
            "immovable_events": _events(lab, _OWNER, "clients-immovable"),
            "lines_after_death": {
                name: [
                    f"{report.event} {report.about}" for report in node.reports() if report.wall_ns >= cut_ns
                ]
                for name, node in lab.nodes.items()
                if name != _OWNER
            },
        }


_REASONS = 3
"""Of those that nobody can take: too long a message, transport mode, a connection that is gone."""


def _wait_for_movable(lab: Laboratory, wanted: set[str]) -> None:
    """Wait until gossipsa at the owner says this of exactly these clients."""

    def is_said() -> bool:
        seen = _seen_by_owner(lab)
        return (
            len(seen) == len(_CLIENTS) and {name for name, each in seen.items() if each["movable"]} == wanted
        )

    try:
        wait_until(is_said, timeout_s=_JUDGED_TIMEOUT_S, what=f"{sorted(wanted)} alone to be movable")
    except TimeoutError:
        print(_seen_by_owner(lab))
        raise


def _seen_by_owner(lab: Laboratory) -> dict[str, Any]:
    """What the gateway's gossipsa says of each client, by the client's own name."""
    status = lab.nodes[_OWNER].status()
    assert status is not None
    by_spis = {client["ike_spis"]: client for client in status["clients"]}
    found = {}
    for name, sa in lab.client_host.sas():
        client = by_spis.get(f"{sa['initiator-spi']}_i {sa['responder-spi']}_r")
        if client is not None:
            found[name] = {key: client[key] for key in ("movable", "refusals", "connection", "replicas")}
    return found


def _events(lab: Laboratory, name: str, event: str) -> list[str]:
    return [report.detail for report in lab.nodes[name].reports() if report.event == event]


def _configure(charon: Charon, text: str) -> None:
    (charon.directory / "swanctl" / "swanctl.conf").write_text(text)


def _gateway_configuration(gateway: topology.Gateway, *, new_name: bool) -> str:
    connections = []
    for client in _CLIENTS:
        name = "sales-2026" if new_name and client == "renamed" else client
        if client == "absent-b" and gateway.name == "b":
            continue
        child = "lan" if client == "child-b" and gateway.name == "b" else "net"
        networks = {"wide": _NETWORKS, "host": "dynamic[icmp]", "everywhere": "0.0.0.0/0"}
        more = "mode = transport\n remote_ts = dynamic[icmp]" if client == "host" else ""
        connections.append(
            f"""
    {name} {{
        local_addrs = {gateway.address}
        {"" if client == "host" else "pools = leases"}
        proposals = {IKE_PROPOSAL}
        local {{
            auth = psk
            id = {GATEWAY_ID}
        }}
        remote {{
            auth = psk
            id = {client}@example.org
        }}
        children {{
            {child} {{
                local_ts = {networks.get(client, topology.INNER_NETWORK)}
                esp_proposals = {ESP_PROPOSAL}
                {more}
            }}
        }}
    }}"""
        )
    pool = f"pools {{\n    leases {{\n        addrs = {gateway.pool}\n    }}\n}}"
    return f"connections {{{''.join(connections)}\n}}\n{pool}\n{_secrets()}"


def _client_configuration(gateway_address: str) -> str:
    connections = []
    for client in _CLIENTS:
        networks = {"wide": _NETWORKS, "host": "dynamic[icmp]", "everywhere": "0.0.0.0/0"}
        more = "mode = transport\n local_ts = dynamic[icmp]" if client == "host" else ""
        connections.append(
            f"""
    {client} {{
        remote_addrs = {gateway_address}
        {"" if client == "host" else "vips = 0.0.0.0"}
        proposals = {IKE_PROPOSAL}
        local {{
            auth = psk
            id = {client}@example.org
        }}
        remote {{
            auth = psk
            id = {GATEWAY_ID}
        }}
        children {{
            net {{
                remote_ts = {networks.get(client, topology.INNER_NETWORK)}
                esp_proposals = {ESP_PROPOSAL}
                start_action = start
                {more}
            }}
        }}
    }}"""
        )
    return f"connections {{{''.join(connections)}\n}}\n{_secrets()}"


def _secrets() -> str:
    entries = "".join(
        f"\n    ike-{client} {{\n        id = {client}@example.org\n        secret = {_KEY}\n    }}"
        for client in _CLIENTS
    )
    return f"secrets {{{entries}\n}}\n"
