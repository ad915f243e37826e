"""Recognises the clients of a routed service address that have been silent since their owner failed.

That owner may be alive at another site, and still serve them. ESP from here would advance their replay
windows, and make them drop its packets. So the address's holder keeps only their records, and takes each over
on its first packet. This is the normal state of a phone that sleeps, and no failure.
"""

from __future__ import annotations

from gossipsa.core.failover._state.client_context import ClientContext
from gossipsa.core.failover._state.part import FailoverComponent
from gossipsa.core.failover._state.states import State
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

    def is_unheard(self, context: ClientContext) -> bool:
        """True if the last attempt, from a routed address that is still here, ended without any packet."""
        attempt, addresses = context.attempt, self._advertised_addresses
        address, redirect = attempt.with_address, attempt.redirect
        if address is None or redirect is None or attempt.failure:
            return False
        if attempt.released and addresses.may_serve_released(address):
            return False
        return redirect.lacks_path and addresses.is_routed(address) and addresses.is_held_alone(address)

    def is_asleep(self, context: ClientContext) -> bool:
        """True for a silent client of a working address, and for any that is left to another holder.

        If no client at all has reached the address, its route may be missing, so silence is a failure.
        """
        kept, addresses = self._store.peek(context.client), self._advertised_addresses
        if kept is None or not addresses.is_routed(kept.address):
            return False
        if kept.address in addresses.answering():
            return True
        if context.attempt.may_be_replaced and not context.attempt.failure:
            return True
        if context.state is State.WAITING:
            has_waited = context.attempt.held_until_ns is not None
            return has_waited and addresses.has_other_holder(kept.address)
        is_between_attempts = context.state in (State.REMOVING, State.HELD)
        return is_between_attempts and self.is_unheard(context) and addresses.is_used(kept.address)
