"""Decides when the holder of a service address owns a client that does not answer (rule R14).

No other gateway can serve such a client, and a plain gateway would keep it. The ownership is **presumed**
until the client confirms it (quiet_clients.py), and loses to any newer state (stale_copies.py).
At a routed address, that needs the former owner's release: see sleepers.py.
"""

from __future__ import annotations

from collections.abc import Iterable

from gossipsa.core.failover._state.attempt import TakeoverAttempt
from gossipsa.core.failover._state.client_context import ClientContext
from gossipsa.core.failover._state.part import FailoverComponent
from gossipsa.core.model.members import is_running
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.peer_index import may_be_one
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress
from gossipsa.wire._capabilities import Capability

_UNHEARD_NS = 400_000_000
"""How long to wait for any packet from the client. No message ID is used during that time."""
_UNANSWERED_NS = 2_500_000_000
"""How long to wait for the response once a request was sent: enough to try the likely message IDs."""


class Presuming(FailoverComponent):
    """The conditions for a commit without the client's response."""

    def note_address(self, context: ClientContext, now_ns: int) -> None:
        """Count a client's silence only from the time at which its packets could arrive here."""
        address, phase = context.attempt.with_address, context.attempt.redirecting
        if address is None or not self._advertised_addresses.is_held_alone(address):
            phase.held_ns = None
        elif phase.held_ns is None:
            phase.held_ns = now_ns
            if context.attempt.redirect is not None:
                context.attempt.redirect.begin_again()

    def is_due(self, context: ClientContext, now_ns: int) -> bool:
        """True if a client in `redirecting` is to be committed now."""
        attempt = context.attempt
        address, record, redirect = attempt.with_address, attempt.record, attempt.redirect
        if address is None or record is None or redirect is None:
            # Only the answer to a redirect shows that the client sends to this gateway's own address.
            return False
        if attempt.is_brought:
            # A ticket can be replayed, and its record needs a rekey before any traffic.
            return False
        if attempt.consented:
            # In a switchover, the owner serves the client until it has answered.
            return False
        if attempt.may_have_ended:
            # The client left charon while gossipsa was stopped, so this would revive a closed session.
            return False
        if attempt.may_be_replaced:
            return False
        if (held_ns := attempt.redirecting.held_ns) is None:
            # The client's packets may be going to another holder.
            return False
        is_asked = redirect.end_message_id or redirect.has_path
        if not attempt.is_in_crowd and now_ns - held_ns < (_UNANSWERED_NS if is_asked else _UNHEARD_NS):
            # The client may still answer. A crowd is asked only later: see confirmations.py.
            return False
        return self._is_without_owner(attempt, address, record) and not self._may_be_replaced(record)

    def _is_without_owner(self, attempt: TakeoverAttempt, address: IpAddress, record: ClientRecord) -> bool:
        if attempt.released:
            return self._advertised_addresses.may_serve_released(address)
        if is_running(self._peers, GatewayInstance(attempt.owner, attempt.base.boot)):
            # The owner was only cut off. It may have newer keys, and will release the client with them.
            return False
        return self.is_allowed(address, attempt.owner, record.replicas)

    def is_allowed(self, address: IpAddress, owner: GatewayName, replicas: Iterable[GatewayInstance]) -> bool:
        """True if silent clients of an owner that is declared dead may be served at the address.

        That owner may be alive with newer keys. An older release would give them up for a higher epoch.
        """
        names = (owner, *(each.gateway for each in replicas))
        return self._advertised_addresses.may_serve_unheard(address) and all(
            self._peers.can(name, Capability.PRESUMPTION) for name in names
        )

    def _may_be_replaced(self, record: ClientRecord) -> bool:
        """True if a connection that is served here, or was active later, has the same traffic.

        The SAs that are installed last get that traffic, so only the client's answer can justify them.
        """
        index, store, state = self._replicator.index, self._store, record.state
        served = (each.record for each in map(self._replicator.get, index.of_peer(state)) if each)
        if any(may_be_one(each.state, state) for each in served):
            return True
        if index.with_any_address(record.virtual_addresses):
            return True
        rivals = [each for each in store.predecessors(record) if may_be_one(each.state, state)]
        rivals += [each for address in record.virtual_addresses for each in store.of_address(address)]
        return any(store.activity(each.client) > store.activity(record.client) for each in rivals)
