"""Clients have addresses of the inner LAN, with `farp`, and a firewall that only an updown script opens."""

import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.inner_routes import InnerRoutes
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

_TIMEOUT_S = 40.0
_NEVER_MS = 3_600_000
_REPLICATED_S = 1.5
_LAN = "inner"
_SCRIPT = """#!/bin/sh
case $PLUTO_VERB in up*) action=-I;; *) action=-D;; esac
case $PLUTO_VERB in *-v6) ;; *)
    iptables-legacy -w $action FORWARD -d "$PLUTO_PEER_CLIENT" \\
        -m policy --dir out --pol ipsec --reqid "$PLUTO_REQID" -j ACCEPT || exit
esac
echo $(env | grep ^PLUTO_ | sort) >> "$1"
"""
_CROWD = 100
_SLOW_SCRIPT = """#!/bin/sh
echo "${PLUTO_PEER_CLIENT%/*}" >> "$1"
case $PLUTO_PEER_CLIENT in 192.168.7.130/32) sleep 1000;; *) sleep 0.1;; esac
"""


def arrivals(results: Path) -> dict[str, Any]:
    """A drain, a power cut at the new owner, a restart of the last charon, and a disconnect."""
    with Laboratory(results, clients=2, bystanders=0, kind=ClientKind(inside=(4, 6))) as lab:
        _make_one_lan(lab, is_filtered=True)
        logs = _configure(lab, _SCRIPT, pools=("192.168.7.128/28", "192.168.7.144/28", "192.168.7.160/28"))

        def calls(name: str) -> list[dict[str, str]]:
            lines = logs[name].read_text().splitlines()
            return [dict(word.split("=", 1) for word in line.split()) for line in lines]

        def wait_for_calls(count: int) -> None:
            wait_until(
                lambda: sum(len(calls(name)) for name in logs) >= count,
                timeout_s=_TIMEOUT_S,
                what=f"{count} calls",
            )

        lab.start_gateways()
        # charon runs `down` once more for a client that leaves during a rekey, so the test times the rekey.
        lab.start_gossipsa(rekey_delay_ms=_NEVER_MS)
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        addresses = [each for status in lab.client_statuses().values() for each in status.virtual_addresses]
        ipv4 = [each for each in addresses if ":" not in each]
        findings: dict[str, Any] = {"addresses": addresses, "before": _reach(ipv4)}

        lab.nodes["a"].command("drain", timeout_s=_TIMEOUT_S)
        assert lab.wait_until_moved(lab.client_statuses(), away_from="a", timeout_s=_TIMEOUT_S)
        wait_for_calls(12)
        findings["owners_after_drain"] = owners = _owners(lab)
        findings["announced"] = _neighbours(ipv4)
        findings["after_drain"] = _reach(addresses)
        topology.change_server([f"neighbour flush dev {_LAN}"])
        findings["after_flush"] = _reach(addresses)
        time.sleep(0.5)
        findings["resolved"] = _neighbours(addresses)

        assert len(lab.rekey_children(list(lab.client_statuses()), timeout_s=_TIMEOUT_S)) == len(ipv4)
        time.sleep(_REPLICATED_S)
        lab.wait_replicated(copies=1)
        dead = owners[ipv4[0]]
        moving = [name for name, owner in lab.gateways_serving().items() if owner == dead]
        lab.power_cut(dead)
        assert lab.wait_until_moved(moving, away_from=dead, timeout_s=_TIMEOUT_S)
        wait_for_calls(12 + 2 * len(moving))
        findings["owners_after_cut"] = _owners(lab)
        findings["after_cut"] = _reach(addresses)
        findings["resolved_after_cut"] = _neighbours(addresses)

        (last,) = set(findings["owners_after_cut"].values())
        lab.gateways[last].kill()
        lab.gateways[last].start()
        lab.gateways[last].wait_ready()
        wait_for_calls(20 + 2 * len(moving))
        topology.change_server([f"neighbour flush dev {_LAN}"])
        findings["after_restart"] = _reach(addresses)

        with lab.client_host.vici() as vici:
            for client in lab.clients:
                vici.request("terminate", {"ike": client.name, "timeout": "10000"})
        wait_for_calls(24 + 2 * len(moving))
        topology.change_server([f"neighbour flush dev {_LAN}"])
        # The farp of a still has the IPv4 addresses.
        findings["after_disconnect"] = {each: _ping(each) for each in addresses}
        findings["resolved_after_disconnect"] = _neighbours(addresses)
        return findings | {
            "last": last,
            "calls": {name: calls(name) for name in logs},
            "rules_left": {
                name: topology.in_namespace(name, ["iptables-legacy", "-w", "-S", "FORWARD"]).count("reqid")
                for name in ("a", last)
            },
            "failures": sum(
                node.count_logged(event)
                for node in lab.nodes.values()
                for event in ("updown-failed", "neighbour-proxy-failed")
            ),
        }


def arrivals_crowd(results: Path) -> dict[str, Any]:
    """A hundred clients fail over at once. Their updown script is slow, and hangs for one of them."""
    with Laboratory(results, clients=_CROWD, bystanders=0, kind=ClientKind(inside=(4, 6))) as lab:
        _make_one_lan(lab, is_filtered=False)
        logs = _configure(
            lab, _SLOW_SCRIPT, pools=("192.168.7.128/25", "192.168.7.96/28", "192.168.7.112/28")
        )
        # The first owner's charon would run the script 200 times, while clients wait for their handshake.
        settings = lab.gateways["a"].directory / "strongswan.conf"
        settings.write_text(settings.read_text().replace(" updown", ""))
        lab.start_gateways()
        lab.start_gossipsa()
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        addresses = [each for status in lab.client_statuses().values() for each in status.virtual_addresses]
        # Unless the new owners announce them, the server sends to the dead gateway for minutes.
        hardware = _hardware_of(topology.GATEWAY["a"])
        topology.change_server(
            [f"neighbour replace {each} lladdr {hardware} nud stale dev {_LAN}" for each in addresses]
        )
        standbys = [lab.nodes[name] for name in "bc"]

        def count(*events: str) -> int:
            return sum(node.count_logged(event) for node in standbys for event in events)

        cut_ns = lab.power_cut("a")
        wait_until(lambda: count("client-activated") >= _CROWD, timeout_s=_TIMEOUT_S, what="the takeover")
        time.sleep(4)
        findings = {"announced": _neighbours(addresses), "owners": _owners(lab)}
        wait_until(
            lambda: count("updown-run", "updown-failed") >= len(addresses),
            timeout_s=120,
            what="the scripts",
            interval_s=1,
        )
        topology.change_server([f"neighbour flush dev {_LAN}"])
        unreached = [address for address, is_reached in _reach(addresses).items() if not is_reached]
        reports = [each for node in standbys for each in node.reports() if each.wall_ns >= cut_ns]
        reports.sort(key=lambda each: each.wall_ns)
        last_s = {each.event: round((each.wall_ns - cut_ns) / 1e9, 2) for each in reports}
        return findings | {
            "figures": f"last client at {last_s['client-activated']} s, script at {last_s['updown-run']} s",
            "last_s": last_s,
            "unreached": unreached,
            "scripts": sorted((line, name) for name in "bc" for line in logs[name].read_text().splitlines()),
            "failures": [
                each.detail for each in reports if each.event in ("updown-failed", "neighbour-proxy-failed")
            ],
        }


def _make_one_lan(lab: Laboratory, *, is_filtered: bool) -> None:
    """Bridge the server's legs. The server has no routes to the clients: they look like its neighbours."""
    lab.inner_routes.close()
    lab.inner_routes = InnerRoutes(())
    commands = [f"link add {_LAN} type bridge mcast_snooping 0", f"link set {_LAN} up"]
    for gateway in topology.GATEWAYS:
        leg = topology.towards(gateway.name)
        commands += [
            f"route flush dev {leg}",
            f"address flush dev {leg} scope global",
            f"link set {leg} master {_LAN}",
        ]
        topology.in_namespace(topology.SERVER, ["ip", "-6", "route", "flush", "dev", leg])
        if is_filtered:
            firewall = "iptables-legacy -w -A FORWARD -d 192.168.7.128/25 -j DROP"
            topology.in_namespace(gateway.name, firewall.split())
    commands += [
        f"route replace {topology.INNER_NETWORK} dev {_LAN} src {topology.SERVER_ADDRESS}",
        f"address add {topology.SERVER_ADDRESS_6}/64 dev {_LAN} nodad",
    ]
    topology.change_server(commands)


def _configure(lab: Laboratory, text: str, *, pools: Sequence[str]) -> dict[str, Path]:
    """Give each charon pools within the LAN, both plugins and the script. Return the scripts' logs."""
    script = lab.scratch / "updown"
    script.write_text(text)
    logs = {}
    for number, gateway in enumerate(topology.GATEWAYS):
        charon = lab.gateways[gateway.name]
        logs[gateway.name] = log = lab.scratch / f"updown-{gateway.name}.log"
        log.touch()
        settings, swanctl = charon.directory / "strongswan.conf", charon.swanctl_directory / "swanctl.conf"
        settings.write_text(settings.read_text().replace("socket-default", "socket-default farp updown", 1))
        swanctl.write_text(
            swanctl.read_text()
            .replace(gateway.pool, pools[number])
            .replace(gateway.pool_6, f"fd07::{number + 1}:0/112")
            .replace("local_ts =", f"updown = sh {script} {log}\n local_ts =")
        )
    return logs


def _owners(lab: Laboratory) -> dict[str, str]:
    serving = lab.gateways_serving()
    return {
        each: serving[name]
        for name, status in lab.client_statuses().items()
        for each in status.virtual_addresses
    }


def _ping(address: str, *, within_s: int = 2) -> bool:
    words = [
        "ip",
        "netns",
        "exec",
        topology.SERVER,
        "ping",
        "-n",
        "-i",
        "0.3",
        "-c",
        "1",
        "-w",
        str(within_s),
    ]
    return subprocess.run([*words, address], capture_output=True, check=False).returncode == 0


def _reach(addresses: list[str]) -> dict[str, bool]:
    return {each: _ping(each, within_s=4) for each in addresses}


def _hardware_of(gateway: topology.Gateway) -> str:
    return topology.in_namespace(gateway.name, ["cat", f"/sys/class/net/{gateway.lan}/address"]).strip()


def _neighbours(addresses: list[str]) -> dict[str, str | None]:
    """The gateway whose hardware address the server has for each address."""
    gateways = {_hardware_of(each): each.name for each in topology.GATEWAYS}
    rows = [line.split() for line in topology.in_namespace(topology.SERVER, ["ip", "neighbour"]).splitlines()]
    cached = {row[0]: row[row.index("lladdr") + 1] for row in rows if "lladdr" in row}
    return {each: gateways.get(cached.get(each, "")) for each in addresses}
