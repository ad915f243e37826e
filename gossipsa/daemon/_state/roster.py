"""Remembers which gateways belong to the mesh, so that a dead one is still missed after a restart.

SWIM's member list is not stored, and forgets dead members. A gateway stays on the roster until it is revoked,
or leaves the mesh while its IKE daemon keeps running. A stored roster, even an empty one, also shows that
this gateway is not new to the mesh.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from gossipsa.daemon._state.state_files import KnownGateway, RememberGateways
from gossipsa.identifiers import GatewayName
from gossipsa.status import MemberStatus
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.trust import Refusal

_REMOVED = (Refusal.REVOKED, Refusal.UNKNOWN_AUTHORITY, Refusal.OTHER_MESH)


class Roster:
    """The other gateways that should be up.

    Args:
        stored: the roster of the previous instance; None if there is none.
        serves_clients: False for a member that is not a gateway, such as an observer.
        keep: stores a changed roster.
    """

    def __init__(
        self,
        stored: Iterable[KnownGateway] | None,
        *,
        keyring: Keyring,
        serves_clients: Callable[[GatewayName], bool],
        keep: Callable[[RememberGateways], None],
    ) -> None:
        self._known = {each.identity.name: each for each in stored or ()}
        if stored is not None:
            keyring.note_established()
        self._keyring = keyring
        self._serves_clients = serves_clients
        self._keep = keep

    def update(self, members: Iterable[MemberStatus]) -> None:
        """Apply the current member list and trust list."""
        keyring, known = self._keyring, dict(self._known)
        for member in members:
            name = GatewayName(member.name)
            if not member.is_expected:
                known.pop(name, None)
            elif self._serves_clients(name) and (identity := keyring.identity_of(name)) is not None:
                known[name] = KnownGateway(member.address, identity)
        known = {
            name: each
            for name, each in known.items()
            if name != keyring.name
            and keyring.trust.refusal(each.identity, now_s=keyring.calendar.now_s) not in _REMOVED
        }
        if known != self._known:
            self._known = known
            keyring.note_established()
            self._keep(RememberGateways(tuple(known.values())))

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
