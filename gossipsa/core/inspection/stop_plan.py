"""Predicts what stopping strongSwan, or rebooting this gateway, would cost. It changes no state."""

from collections import Counter
from collections.abc import Iterable, Sequence
from ipaddress import ip_address

from gossipsa.core.failover.switchover.targets import address_target, is_target
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.members import Members
from gossipsa.identifiers import GatewayInstance, IpAddress
from gossipsa.status import AddressStatus, StopCost

NO_COPY, NO_STANDBY, NO_DRAIN = "no-copy", "no-standby", "no-drain"
REDIRECT_UNPROVEN, ARRIVING = "redirect-unproven", "arriving"
_MOVED_ANYWAY = frozenset(
    {
        IneligibleReason.BEHIND_NAT,
        IneligibleReason.DRILL_FAILED,
        IneligibleReason.NARROWED,
        IneligibleReason.NO_LANE,
        IneligibleReason.NOT_CHECKED,
        NO_COPY,
    }
)
"""The drain waits for these obstacles to pass, or moves the client in spite of them."""


def targets(peers: Members) -> set[str]:
    """The gateways to which a drain could move clients now."""
    instances = map(peers.instance, peers.live())
    return {each.gateway for each in instances if each is not None and is_target(peers, each)}


class StopPlan:
    """Adds up one prediction, client by client.

    Args:
        standbys: the result of `targets`.
        obstacle: why a stop would not drain this gateway; empty if it would.
    """

    def __init__(self, standbys: set[str], addresses: Iterable[AddressStatus], *, obstacle: str) -> None:
        self._standbys = standbys
        self._obstacle = obstacle
        held = [each for each in addresses if each.state in ("held", "taking")]
        self._addresses = {each.address: "" if obstacle else address_target(each) or "" for each in held}
        self._incomplete = tuple(each.address for each in held if address_target(each) in each.incomplete)
        self._target_at = {
            ip_address(member): self._addresses[each.address]
            for each in held
            for member in (each.address, *each.members)
        }
        self._moved: Counter[str] = Counter()
        self.lost: Counter[str] = Counter()
        self.at_risk: Counter[str] = Counter()

    def add(
        self, address: IpAddress, able: Sequence[GatewayInstance], *, reason: str, is_unproven: bool
    ) -> None:
        """Count a client that is connected to `address`.

        Args:
            able: the replicas that could take it over, in their order.
            reason: the keyword for why it is unprotected; empty if it is protected.
        """
        fit = [each.gateway for each in able if each.gateway in self._standbys]
        target = self._target_at.get(address) or next(iter(fit), "")
        if self._obstacle or not self._standbys:
            self.lost[NO_DRAIN if self._obstacle else NO_STANDBY] += 1
        elif reason:
            (self.at_risk if reason in _MOVED_ANYWAY else self.lost)[reason] += 1
        elif target not in fit or is_unproven:
            self.at_risk[REDIRECT_UNPROVEN if target in fit else NO_COPY] += 1
        else:
            self._moved[target] += 1

    def cost(self, *, sees_all: bool) -> StopCost:
        """The result. `sees_all` is false if charon may have clients that gossipsa does not know."""
        lost, at_risk = dict(+self.lost), dict(+self.at_risk)
        return StopCost(
            safe=sees_all and not (lost or at_risk or self._incomplete) and all(self._addresses.values()),
            moved=dict(sorted(self._moved.items())),
            lost=lost,
            at_risk=at_risk,
            addresses=self._addresses,
            incomplete=self._incomplete,
            obstacle=self._obstacle,
        )
