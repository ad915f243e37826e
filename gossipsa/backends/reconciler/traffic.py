"""The packets that one of a client's policies matches, and the block that takes this policy's place."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from gossipsa.backends.child_policies import ChildPolicy
from gossipsa.backends.kernel.backend import OutboundBlock
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.kernel.scope import PLAIN, Scope
from gossipsa.backends.reconciler.client_parts import block_of
from gossipsa.core.model.ineligible_reasons import IneligibleReason

_WIDEST_PRIORITY, _PER_PREFIX_BIT, _FOR_PORTS_MAX = 400_000, 512, 387
"""Source: strongSwan, src/libcharon/plugins/kernel_netlink/kernel_netlink_ipsec.c, get_priority()."""
_UNBLOCKABLE = IneligibleReason.SELECTORS.because(
    "both traffic selectors cover all addresses, and the standby's swanctl.conf or ipsec.conf gives the "
    "child no outbound mark or if_id; set one, or narrow local_ts or remote_ts"
)


@dataclass(slots=True, unsafe_hash=True)
class Traffic:
    """Packets from `local`, or from anywhere, to `remote`. Never changed, but freezing would be slower."""

    remote: Prefix
    local: Prefix | None
    scope: Scope = PLAIN
    policy: ChildPolicy | None = field(default=None, compare=False)
    """None if no file configures the child. Its block must then precede every policy, in every scope."""

    def block(self) -> OutboundBlock:
        wide = block_of((self.remote, self.local))
        if self.policy is None and self.scope == PLAIN:
            return wide
        return OutboundBlock(wide.destinations, wide.sources, self.scope, self._block_priority())

    def _block_priority(self) -> int:
        """Return a priority just ahead of the policy, so that narrower tunnels and shunts keep working."""
        if self.policy is None or self.remote.length == self.remote.width:
            return 0
        bits = self.remote.length + (self.local.length if self.local else 0)
        return (self.policy.priority or _WIDEST_PRIORITY - bits * _PER_PREFIX_BIT - _FOR_PORTS_MAX) - 1

    def as_listed(self) -> Traffic:
        """Return it as the kernel lists its block: a source that covers all addresses is no source."""
        if self.local is None or self.local.length:
            return self
        return Traffic(self.remote, None, self.scope, self.policy)

    def displaces(self, other: Traffic) -> bool:
        """Tell whether this traffic's policy or block would take the place of the other's policy."""
        if self.policy is None:
            return self.remote.holds(other.remote) and self.shares_sources(other)
        if self.scope != other.scope or self.scope.is_unique or self.remote != other.remote:
            return False
        is_host = self.remote.length == self.remote.width
        return self.shares_sources(other) if is_host else self.local == other.local

    def shares_sources(self, other: Traffic) -> bool:
        return self.local is None or other.local is None or self.local.overlaps(other.local)


def why_unblockable(traffic: Iterable[Traffic]) -> str | None:
    """Return a reason if a block would cut off the gateway itself."""
    for each in traffic:
        if not each.remote.length and each.scope == PLAIN and each.as_listed().local is None:
            return _UNBLOCKABLE
    return None
