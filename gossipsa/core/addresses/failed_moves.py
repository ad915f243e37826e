"""Returns a service address whose new holder cannot serve it, even to a drained gateway (rule R15)."""

from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.model.members import is_current, is_responsive
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress

_RETURN_PAUSE_NS = 10_000_000_000


class FailedMoves(AddressComponent):
    """Chooses where such an address goes, and keeps it from going back and forth."""

    def __init__(self, shared: AddressDependencies) -> None:
        super().__init__(shared)
        self._senders: dict[IpAddress, GatewayInstance] = {}
        self._kept_until_ns: dict[tuple[IpAddress, bool], int] = {}
        """By address, and by whether the target is drained."""
        self._avoided: dict[IpAddress, tuple[GatewayInstance, int]] = {}
        """The instance that has returned each address, and until when our drain does not try it again."""

    def has_group_departures(self, address: IpAddress) -> bool:
        return any(map(self._moves.has_departures, self._settings.members(address)))

    def passed(self, address: IpAddress, sender: GatewayInstance, *, now_ns: int) -> None:
        """Note that an address is passed to us."""
        self._senders[address] = sender
        # A sender that drains says by itself when it can take clients again.
        if self.has_group_departures(address) and not self._peers.is_draining(sender.gateway):
            self._avoided[address] = (sender, now_ns + self._takeover.hold_ns)

    def forget_failures(self) -> None:
        self._avoided.clear()

    def avoided(self, address: IpAddress, now_ns: int) -> GatewayName | None:
        """The gateway to which a drain must not pass the address now."""
        sender, until_ns = self._avoided.get(address, (None, 0))
        is_same = sender is not None and is_current(self._peers, sender)
        return sender.gateway if sender and is_same and now_ns < until_ns else None

    def waiting_sender(self, address: IpAddress) -> GatewayName | None:
        """The gateway that passed us the address, if the move is unfinished and it could serve again."""
        sender = self._senders.get(address)
        if sender is None or not is_responsive(self._peers, sender):
            return None
        name = sender.gateway
        if self._clients.has_unchecked(address, name):
            return None
        return (
            name
            if any(self._moves.lacks_any(each, name) for each in self._settings.members(address))
            else None
        )

    def choose_target(
        self, address: IpAddress, standby: GatewayName | None, now_ns: int
    ) -> GatewayName | None:
        """Choose the next holder of an address none of whose clients can be imported here.

        A gateway in service gets it only once. If that one fails too, the clients are told to reconnect. A
        drained gateway gets it repeatedly, but not at once: if it fails too, its drain passes it back.
        """
        to = standby or self.waiting_sender(address)
        if to is None:
            return None
        is_drained = self._peers.is_draining(to)
        if now_ns < self._kept_until_ns.get((address, is_drained), 0):
            return None
        pause_ns = _RETURN_PAUSE_NS if is_drained else self._takeover.hold_ns
        self._kept_until_ns[address, is_drained] = now_ns + pause_ns
        return to
