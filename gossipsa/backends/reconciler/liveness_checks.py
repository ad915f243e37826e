"""Answers the liveness checks of clients that wait for their import.

A check changes nothing but the message ID. If each one forced an import, the checks of thousands of clients
would arrive faster than the IKE daemon imports, and the clients that roam or rekey would wait behind them.
"""

from gossipsa.backends.reconciler.entry import Entry, KernelOnly, Serving, Step
from gossipsa.backends.reconciler.host import Host
from gossipsa.core.model.inputs import CheckAnswered
from gossipsa.ikev2.header import decode_header
from gossipsa.ikev2.liveness_checks import response_to_check
from gossipsa.ipsec.security_association import MESSAGE_ID_MAX


def answer_kept_check(host: Host, entry: Entry) -> None:
    """Answer a kept liveness check, and have the client imported with the next message ID.

    No step may be working on the client. The core sends the response, unless the session has just ended.
    """
    phase, ike_sa = entry.phase, entry.state.ike_sa
    if not isinstance(phase, KernelOnly) or not phase.importing.requests or not _may_answer(host, entry):
        return
    importing, expected = phase.importing, ike_sa.message_id_responder
    for request in importing.requests:
        # Only the IKE daemon follows a client that roams, or whose NAT mapping has changed.
        if (request.source, request.destination) != (ike_sa.remote, ike_sa.local):
            continue
        # A higher ID shows that the record has missed a request, which may have been a rekey.
        if decode_header(request.data).message_id != expected or expected >= MESSAGE_ID_MAX:
            continue
        is_forced = any(each and each.forces_encapsulation for each in host.scopes.policies_of(entry.state))
        if response := response_to_check(request.data, ike_sa, forces_encapsulation=is_forced):
            importing.answered = expected
            importing.requests[:] = (each for each in importing.requests if each.data != request.data)
            entry.state = entry.state.with_message_ids(
                initiator=ike_sa.message_id_initiator, responder=expected + 1
            )
            host.answers.append(CheckAnswered(client=entry.client, response=response))
            return


def _may_answer(host: Host, entry: Entry) -> bool:
    """False if the client may be better off reconnecting, or if the IKE daemon is about to answer it."""
    if entry.goal != Serving() or entry.unusable or entry.is_suspect or entry.failures(Step.IMPORT):
        return False
    return entry.order is None and not host.has_few_arrivals
