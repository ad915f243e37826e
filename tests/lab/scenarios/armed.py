"""Failovers to armed standbys, with charon's default `install_routes = yes`."""

import math
import os
import re
import signal
import time
from pathlib import Path
from typing import Any
from unittest.mock import patch

from gossipsa.backends.kernel.xfrm.hot_standby.buffers import XfrmBuffers
from gossipsa.backends.reconciler.loop import Loop
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import IKE_PROPOSAL
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 2
_TIMEOUT_S = 60.0
_NEVER_MS = 3_600_000
_GCM = "esp_proposals = aes128gcm16"
_SITE = "172.20.5.0/24"
_VARIANTS = {
    "cbc": ("encap = yes", "esp_proposals = aes128-sha256", "priority = 77; copy_ecn = no; copy_dscp = in"),
    "esn": ("", f"{_GCM}-esn", "replay_window = 96; set_mark_in = 5/7; set_mark_out = 9; copy_df = no"),
    "interface": ("", _GCM, "if_id_in = 7; if_id_out = 7; copy_dscp = yes"),
    "site": ("", _GCM, f"remote_ts = {_SITE}"),
    "transport": ("", f"{_GCM}; mode = transport", "local_ts = dynamic[udp/1701]"),
}
"""The settings of the connection, those of the child at both ends, and those at the gateway."""
_UNEQUAL = re.compile(
    r"reqid \d+|lastused [\d :-]+|anti-replay.*?(?=if_id|sel |$)|replay-window \d+|ptype main"
)


def armed(results: Path) -> dict[str, Any]:
    """Cut the power of a gateway with clients of many shapes. Kill its successor before any import."""
    with Laboratory(
        results, clients=_CLIENTS, bystanders=1, kind=ClientKind(service="lan", inside=(4, 6))
    ) as lab:
        count = _CLIENTS + len(_VARIANTS)
        _add_variants(lab)
        lab.start_gateways()
        # The daemons are forks of this process.
        with (
            patch.multiple(Loop, quiet_s=math.inf, import_wait_s=math.inf),
            patch.object(XfrmBuffers, "worthwhile_from", 0),
        ):
            lab.start_gossipsa(rekey_delay_ms=_NEVER_MS)
        lab.connect_bystanders()
        own = {name: _shapes(name) for name in "bc"}
        unarmed = [_contents(lab, name) for name in "bc"]
        watched = WatchedClients(lab)
        with lab.bystander_host.vici() as vici:
            for name in _VARIANTS:
                vici.request("initiate", {"child": name, "timeout": "20000"})
        _wait_armed(lab, count)
        found = {
            "unarmed": unarmed,
            "armed": [_contents(lab, name) for name in "bc"],
            "of_charon": _shapes("a"),
        }

        fault_ns = lab.power_cut("a")
        _wait(lambda: sum(lab.nodes[name].count_logged("client-activated") for name in "bc") >= count, "all")
        (holder,) = set(lab.address_holders("a")) - {"a"}
        node, charon = lab.nodes[holder], lab.gateways[holder]
        _wait(lambda: node.clients_with_copies(1) > count, "new copies")
        node.kill()
        found["of_gossipsa"] = [each for each in _shapes(holder) if each not in own[holder]]
        found["imported_early"] = len(charon.sas()) - 1
        found["served_by_kernel"] = lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S)
        node.start()
        return found | _ending(lab, watched, fault_ns, count + len(lab.bystanders))


armed.has_interfaces = True


def armed_killed_after_sending(results: Path) -> dict[str, Any]:
    """The new holder's gossipsa is killed before its core learns of the sending, and restarts."""
    with Laboratory(results, clients=_CLIENTS, kind=ClientKind(service="lan", outside=6)) as lab:
        release, once = Loop.release, lab.scratch / "killed"

        def die_once(*arguments: Any) -> None:
            if not once.exists():
                once.touch()
                os.kill(os.getpid(), signal.SIGKILL)
            release(*arguments)

        lab.start_gateways()
        with patch.object(Loop, "release", die_once):
            lab.start_gossipsa(rekey_delay_ms=_NEVER_MS)
        watched = WatchedClients(lab)
        _wait_armed(lab, _CLIENTS)
        fault_ns = lab.power_cut("a")
        _wait(once.exists, "the sending")
        found = {"served_by_kernel": lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S)}
        (node,) = (lab.nodes[name] for name in "bc" if not lab.nodes[name].running())
        node.start()
        return found | _ending(lab, watched, fault_ns, _CLIENTS + len(lab.bystanders))


def _ending(lab: Laboratory, watched: WatchedClients, fault_ns: int, count: int) -> dict[str, Any]:
    _wait(lambda: sum(lab.gateways[name].established_children() for name in "bc") >= count, "the imports")
    found = {
        "rekeyed": lab.rekey_children(watched.names, timeout_s=_TIMEOUT_S),
        "served": lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S),
    }
    end_ns = time.time_ns()
    watched.stop()
    return found | watched.findings(fault_ns, end_ns)


def _wait(condition: Any, what: str) -> None:
    wait_until(condition, timeout_s=_TIMEOUT_S, what=what, interval_s=0.2)


def _wait_armed(lab: Laboratory, count: int) -> None:
    _wait(
        lambda: all(lab.nodes[name].status()["armed"].get("a", 0) >= count for name in "bc"), "armed standbys"
    )


def _add_variants(lab: Laboratory) -> None:
    served, asked, inner = "", "", topology.INNER_NETWORK
    address = topology.GATEWAY["a"].service(4)
    for name, (ike, child, own) in _VARIANTS.items():
        lease, request = "pools = leases", "vips = 0.0.0.0"
        here, there = f"local_ts = {inner}", f"remote_ts = {inner}"
        if name == "transport":
            lease = request = here = there = ""
        elif name == "site":
            lease, request, there = "", "", f"{there}; local_ts = {_SITE}"
        served += _connection(name, ("gateway", name), f"{ike}; {lease}", f"{child}; {own}; {here}")
        asked += _connection(
            name,
            (name, "gateway"),
            f"{ike}; {request}; remote_addrs = {address}",
            f"{child}; {there}",
        )
    lab.bystander_host.add(asked, identities="gateway.variants", secret="lab-key-of-variants")
    for name, charon in lab.gateways.items():
        charon.add(served, identities="gateway.variants", secret="lab-key-of-variants")
        topology.in_namespace(name, ["ip", "link", "add", "ipsec7", "up", "type", "xfrm", "if_id", "7"])


def _connection(name: str, identities: tuple[str, str], ike: str, child: str) -> str:
    local, remote = (f"{{ auth = psk; id = {each}.variants; }}" for each in identities)
    children = f"children {{ {name} {{ {child}; }} }}"
    text = f"{ike}; proposals = {IKE_PROPOSAL}; local {local}; remote {remote}; {children}"
    return f"; {name} {{ {text} }}".replace("; ", "\n")


def _contents(lab: Laboratory, name: str) -> list[Any]:
    routes = topology.in_namespace(name, ["ip", "-4", "route", "list", "table", "all"])
    return [_shapes(name), routes, len(lab.gateways[name].sas())]


def _shapes(name: str) -> list[str]:
    """List a gateway's SAs, with their keys, and its IPsec policies. Counters and reqids are left out."""
    listed = topology.in_namespace(
        name, ["sh", "-c", "ip -o xfrm state; ip -o xfrm policy | grep tmpl; true"]
    )
    shapes = []
    for line in listed.splitlines():
        text = " ".join(line.replace("\\", " ").split())
        if "tmpl" not in text:
            text = re.sub(r" dir (in|out)", "", text)
            if f"dst {topology.GATEWAY['a'].service(4)} proto esp" in text:
                # The window has two notations. strongSwan 5 sets `nopmtudisc` where it has no effect.
                window = re.findall(r"replay[-_]window (\d+)", text)[-1]
                text = f"window {window} {text.replace('nopmtudisc', '')}"
        elif "dir out" not in text:
            # By this SPI, a later instance recognises gossipsa's policies.
            text = re.sub(r"spi \w+", "", text)
        shapes.append(" ".join(_UNEQUAL.sub("", text).split()))
    return sorted(shapes)
