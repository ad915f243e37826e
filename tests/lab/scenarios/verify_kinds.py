"""Failover drills for an XFRM interface, a VTI, and a pool that is part of the inner LAN."""

import json
import subprocess
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.gateway_kinds import configure, connection, identity
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import GATEWAY_ID

_LAN_HOST, _LAN_HOST_ADDRESS = "office", "10.96.0.10"
_KINDS = {
    "numbered": (97, f"local_ts = {topology.INNER_NETWORK}\nif_id_in = 7\nif_id_out = 7"),
    "marked": (98, f"local_ts = {topology.INNER_NETWORK}\nmark_in = 42\nmark_out = 42"),
    "proxied": (96, "local_ts = 10.96.0.0/24"),
}
_TIMEOUT_S = 70.0


def verify_kinds(results: Path) -> dict[str, Any]:
    """Gateway c lacks the XFRM interface and has `farp` for proxy ARP, and b's VTI is for one peer only."""
    with Laboratory(results, clients=0, bystanders=0, kind=ClientKind(installs_routes=False)) as lab:
        subprocess.run(["ip", "netns", "add", _LAN_HOST], check=True)
        _run(_LAN_HOST, f"ip link add lan up type bridge; ip address add {_LAN_HOST_ADDRESS}/16 dev lan")
        for number, gateway in enumerate(topology.GATEWAYS, start=1):
            _configure(lab, gateway, number)
        lab.start_gateways()
        lab.start_gossipsa()
        options = ("--json", "--owner", "a", topology.SERVER_ADDRESS, _LAN_HOST_ADDRESS)
        return json.loads(lab.nodes["a"].command("verify", *options, timeout_s=_TIMEOUT_S).stdout)


verify_kinds.has_interfaces = True


def _configure(lab: Laboratory, gateway: topology.Gateway, number: int) -> None:
    connections = [
        connection(
            name,
            f"local_addrs = {gateway.address}\npools = {name}",
            identities=(GATEWAY_ID, identity(name)),
            children={"net": child},
        )
        for name, (_, child) in _KINDS.items()
    ]
    pools = "\n".join(f"{name} {{ addrs = 10.{net}.{number}.0/24 }}" for name, (net, _) in _KINDS.items())
    configure(lab.gateways[gateway.name], connections, clients=list(_KINDS), pools=pools)
    port, is_odd = topology.towards(gateway.name), gateway.name == "c"
    peer = "any" if is_odd else topology.CLIENT.address
    _run(
        gateway.name,
        f"""ip link add office up type veth peer name {port} netns {_LAN_HOST}
        ip address add 10.96.0.{number}/16 dev office
        ip tunnel add vti42 mode vti local {gateway.address} remote {peer} key 42
        sysctl -qw net.ipv4.conf.vti42.disable_policy=1 net.ipv4.conf.office.proxy_arp={int(not is_odd)}
        ip link set vti42 up""",
    )
    if is_odd:
        settings = lab.gateways[gateway.name].directory / "strongswan.conf"
        settings.write_text(settings.read_text().replace("socket-default", "socket-default farp", 1))
    else:
        _run(gateway.name, "ip link add ipsec7 up type xfrm if_id 7")
    _run(_LAN_HOST, f"ip link set {port} master lan up")


def _run(namespace: str, script: str) -> None:
    topology.in_namespace(namespace, ["sh", "-ec", script])
