"""Remembers which gateways belong to the mesh, so that a dead one is still missed after a restart.

SWIM's member list is not stored, and forgets dead members. A gateway stays on the roster until it is revoked,
or leaves the mesh while its IKE daemon keeps running. A stored roster, even an empty one, also shows that
this gateway is not new to the mesh.

A gateway on which only gossipsa was stopped is not missed, but its charon may still lease virtual IPs. So it
is remembered separately, unless it was drained or has been removed.
"""

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from ipaddress import ip_address

from gossipsa.daemon.state.state_files import KnownGateway, RememberGateways, RememberStopped
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress
from gossipsa.status import MemberStatus
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.trust import Refusal

_REMOVED = (Refusal.REVOKED, Refusal.UNKNOWN_AUTHORITY, Refusal.OTHER_MESH)


class Roster:
    """The other gateways that should be up.

    Args:
        stored: the roster of the previous instance; None if there is none.
        stopped: its list of stopped gateways.
        serves_clients: False for a member that is not a gateway, such as an observer.
        keep: stores a changed roster.
    """

    def __init__(
        self,
        stored: Iterable[KnownGateway] | None,
        *,
        stopped: Iterable[KnownGateway],
        keyring: Keyring,
        is_drained: Callable[[GatewayName], bool],
        serves_clients: Callable[[GatewayName], bool],
        keep: Callable[[RememberGateways | RememberStopped], None],
    ) -> None:
        self._known = {each.identity.name: each for each in stored or ()}
        self._stopped = {each.identity.name: each for each in stopped}
        self._removed: dict[GatewayName, str] = {}
        """The instances that `gossipsa leave` has ended."""
        self._is_drained = is_drained
        if stored is not None:
            keyring.note_established()
        self._keyring = keyring
        self._serves_clients = serves_clients
        self._keep = keep

    def update(self, members: Iterable[MemberStatus]) -> None:
        """Apply the current member list and trust list."""
        keyring, known, stopped = self._keyring, dict(self._known), dict(self._stopped)
        for member in members:
            name = GatewayName(member.name)
            if self._removed.get(name) != member.boot:
                self._removed.pop(name, None)
            stopped.pop(name, None)
            if not member.is_expected:
                known.pop(name, None)
            if self._serves_clients(name) and (identity := keyring.identity_of(name)) is not None:
                if member.is_expected:
                    known[name] = KnownGateway(member.address, identity)
                elif name not in self._removed and not self._is_drained(name):
                    stopped[name] = KnownGateway(member.address, identity)
        known, stopped = self._trusted(known), self._trusted(stopped)
        if stopped != self._stopped:
            self._stopped = stopped
            self._keep(RememberStopped(tuple(stopped.values())))
        if known != self._known:
            self._known = known
            keyring.note_established()
            self._keep(RememberGateways(tuple(known.values())))

    def _trusted(self, gateways: dict[GatewayName, KnownGateway]) -> dict[GatewayName, KnownGateway]:
        keyring = self._keyring
        return {
            name: each
            for name, each in gateways.items()
            if name != keyring.name
            and keyring.trust.refusal(each.identity, now_s=keyring.calendar.now_s) not in _REMOVED
        }

    def note_removal(self, instance: GatewayInstance) -> None:
        """A gateway is leaving the mesh for good."""
        self._removed[instance.gateway] = instance.boot.hex()

    def is_removed(self, name: GatewayName) -> bool:
        return name in self._removed

    def addresses(self) -> dict[GatewayName, tuple[IpAddress, ...]]:
        """The mesh address of each gateway, including the stopped ones, unless it is unreadable."""
        gateways = self._trusted(self._stopped | self._known)
        found: dict[GatewayName, tuple[IpAddress, ...]] = dict.fromkeys(gateways, ())
        for name, each in gateways.items():
            with suppress(ValueError):
                found[name] = (ip_address(each.address.rpartition(":")[0].strip("[]")),)
        return found

    def missing(self, members: Collection[str], *, running_s: float) -> tuple[MemberStatus, ...]:
        """The gateways that are not in the member list, as failed members."""
        return tuple(
            MemberStatus(
                name=name,
                state="failed",
                boot="",
                incarnation=0,
                round_trip_ms=None,
                heard_ms_ago=round(running_s * 1e3, 3),
                site=identity.site,
                zone=identity.zone,
                address=address,
                authority=identity.authority.hex(),
                serial=identity.serial.hex(),
                issued_s=identity.not_before_s,
                ends_s=identity.not_after_s,
            )
            for name, (address, identity) in self._known.items()
            if name not in members
        )
