"""Repeats the activation of a client that the IKE daemon has imported, but failed to activate.

The client has traffic, but its IKE_SA stays passive. It could neither rekey nor roam, and would reconnect
when its next IKE request times out.
"""

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.effects import ActivateClient
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import IkeSa

_DELAYS_NS = tuple(seconds * 1_000_000_000 for seconds in (1, 2, 4, 8))
"""The retries end, because a misconfigured IKE daemon fails them all."""


class ActivationRetries(FailoverComponent):
    """Schedules the retries. A successful activation or restore ends them."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._deadlines.on(Due.ACTIVATION, self._retry)
        self._postponed: dict[ClientId, None] = {}
        """While the IKE daemon is down or hangs, the clients that wait for it."""

    def retry_postponed(self, *, resumed: bool, now_ns: int) -> None:
        """Retry in an IKE daemon that has only hung. A restarted one gets all clients by a restore."""
        postponed, self._postponed = self._postponed, {}
        for context in filter(None, map(self._contexts.ours, postponed if resumed else ())):
            self._deadlines.set(Due.ACTIVATION, context, now_ns)

    def failed(self, context: ClientContext, *, now_ns: int) -> None:
        """Handle a failed activation of an owned client."""
        failures = context.installed.activation_failed(context.ike_sa)
        if self._ike_daemon.is_stopped:
            self._postponed[context.client] = None
        elif failures <= len(_DELAYS_NS):
            self._deadlines.set(Due.ACTIVATION, context, now_ns + _DELAYS_NS[failures - 1])

    def _retry(self, context: ClientContext, now_ns: int) -> None:
        installed = context.installed
        if not context.is_ours or installed.is_lost or installed.passive is None:
            return
        if not _is_passive(installed.passive, context.ike_sa):
            # mark: late-activation-noticed
            self._notifications.client_activated(context.client, now_ns)
        # A skip activates too, and this would set the IKE daemon's message ID back after it.
        elif not context.is_skipping:
            record = context.record
            # mark: activation-repeated
            self._outbox.do(
                ActivateClient(
                    client=record.client,
                    epoch=record.epoch,
                    state=record.state,
                    message_id_initiator=context.ike_sa.message_id_initiator,
                    stays_blocked=bool(installed.unusable),
                )
            )


def _is_passive(failed: IkeSa, now: IkeSa) -> bool:
    """False if the IKE_SA was rekeyed or has sent a request since the failure. It must then keep its IDs.

    The ID of the client's next request proves nothing, because gossipsa corrects it on a passive IKE_SA too.
    """
    return (failed.spis, failed.message_id_initiator) == (now.spis, now.message_id_initiator)
