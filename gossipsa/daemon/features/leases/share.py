"""What a gateway tells the others about its part in a pool. No IO."""

from dataclasses import dataclass
from typing import NamedTuple

from gossipsa.daemon.features.leases.ledger import Bits, between


class Tenant(NamedTuple):
    """A client whose address another gateway serves too."""

    offset: int
    lessee: bytes
    """A digest of its identity."""
    rank: bytes
    """Lower for an older client."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Share:
    """One gateway's part in a pool."""

    served: Bits = 0
    """The addresses of its clients."""
    blocked: Bits = 0
    """Those of its copies."""
    claimed: Bits = 0
    """What its charon has leased, or may lease again."""
    allotted: Bits = 0
    """The further addresses that the others have left to it."""
    intent: Bits = 0
    """The addresses that it asks the others to leave to it."""
    fixed: Bits = 0
    """Its pools of the ha plugin."""
    top: int | None = None
    """Its charon's first unused address; None if it does not reserve leases in this pool."""
    is_holder: bool = False
    """New clients are expected there."""
    wants: int = 0
    """How many more free addresses it needs from the charons of others."""
    tenants: tuple[Tenant, ...] = ()
    is_current: bool = True
    """False if its charon is down, or if the gateway is absent. Its addresses can then be borrowed."""
    is_late: bool = False
    """It has not answered the last question. The asker sets this."""

    def next_addresses(self, count: int) -> Bits:
        """The first unused addresses of its charon."""
        return 0 if self.top is None else between(self.top, self.top + count)
