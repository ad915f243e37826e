"""Recognises the clients of a routed service address that have been silent since their owner failed.

That owner may be alive at another site, and still serve them. ESP from here would advance their replay
windows, and make them drop its packets. So the address's holder keeps only their records, and takes each over
on its first packet. This is the normal state of a phone that sleeps, and no failure.
"""

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent
from gossipsa.core.failover.takeover.serving import why_wait_is_normal
from gossipsa.core.failover.takeover.serving_facts import ClientFacts, Step
from gossipsa.identifiers import IpAddress

_HOLDS = 24
"""The records of a routed address are kept so many times as long as others: by default for a day."""
_HOLD_MAX_NS = 24 * 3_600 * 10**9


class Sleepers(FailoverComponent):
    """Answers questions about takeovers, and changes nothing."""

    def hold_ns(self, address: IpAddress) -> int:
        """Return how long to keep the record of a client of this gateway address without an owner."""
        if not self._advertised_addresses.is_routed(address):
            return self._settings.hold_ns
        return min(_HOLDS * self._settings.hold_ns, _HOLD_MAX_NS)

    def is_asleep(self, context: ClientContext) -> bool:
        """True for a silent client of a working address, and for any that is left to another holder."""
        # Only the steps that send depend on the time.
        return why_wait_is_normal(ClientFacts(self._shared, context, Step.QUEUE, now_ns=0)) is not None
