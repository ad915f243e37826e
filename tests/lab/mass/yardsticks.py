"""Measures charon's own time for an import, without gossipsa."""

import time
from ipaddress import IPv4Address
from pathlib import Path

from msgspec.structs import replace

from gossipsa.backends.strongswan.ha.ha_attributes import wire_formats_of_version
from gossipsa.backends.strongswan.ha.ha_codec import encode_in_each
from gossipsa.backends.strongswan.ha.ha_sender import BURST_DATAGRAMS
from gossipsa.backends.strongswan.ha.receive_queue import ReceiveQueue
from gossipsa.backends.strongswan.importing.import_plan import import_stages, segment_flip_messages
from gossipsa.backends.strongswan.segments import SEGMENTS_MAX
from gossipsa.backends.strongswan.settings import HA_LOCAL, HA_REMOTE
from gossipsa.identifiers import Endpoint
from tests.lab import crowd, topology
from tests.lab.gossipsa_node import ha_socket
from tests.lab.mass.pair import Pair
from tests.lab.namespaces import socket_in


def import_loop_s(pair: Pair, clients: int) -> float:
    """Time a loop that sends charon encoded imports as fast as it reads, and activates each segment once."""
    charon, messages = pair.gateways["b"], []
    with charon.vici() as vici:
        formats = wire_formats_of_version(vici.request("version")["version"])
    link = socket_in("b", ha_socket)
    link.settimeout(30)
    # charon's request for a resync at its start shows its format.
    charon.stop()
    charon.start()
    charon.wait_ready()
    wire_format = {each.version: each for each in formats}[link.recv(2_048)[0]]
    for index in range(clients):
        _, state = crowd.invent(index, topology.GATEWAY["b"].address)
        ike_sa = replace(state.ike_sa, remote=Endpoint(IPv4Address("10.128.0.1") + index, 4500))
        messages += import_stages(replace(state, ike_sas=(ike_sa,)), wire_format=wire_format)[0]
    for segment in range(SEGMENTS_MAX):
        messages += segment_flip_messages(segment + 1)
    datagrams = encode_in_each(messages, [wire_format])
    queue = ReceiveQueue(local=HA_REMOTE, remote=HA_LOCAL, proc=Path(f"/proc/{charon.pid}/net"))
    with link:
        link.settimeout(None)
        began_s = time.monotonic()
        for start in range(0, len(datagrams), BURST_DATAGRAMS):
            for each in datagrams[start : start + BURST_DATAGRAMS]:
                link.send(each)
            # The kernel may not have delivered them yet.
            time.sleep(0.005)
            while queue.look().bytes:
                time.sleep(0.005)
        took_s = time.monotonic() - began_s
    if (active := charon.established_children()) != clients:
        raise RuntimeError(f"the loop has imported {active} of {clients} clients")
    return took_s
