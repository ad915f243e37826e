"""Asks the local charon which certificate a connection presents, where VICI leaves that open.

A connection keeps the certificate with which it was loaded, and VICI lists only its subject. After a renewal,
charon has two certificates with that subject, whether or not the connections were reloaded.
"""

import os
import socket
import struct
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from ipaddress import ip_address

from gossipsa.backends.packets.ip import FAMILIES
from gossipsa.daemon.doctor.charon_facts import Certificate, CharonFacts, parse_certificate
from gossipsa.daemon.doctor.host_checks import ike_ports
from gossipsa.daemon.doctor.login_checks import candidates, is_in_doubt
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ikev2.certificate_request import request_certificate
from gossipsa.ipsec.security_association import Identity

_ANSWER_S = 1.0
_LOOPBACK = ip_address("127.0.0.1")
_NON_ESP_MARKER = bytes(4)
_renewed: dict[str, tuple[list[Certificate], Certificate]] = {}
"""By connection: its candidates when it presented the latest one. charon logs each question as a login."""


def with_presented(charon: CharonFacts, own: Collection[IpAddress], now: datetime) -> CharonFacts:
    """Set `ConnectionFacts.presented` where it matters, and charon shows it to a stranger. Blocks."""
    connections = dict(charon.connections)
    asked: dict[tuple[Endpoint, str], Certificate | None] = {}
    for name, connection in charon.connections.items():
        possible = candidates(charon, connection)
        addresses = [
            each for each in connection.listed.local_addresses or (_LOOPBACK,) if each in (*own, _LOOPBACK)
        ]
        if name in _renewed and _renewed[name][0] == possible:
            connections[name] = replace(connection, presented=_renewed[name][1])
        elif is_in_doubt(possible, now) and connection.begins_eap_locally and addresses:
            question = (
                Endpoint(addresses[0], ike_ports(charon.configuration.settings)[1]),
                connection.local_identity,
            )
            if question not in asked:
                asked[question] = _ask(*question)
            # charon chooses the connection, so the answer may be about another one.
            if (found := asked[question]) is not None and found in possible:
                connections[name] = replace(connection, presented=found)
                if found == possible[-1]:
                    _renewed[name] = possible, found
    return replace(charon, connections=connections)


def _ask(charon: Endpoint, identity: str) -> Certificate | None:
    exchange = request_certificate(_identity(identity), os.urandom)
    try:
        with socket.socket(FAMILIES[charon.address.version], socket.SOCK_DGRAM) as udp:
            udp.settimeout(_ANSWER_S)
            udp.connect((str(charon.address), charon.port))
            request = next(exchange)
            while True:
                udp.send(_NON_ESP_MARKER + request)
                request = exchange.send(udp.recv(0xFFFF).removeprefix(_NON_ESP_MARKER))
    except StopIteration as end:
        return parse_certificate(end.value, has_private_key=True)
    except OSError, GossipsaError, LookupError, ValueError, struct.error:
        return None


def _identity(text: str) -> Identity | None:
    """None for a distinguished name, which leaves the choice to charon."""
    with suppress(ValueError):
        address = ip_address(text)
        return Identity(1 if address.version == 4 else 5, address.packed)
    return Identity(3 if "@" in text else 2, text.encode()) if text and "=" not in text else None
