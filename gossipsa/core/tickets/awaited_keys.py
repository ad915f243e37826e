"""Repeats the rekey request for clients that have no traffic until then: they came by ticket, or lack a lane.

A client that is about to rekey its IKE_SA postpones a CHILD_SA rekey (RFC 7296 section 2.25), and the IKE
daemon would wait a long time before retrying. A client that keeps refusing is told to reconnect,
or has its CHILD_SA deleted if it does not support that.

The IKE daemon does not report a refusal, but the client's response shows it. Waiting is then pointless.
So it is for a client that has moved without any CHILD_SA, because gossipsa had missed their keys. Its
liveness checks are answered, so it would not notice.
"""

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.rekeying import Need, Rekeying
from gossipsa.core.failover.takeover.last_resort import LastResort
from gossipsa.errors import CallerError
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.reconnect import REDIRECT_SUPPORTED
from gossipsa.ikev2.registry import ExchangeType, NotifyType
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa

_FIRST_NS = 3_000_000_000
"""Delay before the first reminder: longer than a rekey takes while many clients fail over at once."""
_LONGEST_NS = 30_000_000_000
"""The reminders end before the pause exceeds this. If the client refuses, charon repeats each request
without end, so further reminders would only add to the load."""
_RETRIED = frozenset(
    {NotifyType.TEMPORARY_FAILURE, NotifyType.INVALID_KE_PAYLOAD, NotifyType.CHILD_SA_NOT_FOUND}
)
"""The errors after which the IKE daemon's next request can succeed."""


class AwaitedKeys(FailoverComponent):
    """Repeats the request three times with pauses that double, and gives up after 45 s."""

    def __init__(self, shared: FailoverDependencies, *, last_resort: LastResort) -> None:
        super().__init__(shared)
        self._last_resort = last_resort
        self._rekeying = Rekeying(shared)
        self._deadlines.on(Due.NEW_KEYS, self._ask_again)

    def asked(self, context: ClientContext, *, now_ns: int) -> None:
        """Schedule the first reminder after a rekey was requested, if the client has unusable keys."""
        if context.installed.unusable or _lacks_child(context):
            context.installed.rekey_wait_ns = _LONGEST_NS if _lacks_child(context) else _FIRST_NS
            # The first request may have been put off.
            put_off_ns = context.evidence.awaits_response_ns if context.installed.unusable else 0
            self._deadlines.set(
                Due.NEW_KEYS, context, put_off_ns if now_ns < put_off_ns else now_ns + _FIRST_NS
            )

    def ike_received(self, context: ClientContext, header: Header, data: bytes, *, now_ns: int) -> None:
        """Skip the remaining reminders if this message refuses the rekey."""
        installed = context.installed
        if not _is_blocked(context) or installed.rekey_wait_ns >= _LONGEST_NS:
            return
        if _is_refusal(header, data, context.ike_sa):
            installed.rekey_wait_ns = _LONGEST_NS
            self._deadlines.set(Due.NEW_KEYS, context, now_ns + _FIRST_NS)
            if context.ike_sa.extensions & REDIRECT_SUPPORTED:
                # strongSwan creates no CHILD_SA after a DELETE, and would reconnect without one.
                return
            # Windows creates a new one, and so keeps its session. A site might replace only some of several.
            if context.record.virtual_addresses or len(context.record.keys) == 1:
                installed.owes_child = True
                self._replace(context, now_ns, by_deletion=True)

    def _replace(self, context: ClientContext, now_ns: int, *, by_deletion: bool) -> None:
        spis = sorted(context.installed.unusable)
        self._rekeying.children(context, spis, Need.BLOCKED, by_deletion=by_deletion, now_ns=now_ns)

    def _ask_again(self, context: ClientContext, now_ns: int) -> None:
        installed = context.installed
        has_unusable = installed.unusable and (context.record.keys or installed.rekey_wait_ns >= _LONGEST_NS)
        if not has_unusable and not _lacks_child(context):
            return
        is_waiting = self._rekeying.why_not_rekey(context, Need.BLOCKED, now_ns=now_ns)
        if is_waiting or (_lacks_child(context) and context.has_question):
            # Silence is no refusal. Nor can a client ask for a CHILD_SA while another request is pending.
            self.asked(context, now_ns=now_ns)
            return
        installed.rekey_wait_ns = 2 * installed.rekey_wait_ns
        is_last = installed.rekey_wait_ns > _LONGEST_NS
        has_expired = installed.unusable <= installed.expired
        lack = "its key has reached its lifetime" if has_expired else "it has no sequence numbers left"
        why = f"{lack}, and was not rekeyed. charon's log shows why the rekey failed"
        if not has_unusable:
            why = "its CHILD_SAs could not be moved, and it has created no new one"
        if is_last and self._last_resort.reconnect(context, why, applies=_is_blocked, now_ns=now_ns):
            if installed.rekey_wait_ns <= 2 * _LONGEST_NS:
                self._outbox.report("rekey-overdue", client=context.client, detail=why)
            # A client that misses the request gets another one.
            self._deadlines.set(Due.NEW_KEYS, context, now_ns + _LONGEST_NS)
            return
        if context.record.keys:
            self._replace(context, now_ns, by_deletion=is_last)
        if not is_last:
            self._deadlines.set(Due.NEW_KEYS, context, now_ns + installed.rekey_wait_ns)
        else:
            detail = (
                "the client has no traffic and was not rekeyed, so its CHILD_SAs are deleted. If it creates "
                "no new ones, reconnect it. charon's log shows why the rekey failed"
            )
            self._outbox.report("rekey-overdue", client=context.client, detail=detail)


def _is_refusal(header: Header, data: bytes, ike_sa: IkeSa) -> bool:
    """True for the client's authentic and final refusal of the IKE daemon's latest CREATE_CHILD_SA."""
    is_latest = header.is_response and header.message_id >= ike_sa.message_id_initiator - 1
    if not is_latest or header.exchange != ExchangeType.CREATE_CHILD_SA:
        return False
    try:
        message = open_message(data, ike_keys_of(ike_sa))
    except IkeMessageError, CallerError:
        return False
    return message.is_initiator != ike_sa.we_initiated and any(
        isinstance(each, Notify) and each.is_error and each.type not in _RETRIED for each in message.payloads
    )


def _is_blocked(context: ClientContext) -> bool:
    """True for an owned client without usable keys, unless another gateway may be serving it."""
    lacks_keys = bool(context.installed.unusable) or _lacks_child(context)
    return context.is_ours and lacks_keys and not context.is_contested


def _lacks_child(context: ClientContext) -> bool:
    return context.installed.owes_child and context.record.state.is_bare
