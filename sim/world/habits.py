"""The kinds of client. The seed decides which kind each client is."""

from dataclasses import dataclass, replace
from enum import StrEnum
from ipaddress import IPv4Address
from random import Random

from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.traffic_selector import TrafficSelector

_HOSTS = IPv4Address("10.96.0.0")
_NETWORKS = IPv4Address("10.200.0.0")
_SHARED_NETWORKS = IPv4Address("10.240.0.0")
_NETWORK_ADDRESSES = 256


class Quirk(StrEnum):
    """A way in which a client differs from strongSwan."""

    WINDOWS = "windows"
    """Like `NO_REKEY`, and the gateway recognises it as Windows behind a NAT."""
    NO_REKEY = "no-rekey"
    """Like Windows without PFS: refuses the gateway's CHILD_SA rekeys, creates a new CHILD_SA if it has none
    for a packet, and does not support REDIRECT."""
    BUSY_ROAMING = "busy-roaming"
    """Answers requests with TEMPORARY_FAILURE while its own address update is unanswered, like Android."""
    NO_COOKIE = "no-cookie"
    """Does not echo COOKIE2, like Android 11."""
    NO_RECONNECT = "no-reconnect"
    """Does not support the REDIRECT of RFC 5685."""
    NO_MOBIKE = "no-mobike"
    """Answers an address update, but does not follow it."""
    NO_PATH_TEST = "no-path-test"
    """Ignores an IKE_SA_INIT request, as clients that only initiate do."""
    NO_DPD = "no-dpd"
    """Sends no periodic liveness checks."""
    HOST = "host"
    """Has a virtual IP and one connection, whatever the seed says."""
    NAMED = "named"
    """Its connection names it in `remote_addrs`, so gossipsa takes it to be awake at all times."""
    NAT = "nat"
    """Connects from behind a NAT that admits only replies."""
    ANDROID = "android"
    """Sends a liveness check on waking, and gives a request up after 15.5 s. While it is in an exchange, and
    for an unknown SPI, it refuses a rekey with the wrong exchange type, for which charon deletes the IKE_SA.
    Implies `HOST` and the quirks in `_OF_ANDROID`."""


class Lull(StrEnum):
    """A period in which a client sends no ESP and no liveness checks."""

    SLEEP = "sleep"
    """It hears and sends nothing, and its timers stop. Gateways still get packets for it."""
    IDLE = "idle"
    """It has no traffic in either direction, but answers IKE requests."""
    RECEIVE = "receive"
    """It gets traffic, and answers IKE requests."""


REFUSING_REKEYS = frozenset({Quirk.WINDOWS, Quirk.NO_REKEY})
BEHIND_NAT = frozenset({Quirk.WINDOWS, Quirk.NAT})
_OF_ANDROID = frozenset({Quirk.BUSY_ROAMING, Quirk.NO_PATH_TEST, Quirk.NO_DPD})


@dataclass(frozen=True, slots=True, kw_only=True)
class Habits:
    """The behaviour and addresses of one client."""

    identity: str
    """Clients with the same identity are connections of one peer."""
    asks: bool
    """Whether the client sends liveness checks (DPD), which strongSwan does not by default."""
    virtual_address: IpAddress | None
    """None for a site."""
    behind: tuple[TrafficSelector, ...]
    """The client's traffic selectors. The first is unique to this client."""
    quirks: frozenset[Quirk] = frozenset()

    def with_quirks(self, quirks: frozenset[Quirk]) -> Habits:
        """Return these habits with the quirks, and with those that they imply."""
        if Quirk.ANDROID in quirks:
            quirks |= _OF_ANDROID
        return replace(self, quirks=quirks, asks=self.asks and Quirk.NO_DPD not in quirks)


def draw_habits(
    random: Random, number: int, *, quiet: float, sites: float, connections_a_peer: int = 1
) -> Habits:
    """Draw the habits of client `number`.

    Args:
        quiet, sites: the shares of clients that send no liveness checks, and that are sites.
        connections_a_peer: if above 1, this many consecutive clients are one site.
    """
    asks = random.random() >= quiet
    if connections_a_peer > 1:
        peer = (number - 1) // connections_a_peer
        networks = (_network(_NETWORKS, number), _network(_SHARED_NETWORKS, peer))
        return Habits(identity=f"site {peer}", asks=asks, virtual_address=None, behind=networks)
    identity = f"c{number}"
    if random.random() < sites:
        behind = (_network(_NETWORKS, number),)
        return Habits(identity=identity, asks=asks, virtual_address=None, behind=behind)
    address = _HOSTS + number
    return Habits(
        identity=identity, asks=asks, virtual_address=address, behind=(_selector(address, address),)
    )


def _network(first: IPv4Address, number: int) -> TrafficSelector:
    start = first + number * _NETWORK_ADDRESSES
    return _selector(start, start + _NETWORK_ADDRESSES - 1)


def _selector(start: IpAddress, end: IpAddress) -> TrafficSelector:
    return TrafficSelector(protocol=0, from_port=0, to_port=65535, start=start, end=end)
