"""Restores the traffic of a service address's clients before they have answered (rule R10).

An IKE exchange with each client costs several times as much as installing its SAs. But if the network
delivers an address to one gateway at a time, a packet from any client shows that all of them arrive here.
Their outbound traffic is then unblocked at once, and the exchanges that transfer the ownership follow.

Such a takeover may send ESP and still fail. Its sequence numbers then count as used: see `end`.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice

from gossipsa.core.failover._state.client_context import ClientContext
from gossipsa.core.failover._numbering.numbers import TakerNumbers
from gossipsa.core.failover._state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.effects import StartForwarding
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, GatewayInstance, IpAddress

_STARTED_AT_ONCE = 128


class EarlyForwarding(FailoverComponent):
    """Decides which installed clients get traffic before their response, and when.

    Args:
        before_sending: called with a client's owner before anything is sent to the client.
    """

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        numbers: TakerNumbers,
        before_sending: Callable[[GatewayInstance], None],
    ) -> None:
        super().__init__(shared)
        self._numbers = numbers
        self._before_sending = before_sending
        self._blocked: dict[IpAddress, dict[ClientId, ClientContext]] = {}
        """By service address, the installed clients that wait for a packet to arrive there."""

    def applies_to(self, context: ClientContext, record: ClientRecord) -> bool:
        """Tell whether a client that is about to be installed may get traffic before its response.

        The record must be recent and unrivalled. The routes of a stale one would draw traffic away from the
        peer's live connection, and only the response shows which connection that is.
        """
        attempt = context.attempt
        return (
            attempt.with_address is not None
            and self._advertised_addresses.is_in_one_place
            and not (attempt.is_quiet or attempt.is_brought or attempt.consented)
            and attempt.held_until_ns is None
            and attempt.redirect is None
            and all(key.outbound_spi in attempt.ranges for key in record.keys)
            and bool(record.state.ike_sa.virtual_addresses)
            and self._store.is_unrivalled(context.client)
        )

    @property
    def is_waiting(self) -> bool:
        """True while an installed client is still blocked."""
        return bool(self._blocked)

    @property
    def has_due(self) -> bool:
        """True if `start_due` has work."""
        return any(map(self._advertised_addresses.is_reached, self._blocked))

    def installed(self, context: ClientContext) -> None:
        """Have `start_due` unblock a client, as soon as packets arrive at its address."""
        address = context.attempt.with_address
        if context.attempt.forwards_early and address is not None:
            self._blocked.setdefault(address, {})[context.client] = context

    def start_due(self) -> None:
        """Unblock a batch of the clients of each address at which a packet has just arrived."""
        for address in [*filter(self._advertised_addresses.is_reached, self._blocked)]:
            for context in [*islice(self._blocked[address].values(), _STARTED_AT_ONCE)]:
                self.stop_waiting(context)
                self._start(context)

    def stop_waiting(self, context: ClientContext) -> None:
        """Do not unblock the client early, unless that has already happened."""
        address = context.attempt.with_address
        if address is not None and (waiting := self._blocked.get(address)) is not None:
            waiting.pop(context.client, None)
            if not waiting:
                del self._blocked[address]

    def end(self, context: ClientContext) -> None:
        """Note that a takeover's SAs are deleted. If they could send, later SAs get other numbers."""
        self.stop_waiting(context)
        attempt = context.attempt
        if attempt.is_forwarding:
            assert attempt.record is not None
            # mark: forwarded-numbers-spent
            self._numbers.spend(attempt, attempt.record)
        attempt.end_forwarding()

    def _start(self, context: ClientContext) -> None:
        attempt, state = context.attempt, context.installed.provisional
        assert attempt.record is not None
        assert state is not None
        if not attempt.is_owner_aware and attempt.owner != self._me.gateway:
            self._before_sending(GatewayInstance(attempt.owner, attempt.base.boot))
        attempt.begin_forwarding()
        self._outbox.do(
            StartForwarding(
                client=context.client,
                epoch=attempt.epoch,
                state=state,
                route_offset=attempt.record.route_offset,
            )
        )
