"""A failover to a gateway with unfinished logins in all HA segments, which can crash strongSwan 6.0.1."""

import os
import socket
from collections.abc import Iterator
from ipaddress import IPv4Network, ip_interface

from gossipsa.backends.strongswan.segments import SEGMENTS_MAX, segment_of
from gossipsa.identifiers import Secret
from gossipsa.ikev2.address_request import PROPOSALS, X25519, AddressRequest
from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.injections import OUTER, power_cut
from tests.lab.acceptance.matrix.mesh import Mesh, comes_true
from tests.lab.acceptance.network import ip
from tests.lab.namespaces import socket_in
from tests.lab.vici_client import Message, ViciClient

_NETWORK = IPv4Network("198.19.250.0/24")
"""On the lab's internet router, which runs no IKE daemon."""
_PEERS = [
    next(str(each) for each in _NETWORK.hosts() if segment_of(each, segment_count=SEGMENTS_MAX) == segment)
    for segment in range(1, SEGMENTS_MAX + 1)
]
_FILE = "/etc/swanctl/conf.d/branches.conf"
_LOAD = "swanctl --load-all --noprompt"


def power_cut_during_logins(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """In each segment, the standby calls a dead branch, and has a client that stops after IKE_SA_INIT."""
    standby = mesh.others(victim)[0]
    ip(INTERNET, f"route add local {_NETWORK} dev lo")
    for gateway in mesh.gateways:
        gateway.write(_FILE, _branches())
        mesh.type(gateway, _LOAD)
    for peer in _PEERS:
        _begin_login(peer, standby)
    if not comes_true(lambda: len(_unfinished(standby)) == 2 * len(_PEERS), 5):
        raise RuntimeError(f"only {len(_unfinished(standby))} logins have begun")
    for _ in power_cut(mesh, victim):
        yield
        sas = _unfinished(standby)
        calls = sum("initiator" in sa for sa in sas)
    if calls != len(_PEERS):
        raise RuntimeError(f"the new owner calls {calls} of its {len(_PEERS)} branches")
    for gateway in mesh.gateways:
        gateway.path(_FILE).unlink()
        mesh.type(gateway, _LOAD)
        with ViciClient(gateway.running_path("/run/charon.vici")) as vici:
            for sa in _unfinished(gateway):
                vici.request("terminate", {"ike-id": sa["uniqueid"], "force": "yes", "timeout": "-1"})
    ip(INTERNET, f"route delete local {_NETWORK} dev lo")


def _branches() -> str:
    connections = "".join(
        f"branch{number} {{\nversion = 2\nremote_addrs = {peer}\nproposals = {PROPOSALS[X25519]}\n"
        f"keyingtries = 0\nlocal {{\nauth = psk\n}}\nremote {{\nauth = psk\nid = {peer}\n}}\n"
        f"children {{\nbranch{number} {{\nstart_action = start\n}}\n}}\n}}\n"
        for number, peer in enumerate(_PEERS)
    )
    owners = "".join(f"id-{number} = {peer}\n" for number, peer in enumerate(_PEERS))
    return (
        f"connections {{\n{connections}}}\nsecrets {{\nike-branches {{\n{owners}secret = never-used\n}}\n}}\n"
    )


def _begin_login(source: str, gateway: Gateway) -> None:
    request = AddressRequest(os.urandom(8), name="", key=Secret(b""), group=X25519, random=os.urandom)
    with socket_in(INTERNET, lambda: socket.socket(type=socket.SOCK_DGRAM)) as link:
        link.bind((source, 0))
        address = ip_interface(gateway.node.ports[OUTER].address).ip
        link.sendto(request.init_request(), (str(address), 500))


def _unfinished(gateway: Gateway) -> list[Message]:
    with ViciClient(gateway.running_path("/run/charon.vici")) as vici:
        return [sa for _, sa in vici.list_sas() if sa["remote-host"] in _PEERS]
