"""Builds the status of the known service addresses for operators."""

from msgspec.structs import replace

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.reachability import Reachability
from gossipsa.core.addresses.served_clients import AddressClientCount
from gossipsa.core.addresses.states import OURS
from gossipsa.core.model.address_messages import Probing
from gossipsa.identifiers import IpAddress
from gossipsa.plain_text import plain
from gossipsa.status import AddressStatus

_S = 1_000_000_000


class AddressInspection(AddressComponent):
    """A read-only view of the address table."""

    def __init__(self, shared: AddressDependencies, reachability: Reachability) -> None:
        super().__init__(shared)
        self._reachability = reachability

    def statuses(self, *, now_ns: int) -> tuple[AddressStatus, ...]:
        """The status of every known address, sorted by address."""
        counts = self._clients.count([known.address for known in self._known.held()])
        homes = self._standbys.homes() | dict.fromkeys(self._settings.own, self._me.gateway)
        return tuple(
            replace(
                self._status(known, homes.get(known.address, ""), counts.get(known.address), now_ns),
                members=tuple(map(str, self._settings.members(known.address)[1:])),
                incomplete=self._incomplete(known.address),
                reach=told.reach.name.lower() if (told := self._probing(known, now_ns)) else "",
                unreached_at=tuple(each.gateway for each in told.failed_at) if told else (),
            )
            for known in sorted(self._known, key=lambda known: (known.address.version, known.address))
        )

    def without_live_holder(self) -> list[IpAddress]:
        """The addresses that should be served, and that neither we nor a live gateway hold."""
        held = {known.address for known in self._known.held()}
        with_home = {*self._standbys.homes(), *self._settings.own}
        return [
            known.address
            for known in self._known
            if known.address not in held and (known.claims or known.address in with_home)
            if not any(map(self._peers.is_live, known.claims))
        ]

    def _probing(self, known: ServiceAddress, now_ns: int) -> Probing | None:
        if known.state in OURS or known.holder is None or not self._peers.is_live(known.holder):
            return self._reachability.told(known, now_ns)
        return known.claims[known.holder].probing

    def _incomplete(self, address: IpAddress) -> dict[str, str]:
        groups = self._standbys.groups
        found = {name: groups.obstacle(name, address) for name in self._peers.live()}
        found[self._me.gateway] = groups.own_obstacles().get(address)
        return {name: plain(obstacle.reason) for name, obstacle in found.items() if obstacle}

    def _status(
        self, known: ServiceAddress, home: str, count: AddressClientCount | None, now_ns: int
    ) -> AddressStatus:
        others = [name for name in known.claims if self._peers.is_live(name)]
        if count is not None:
            return AddressStatus(
                address=str(known.address),
                home=home,
                holder=self._me.gateway,
                others=tuple(others),
                since_s=(now_ns - known.since_ns) // _S,
                reason=known.reason.name.lower(),
                takers=self._standbys.order(known.address),
                pinned=known.is_pinned,
                state=known.state.value,
                clients=count.clients,
                kept=dict(count.kept),
                waiting=count.waiting,
            )
        holder = known.holder
        if holder is None:
            return AddressStatus(address=str(known.address), home=home, state=known.state.value)
        claim = known.claims[holder]
        return AddressStatus(
            address=str(known.address),
            home=home,
            holder=holder,
            others=tuple(name for name in others if name != holder),
            since_s=claim.held_s + (now_ns - known.heard_ns[holder]) // _S,
            reason=claim.reason.name.lower(),
            takers=claim.standbys,
            pinned=claim.pinned,
            state=known.state.value,
        )
