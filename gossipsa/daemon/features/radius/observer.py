"""Learns sessions from charon's RADIUS packets. No IO."""

from collections.abc import Iterable
from dataclasses import dataclass

from gossipsa.daemon.features.radius.capture import Datagram
from gossipsa.daemon.features.radius.packet import (
    Attribute,
    Code,
    Packet,
    RadiusFormatError,
    StatusType,
    decode_packet,
)
from gossipsa.daemon.features.radius.servers import Server
from gossipsa.daemon.features.radius.session import NO_USAGE, constant_attributes, usage_in
from gossipsa.identifiers import Endpoint, Secret
from gossipsa.wire.relayed import Usage

REQUESTS_MAX = 1_024
OBSERVATIONS_MAX = 16_384
_KEPT_S = 60.0
"""How long an observation waits for charon to report its IKE_SA."""


@dataclass(slots=True, kw_only=True)
class Observation:
    """What was heard about one IKE_SA."""

    user: bytes
    heard_s: float
    timeout_s: int | None = None
    """Session-Timeout, or 0 if the Access-Accept had none. None if no Access-Accept was heard."""
    interval_s: int = 0
    attributes: bytes = b""
    age_s: int = 0
    usage: Usage = NO_USAGE


class Observer:
    """Collects observations by NAS-Port, which is charon's unique ID of the IKE_SA.

    Only packets that are signed with the server's secret count. Nothing is kept of a packet's EAP messages or
    key attributes.

    Attributes:
        unverified: how many packets had a wrong signature.
    """

    def __init__(self) -> None:
        self.observations: dict[int, Observation] = {}
        self.unverified = 0
        self._secrets: dict[Endpoint, Secret] = {}
        self._requests: dict[tuple[Endpoint, int], tuple[bytes, int, bytes]] = {}
        """Authenticator, NAS-Port and User-Name of Access-Requests, by sender and identifier."""

    def use(self, servers: Iterable[Server]) -> None:
        self._secrets = {endpoint: server.secret for server in servers for endpoint in server.endpoints()}

    def hear(self, datagram: Datagram, *, now_s: float) -> None:
        try:
            packet = decode_packet(datagram.payload)
        except RadiusFormatError:
            return
        if packet.code == Code.ACCESS_ACCEPT and datagram.source in self._secrets:
            self._hear_accept(packet, datagram, now_s)
        elif packet.code == Code.ACCESS_REQUEST and datagram.destination in self._secrets:
            request = packet.authenticator, *_subject(packet)
            put_bounded(self._requests, (datagram.source, packet.identifier), request, REQUESTS_MAX)
        elif packet.code == Code.ACCOUNTING_REQUEST and datagram.destination in self._secrets:
            self._hear_accounting(packet, self._secrets[datagram.destination], now_s)

    def expire(self, *, now_s: float) -> None:
        kept = self.observations.items()
        self.observations = {port: each for port, each in kept if now_s - each.heard_s < _KEPT_S}

    def _hear_accept(self, packet: Packet, datagram: Datagram, now_s: float) -> None:
        request = self._requests.get((datagram.destination, packet.identifier))
        if request is None:
            return
        authenticator, port, user = request
        if not packet.is_signed(self._secrets[datagram.source], authenticator):
            self.unverified += 1
            return
        observation = self._observation(port, user, now_s)
        observation.timeout_s = packet.integer(Attribute.SESSION_TIMEOUT)
        observation.interval_s = packet.integer(Attribute.ACCT_INTERIM_INTERVAL)

    def _hear_accounting(self, packet: Packet, secret: Secret, now_s: float) -> None:
        # charon never sends Acct-Delay-Time, and gossipsa always does.
        if packet.value(Attribute.ACCT_DELAY_TIME):
            return
        if not packet.is_signed(secret):
            self.unverified += 1
        elif packet.integer(Attribute.ACCT_STATUS_TYPE) in (StatusType.START, StatusType.INTERIM_UPDATE):
            observation = self._observation(*_subject(packet), now_s)
            observation.attributes = constant_attributes(packet)
            observation.age_s = packet.integer(Attribute.ACCT_SESSION_TIME)
            observation.usage = usage_in(packet)

    def _observation(self, port: int, user: bytes, now_s: float) -> Observation:
        observation = self.observations.get(port) or Observation(user=user, heard_s=now_s)
        observation.user, observation.heard_s = user, now_s
        put_bounded(self.observations, port, observation, OBSERVATIONS_MAX)
        return observation


def put_bounded[K, V](table: dict[K, V], key: K, value: V, most: int) -> None:
    """Add or replace an entry, and evict the oldest one if there are more than `most`."""
    table.pop(key, None)
    table[key] = value
    if len(table) > most:
        del table[next(iter(table))]


def _subject(request: Packet) -> tuple[int, bytes]:
    return request.integer(Attribute.NAS_PORT), request.value(Attribute.USER_NAME)
