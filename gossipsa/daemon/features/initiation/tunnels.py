"""Finds the connections that charon initiates by itself. VICI does not report `start_action`. No IO."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration, split_list
from gossipsa.backends.strongswan.vici.sa_listing import Connections
from gossipsa.identifiers import IpAddress

_START = frozenset({"start", "restart"})
_TRAP = frozenset({"trap", "route", "hold"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Tunnel:
    """A loaded connection with a peer to connect to."""

    connection: str
    address: IpAddress | None
    """The address from which charon initiates; None if a route or a DNS name decides."""
    started: frozenset[str] = frozenset()
    """The children that charon initiates when it loads them."""
    resumed: frozenset[str] = frozenset()
    """The children that charon initiates for traffic, or after losing them."""
    has_trap: bool = False


def tunnels_of(files: CharonConfiguration, loaded: Connections) -> Iterator[Tunnel]:
    """Yield the loaded connections that have a start, DPD or close action in their file."""
    for name, listed in loaded.items():
        started, resumed, address, has_trap = set(), set(), None, False
        for child, about in listed.children.items() if listed.has_peer else ():
            local, remote, on_load, *on_loss = _settings(files, name, child)
            if about.mode in ("PASS", "DROP"):
                continue
            address = address or _source(local, remote)
            has_trap |= bool(_actions(on_load) & _TRAP)
            if _actions(on_load) & _START:
                started.add(child)
            elif _actions(on_load, *on_loss) & (_START | _TRAP):
                resumed.add(child)
        if started or resumed:
            yield Tunnel(
                connection=name,
                address=address,
                started=frozenset(started),
                resumed=frozenset(resumed),
                has_trap=has_trap,
            )


def _settings(files: CharonConfiguration, name: str, child: str) -> list[str]:
    """Return a child's local and remote addresses, and its start, DPD and close actions, as written."""
    # charon lists a `conn` as a child of the first one with the same IKE settings.
    first, own = files.connections.get(name), files.connections.get(child)
    if first and first.conn and own and own.conn:
        sides = ("left", "right") if own.local_side == "left" else ("right", "left")
        return [own.conn.settings.get(key, "") for key in (*sides, "auto", "dpdaction", "closeaction")]
    actions = [("children", child, f"{when}_action") for when in ("start", "dpd", "close")]
    keys = [("local_addrs",), ("remote_addrs",), *actions]
    return [files.swanctl.values.get(("connections", name, *key), "") for key in keys]


def _actions(*values: str) -> set[str]:
    return {word.strip().lower() for value in values for word in value.split("|")}


def _source(local: str, remote: str) -> IpAddress | None:
    """Return the first local host of the peer's family, which charon uses, if it is a literal address."""
    peer = next(_hosts(remote), None)
    return next((each for each in _hosts(local) if not (each and peer) or each.version == peer.version), None)


def _hosts(value: str) -> Iterator[IpAddress | None]:
    """Yield the hosts of an address list, with None for names and `%any`. Networks serve only responders."""
    for word in split_list(value):
        address = None
        with suppress(ValueError):
            address = ip_address(word.removeprefix("%"))
        if "/" not in word:
            yield address
