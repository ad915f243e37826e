"""Gateways that lead packets to clients in different ways, and what of them gossipsa could disturb.

The configurations are written over those of the Laboratory, whose own clients all find their way by policies.
"""

import re
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any

from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import ESP_PROPOSAL, GATEWAY_ID, IKE_PROPOSAL, Charon
from tests.lab.waiting import wait_until

_KEY = "only-for-the-lab"


def connection(name: str, settings: str, *, identities: tuple[str, str], children: Mapping[str, str]) -> str:
    """A connection of swanctl.conf.

    Args:
        settings: of the connection itself.
        identities: local and remote.
        children: settings of each child, by its name.
    """
    local, remote = identities
    kids = "".join(
        f"""
            {child} {{
                esp_proposals = {ESP_PROPOSAL}
                {of_child}
            }}"""
        for child, of_child in children.items()
    )
    return f"""
    {name} {{
        proposals = {IKE_PROPOSAL}
        {settings}
        local {{
            auth = psk
            id = {local}
        }}
        remote {{
            auth = psk
            id = {remote}
        }}
        children {{{kids}
        }}
    }}"""


def identity(name: str) -> str:
    return f"{name}@example.org"


def configure(charon: Charon, connections: Sequence[str], *, clients: Sequence[str], pools: str = "") -> None:
    """Give a charon these connections in place of what it had."""
    secrets = "".join(
        f"ike-{name} {{\n id = {identity(name)}\n secret = {_KEY}\n }}\n" for name in (*clients,)
    )
    text = (
        f"connections {{{''.join(connections)}\n}}\npools {{\n{pools}\n}}\nsecrets {{\n{secrets}"
        f"ike-gateway {{\n id = {GATEWAY_ID}\n secret = {_KEY}\n }}\n}}\n"
    )
    (charon.swanctl_directory / "swanctl.conf").write_text(text)


def connected(lab: Laboratory) -> dict[str, dict[str, Any]]:
    """Each client as its own charon sees it, by its connection's name."""
    found = {}
    for name, fields in lab.client_host.sas():
        children = [child for child in fields.get("child-sas", {}).values() if child["state"] == "INSTALLED"]
        if fields["state"] == "ESTABLISHED" and children:
            found[name] = {
                "gateway": fields["remote-host"],
                "address": (fields.get("local-vips") or [""])[0],
                "children": len(children),
            }
    return found


def wait_connected(lab: Laboratory, children: Mapping[str, int]) -> dict[str, dict[str, Any]]:
    """Wait until each client has so many CHILD_SAs."""
    wait_until(
        lambda: {name: seen["children"] for name, seen in connected(lab).items()} == dict(children),
        timeout_s=60,
        what=f"clients {', '.join(children)} to connect",
        interval_s=0.5,
    )
    return connected(lab)


def wait_copied(lab: Laboratory, count: int) -> None:
    """Wait until so many clients of gateway a have a copy elsewhere."""
    wait_until(
        lambda: lab.nodes["a"].clients_with_copies(1) >= count,
        timeout_s=60,
        what=f"copies of {count} clients",
        interval_s=0.5,
    )


def kernel_view(gateway: str) -> dict[str, Any]:
    """Routes, policies and SAs of a gateway's kernel, as far as rekeys by the IKE daemon do not change them.

    Returns:
        sas: hard limits of each, and whether it counts its packets as nobody ever changed the numbers.
        spis: what rekeys do change.
    """
    run = topology.in_namespace
    sas, spis = [], []
    for block in re.split(r"^(?=src )", run(gateway, ["ip", "-s", "xfrm", "state"]), flags=re.MULTILINE)[1:]:
        (packets,) = re.findall(r"lifetime current:\s+\d+\(bytes\), (\d+)\(packets\)", block)
        (sent,) = re.findall(r"\boseq (0x[0-9a-f]+)", block)
        counts = "as ever" if int(sent, 16) in (0, int(packets)) else f"{packets} packets, number {sent}"
        sas.append([*re.findall(r"hard (\S+)", block), counts])
        spis += re.findall(r"spi (0x[0-9a-f]+)", block)[:1]
    policies = re.sub(r" spi 0x[0-9a-f]+", "", run(gateway, ["ip", "xfrm", "policy"])).replace("\n\t", " ")
    routes = run(gateway, ["ip", "route", "list", "table", "all"]).splitlines()
    # The kernel gives the idle guard device link-local routes, as it does every interface. Guards do show.
    of_device = re.compile(r"(fe80|ff00)::\S* dev gossipsa-guard .*proto kernel")
    return {
        "routes": sorted(route for route in routes if not of_device.search(route)),
        "policies": sorted(
            " ".join(each.split()) for each in policies.splitlines() if " socket " not in each
        ),
        "sas": sorted(sas),
        "spis": sorted(spis),
    }


def route_to(gateway: str, address: str) -> str:
    """The interface by which a gateway sends to an address."""
    words = topology.in_namespace(gateway, ["ip", "route", "get", address]).split()
    return words[words.index("dev") + 1]


def answered(sources: Mapping[str, tuple[str, str]], *, count: int = 3) -> dict[str, int]:
    """How many of `count` pings are answered, for each of some pairs of source and destination."""
    running = {
        name: subprocess.Popen(
            [
                *("ip", "netns", "exec", topology.CLIENT.name),
                *("ping", "-n", "-i", "0.3", "-c", str(count), "-W", "2", "-I", source, destination),
            ],
            stdout=subprocess.PIPE,
            text=True,
        )
        for name, (source, destination) in sources.items()
    }
    return {
        name: int(re.findall(r"(\d+) received", process.communicate()[0])[0])
        for name, process in running.items()
    }
