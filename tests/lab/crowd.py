"""Very many clients, invented as in the demo: real ones would have the lab's one processor to themselves.

Their gateway has no IKE daemon. They answer its requests, and send no ESP.
"""

import base64
import json
import os
import socket
import threading
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from ipaddress import IPv4Address, ip_network
from pathlib import Path
from types import TracebackType

from msgspec.structs import replace

from gossipsa.cli.common.asking import admin_socket
from gossipsa.cli.demo.client import Client
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.daemon.admin.admin_client import decode_answer
from gossipsa.identifiers import IKE_SPI_BYTES, ClientId, Endpoint
from gossipsa.ikev2.header import NON_ESP_MARKER
from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ipsec.security_association import ClientState, Identity
from gossipsa.ipsec.transforms import EncryptionTransform
from gossipsa.wire.codec import encode
from tests.lab import strongswan, topology
from tests.lab.gossipsa_node import GossipsaNode
from tests.lab.namespaces import socket_in
from tests.lab.waiting import wait_until

_CLIENTS_AT = Endpoint(IPv4Address(topology.CLIENT.address), 14_500)
_WITHOUT_CHARON = """[ike]
daemon = "none"
addresses = ["{address}"]

[kernel]
backend = "memory"

"""
_ID_FQDN = 2
_ANY_NAT = 1 << 0
_SO_RCVBUFFORCE = 33
_BUFFER_BYTES = 16 << 20
_OFFERS_AT_ONCE = 30


class Crowd:
    """Clients of one gateway, behind one NAT. They answer until the block ends."""

    def __init__(self, count: int, *, of: topology.Gateway) -> None:
        self._states = [invent(index, of.address) for index in range(count)]
        self._clients = {
            state.ike_sa.spis.initiator: Client(client=client, state=state) for client, state in self._states
        }
        self._udp = socket_in(topology.CLIENT.name, _open)
        self._has_ended = threading.Event()
        self._thread = threading.Thread(target=self._answer, daemon=True)

    def __enter__(self) -> Crowd:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._has_ended.set()
        self._thread.join()
        self._udp.close()

    def connect(self, node: GossipsaNode) -> None:
        """Restart their gateway's daemon without an IKE daemon, and give it these clients."""
        text = node.configuration.read_text()
        ike = text[text.index("[ike]") : text.index("[admin]")]
        without_charon = _WITHOUT_CHARON.format(address=node.gateway.address)
        node.stop()
        node.configuration.write_text(text.replace(ike, without_charon))
        node.start()
        wait_until(node.sees_all_members, timeout_s=30, what="the crowd's gateway to see the mesh")
        _offer(admin_socket(node.configuration), self._states)

    def gateways(self) -> Counter[str]:
        """How many of them use which."""
        return Counter(topology.GATEWAY_AT[str(each.gateway.address)].name for each in self._clients.values())

    def moves(self) -> int:
        """How often one of them has moved."""
        return sum(len(each.moves) for each in self._clients.values())

    def _answer(self) -> None:
        spi = slice(len(NON_ESP_MARKER), len(NON_ESP_MARKER) + IKE_SPI_BYTES)
        while not self._has_ended.is_set():
            try:
                data, (host, port) = self._udp.recvfrom(2_048)
            except TimeoutError:
                continue
            client = self._clients.get(data[spi])
            answer = client and client.receive(data, source=Endpoint(IPv4Address(host), port), now_ns=0)
            if answer:
                self._udp.sendto(answer.data, (host, port))


def _offer(admin: Path, clients: Sequence[tuple[ClientId, ClientState]]) -> None:
    """Use several connections, so that the gateway replicates the clients in batches."""
    with ExitStack() as stack:
        streams = [stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in range(_OFFERS_AT_ONCE)]
        for stream in streams:
            stream.connect(str(admin))
        for start in range(0, len(clients), len(streams)):
            some = clients[start : start + len(streams)]
            for stream, (client, state) in zip(streams, some, strict=False):
                encoded = base64.b64encode(encode(state)).decode()
                request = {"op": "offer", "client": client.hex(), "state": encoded}
                stream.sendall(json.dumps(request).encode() + b"\n")
            for stream in streams[: len(some)]:
                decode_answer(stream.recv(4_096))


def _open() -> socket.socket:
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
    udp.settimeout(1)
    udp.bind((str(_CLIENTS_AT.address), _CLIENTS_AT.port))
    return udp


def invent(index: int, gateway_address: str) -> tuple[ClientId, ClientState]:
    """One that the lab's charons could have negotiated."""
    there = Endpoint(IPv4Address(gateway_address), 4500)
    client, state = invent_client(index=index, client=_CLIENTS_AT, gateway=there, draw=os.urandom)
    ike_sa = replace(
        state.ike_sa,
        connection=strongswan.CONNECTION,
        local_identity=Identity(type=_ID_FQDN, data=strongswan.GATEWAY_ID.encode()),
        conditions=_ANY_NAT | int(NatCondition.CLIENT_BEHIND_NAT),
    )
    (child,), inner = state.children, ip_network(topology.INNER_NETWORK)
    child = replace(
        child,
        name=strongswan.CHILD,
        encryption=EncryptionTransform.AES_GCM_16,
        local_selectors=(replace(child.local_selectors[0], start=inner[0], end=inner[-1]),),
    )
    return client, ClientState(ike_sas=(ike_sa,), children=(child,))
