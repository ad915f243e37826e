"""May this gateway serve this client now? `why_not_serve` decides, for groups, crowds and single clients.

Serving too early is worse than serving late. An owner that is declared dead may be alive, with newer keys.
A request from here would take its client away, and ESP from here would advance the client's replay window
past the owner's sequence numbers. So before each `Step`, a takeover asks three things:

1. Has the owner stopped serving the client?
2. Is this gateway the right place, with the right record?
3. Do the client's packets arrive here?

The best evidence is the client's authentic response, which commits the takeover (rule R7). But a phone that
sleeps gives none, and a plain gateway would keep its session. So the holder of a service address may do
without it (rule R14). That ownership is **presumed** until the client confirms it (quiet_clients.py), and
loses to any newer state (stale_copies.py).

Nothing here changes any state. serving_facts.py supplies the facts, and takeovers.py, retries.py and
groups.py act on the answer. Which replica goes first is decided in priority.py and claims.py.
"""

from enum import Enum

from gossipsa.core.failover.takeover.serving_facts import ClientFacts, Facts, GroupFacts, Step

_UNHEARD_NS = 400_000_000
"""How long to wait for any packet from the client. No message ID is used during that time."""
_UNANSWERED_NS = 2_500_000_000
"""How long to wait for the response once a request was sent: enough to try the likely message IDs."""


class Reason(Enum):
    """Why a client is not served here yet. `gossipsa explain` shows the text, and its JSON the code."""

    OWNER_ANSWERS = "charon on the client's owner answers, and may be serving the client"
    OWNER_ALIVE = "the client's owner is alive, and has not released the client"
    OWNER_MAY_RELEASE = "the client's owner is back, and may have newer keys"

    ADDRESS_ELSEWHERE = "it does not hold the client's service address"
    RECORD_OUTDATED = "the client has rekeyed its IKE_SA or roamed during this attempt"
    CLAIM_REFUSED = "another replica has refused its claim"
    CHARON_DOWN = "its charon is down"
    GROUP_TIMED_OUT = "the takeover of the client's group has timed out"

    ADDRESS_CONTESTED = "it is not yet the only holder of the client's service address"
    ADDRESS_UNPROVEN = "the client's packets may still be going to another gateway"
    AWAITING_ANSWER = "the client has not answered yet"
    FROM_TICKET = "the record comes from a ticket, so the client has to answer first"
    MAY_HAVE_ENDED = "the session may have ended, so the client has to answer first"
    MAY_BE_REPLACED = "a newer connection may have replaced this one, so the client has to answer first"
    ASLEEP = "the client has been silent since its owner failed, and is taken over when it sends a packet"

    @property
    def code(self) -> str:
        return self.name.lower().replace("_", "-")

    @property
    def awaits_client(self) -> bool:
        """True if only evidence is missing, so that the takeover should go on contacting the client."""
        return self in _LACK_OF_EVIDENCE


_LACK_OF_EVIDENCE = (
    Reason.OWNER_MAY_RELEASE,
    Reason.ADDRESS_CONTESTED,
    Reason.ADDRESS_UNPROVEN,
    Reason.AWAITING_ANSWER,
    Reason.FROM_TICKET,
    Reason.MAY_HAVE_ENDED,
    Reason.MAY_BE_REPLACED,
    Reason.ASLEEP,
)


def why_not_serve(facts: ClientFacts | GroupFacts) -> Reason | None:
    """Return the first reason against the takeover's next step, or None if it may take that step now."""
    return _owner_may_serve(facts) or _cannot_serve_here(facts) or _lacks_evidence(facts)


# 1. Has the owner stopped serving the client?


def _owner_may_serve(facts: ClientFacts | GroupFacts) -> Reason | None:
    if facts.step.sends and not facts.may_contact:
        # This gateway was the one that was cut off. Its path to the clients is back before the mesh is.
        return Reason.OWNER_ANSWERS
    if facts.is_released:
        # The owner has deleted its SAs, as in a drain.
        return None
    if isinstance(facts, GroupFacts):
        # The owner had only stalled. Each client is then judged by itself.
        return Reason.OWNER_ALIVE if facts.has_owner_returned else None
    if facts.step is Step.QUEUE and facts.is_owner_alive:
        # The owner has refuted its death, or has restarted and will adopt or release the client.
        return Reason.OWNER_ALIVE
    if facts.step is Step.COMMIT and facts.is_owner_responsive and _is_still_with_owner(facts):
        return Reason.OWNER_ALIVE
    return None


def _is_still_with_owner(facts: ClientFacts) -> bool:
    if facts.is_switchover:
        # The owner has asked for this redirect.
        return False
    if facts.address is not None:
        # The client follows its service address, which the owner has lost.
        return False
    # A client that has responded without echoing the cookie has already moved here.
    return not facts.has_responded


# 2. Is this gateway the right place, with the right record?


def _cannot_serve_here(facts: ClientFacts | GroupFacts) -> Reason | None:
    if facts.step.sends and facts.has_lost_address:
        # The address has moved on, and its new holder is waiting for this gateway's claim to end.
        return Reason.ADDRESS_ELSEWHERE
    if isinstance(facts, GroupFacts):
        return _group_has_failed(facts)
    if not facts.step.sends and not facts.is_switchover and facts.lacks_address:
        # A redirect to this gateway's own address would part the client from its service address for good.
        return Reason.ADDRESS_ELSEWHERE
    # mark: outdated-redirect-ended
    if facts.step is Step.COMMIT and facts.is_outdated:
        # The client did that with its owner behind a partition, whose copy has only now arrived.
        return Reason.RECORD_OUTDATED
    return None


def _group_has_failed(facts: GroupFacts) -> Reason | None:
    """A group handles no errors. Its clients continue singly, where each of these has its retry."""
    if facts.is_claim_refused:
        return Reason.CLAIM_REFUSED
    if facts.is_charon_down:
        return Reason.CHARON_DOWN
    if facts.has_timed_out:
        return Reason.GROUP_TIMED_OUT
    return None


# 3. Do the client's packets arrive here?


def _lacks_evidence(facts: ClientFacts | GroupFacts) -> Reason | None:
    if isinstance(facts, GroupFacts):
        return _group_lacks_path(facts)
    if facts.step is Step.COMMIT:
        return _must_answer(facts) or _may_not_presume(facts)
    if facts.step is Step.QUEUE and _was_unheard(facts):
        # Another attempt would find the same silence, and use up an epoch.
        return Reason.ASLEEP
    return None


def _group_lacks_path(facts: GroupFacts) -> Reason | None:
    if facts.has_started:
        return None
    if facts.address is None:
        # These clients are redirected, and each gets its traffic only after its own response (rule R7).
        return None
    if not facts.is_sole_holder:
        # A response might reach the other holder, whose charon would then delete the IKE_SA.
        return Reason.ADDRESS_CONTESTED
    if facts.needs_answers:
        # The same as with redirects: at a routed address, one client's path says nothing about the others.
        return None
    if facts.is_address_reached:
        # One client's packet shows where the network delivers the address (rule R10).
        return None
    if not facts.is_released and not facts.has_tested_paths:
        # Some client may still answer a path test.
        return Reason.AWAITING_ANSWER
    return _may_be_served_elsewhere(facts)


def _must_answer(facts: ClientFacts) -> Reason | None:
    """The clients that are never presumed, however long they are silent."""
    if facts.address is None:
        # Only the answer to a redirect shows that the client sends to this gateway's own address.
        return Reason.AWAITING_ANSWER
    if facts.is_from_ticket:
        # A ticket can be replayed, and its record needs a rekey before any traffic.
        return Reason.FROM_TICKET
    if facts.is_switchover:
        # The owner serves the client until it has answered.
        return Reason.AWAITING_ANSWER
    if facts.may_have_ended:
        # The client left charon while gossipsa was stopped, so this would revive a closed session.
        return Reason.MAY_HAVE_ENDED
    if facts.has_reconnected:
        # The device gave up during the outage, and has a new session.
        return Reason.MAY_BE_REPLACED
    return None


def _may_not_presume(facts: ClientFacts) -> Reason | None:
    if not facts.is_sole_holder:
        # The client's packets may be going to the other holder, so its silence means nothing.
        return Reason.ADDRESS_CONTESTED
    if not facts.is_in_crowd and facts.silent_ns < (_UNANSWERED_NS if facts.is_asked else _UNHEARD_NS):
        # The client may still answer. A crowd is asked only later: see confirmations.py.
        return Reason.AWAITING_ANSWER
    if not facts.is_released and facts.is_owner_running:
        # The owner was only cut off. It will release the client, with any newer keys.
        return Reason.OWNER_MAY_RELEASE
    if reason := _may_be_served_elsewhere(facts):
        return reason
    if facts.has_later_connection:
        # The SAs that are installed last get the traffic of both connections.
        return Reason.MAY_BE_REPLACED
    return None


def _may_be_served_elsewhere(facts: Facts) -> Reason | None:
    """Rule R14: whether clients that have sent nothing may be served at their service address."""
    if facts.is_released:
        # At a routed address, a standby beyond a partition may have taken the client.
        return None if facts.may_serve_released else Reason.ADDRESS_UNPROVEN
    if not facts.may_serve_unheard:
        # The owner may be alive at another site, or this gateway may be the one that is cut off.
        return Reason.ADDRESS_UNPROVEN
    return None


def _was_unheard(facts: ClientFacts) -> bool:
    """True if the last attempt, from a routed address that is still here, ended without any packet."""
    if facts.has_failed_to_install or not facts.found_no_path:
        return False
    if facts.is_released and facts.may_serve_released:
        # The next attempt presumes the client.
        return False
    return facts.is_address_routed and facts.is_sole_holder


# Is the wait an outage?


def why_wait_is_normal(facts: ClientFacts) -> Reason | None:
    """Return why a client that is not served here needs no alarm, or None. This permits nothing."""
    if not facts.is_copy_routed:
        # At any other address, the holder presumes silent clients.
        return None
    if facts.does_address_answer:
        # Only the link between the sites has failed.
        return Reason.OWNER_ANSWERS
    if facts.has_reconnected and not facts.has_failed_to_install:
        return Reason.MAY_BE_REPLACED
    if facts.has_waited_for_other_holder:
        # That holder reports the client.
        return Reason.ADDRESS_ELSEWHERE
    if facts.is_between_attempts and _was_unheard(facts) and facts.is_address_used:
        # A phone sleeps. But if no client at all has reached the address, its route may be missing.
        return Reason.ASLEEP
    return None
