"""Events in words, for those who do not know the names by heart."""

from __future__ import annotations

_PHRASES = {
    "client-connected": "connected here",
    "client-gone": "its IKE_SA was deleted",
    "client-adopted": "found again after a start of gossipsa",
    "client-restored": "put back into the restarted IKE daemon",
    "client-lost": "lost by the IKE daemon, and nothing is left in the kernel",
    "client-replaced": "connected anew: the earlier connection is given up",
    "client-released": "an earlier start had it: it is given up",
    "redirect-sent": "redirecting it from {gateway} to this gateway",
    "redirect-unsent": "the redirect from {gateway} could not be sent",
    "client-moved": "answered: taken over from {gateway}",
    "client-activated": "served here, after {gateway}",
    "client-silent": "did not answer when it was told to leave {gateway}",
    "client-refused": "answered that it does not leave {gateway}",
    "client-held": "could not be taken over from {gateway}: tried again later",
    "client-given-up": "given up: {gateway} had it, and it never answered",
    "client-failed": "could not be put into the IKE daemon or the kernel",
    "client-yielded": "left to another gateway",
    "client-handed-over": "moved to {gateway} by plan",
    "client-kept": "was to be moved, and stayed",
    "client-rekeyed": "rekeyed after the takeover",
    "client-astray": "speaks to a gateway that only has its copy; {gateway} is told",
    "client-ahead": "is a request further than its record",
    "answer-lost": "repeats a request that its former gateway had answered",
    "ticket-taken": "brought its ticket, as {gateway} does not answer",
    "ticket-refused": "somebody brought the ticket of a client of {gateway}, and was refused",
    "claim-unanswered": "another holder of its record did not answer",
    "address-clash": "was leased an address that a moved client has",
    "gateway-alive": "{gateway} is alive",
    "gateway-suspected": "{gateway} does not answer",
    "gateway-failed": "{gateway} is taken for dead",
    "gateway-refuted": "{gateway} is alive after all",
    "gateway-restarted": "gossipsa started anew on {gateway}",
    "gateway-left": "{gateway} said goodbye",
    "takeover-begun": "begins to take the clients of {gateway} over",
    "takeover-vetoed": "leaves the clients of {gateway} where they are: its IKE daemon answers",
    "clients-left-behind": "cannot take these clients of {gateway} over",
    "no-lane": "has no sequence numbers of its own for a client of {gateway}: it is rekeyed first",
    "copies-expired": "drops the copies of clients of {gateway}, which has been gone for long",
    "daemon-started": "gossipsa started",
    "daemon-stopping": "gossipsa stops",
    "drained": "has no client left",
    "check-failed": "found something wrong with itself",
    "replicas-chosen": "chose where copies of its clients go",
    "stalled": "stood still",
    "gateway-half-dead": "something passes to or from {gateway}, and not everything",
    "gateway-whole": "everything passes to and from {gateway} again",
    "gateway-flapping": "{gateway} comes and goes",
    "gateway-steady": "{gateway} is steady again",
    "gateway-expelled": "the identity of {gateway} does not count any more",
    "ike-daemon-started": "its IKE daemon started",
    "ike-daemon-stopped": "its IKE daemon is gone",
    "mesh-unreachable": "reaches no other gateway",
    "mesh-reached": "reaches other gateways again",
}


def phrase(event: str, gateway: str) -> str:
    """What an event says; its name if that says all."""
    return _PHRASES.get(event, event if not gateway else f"{event} {{gateway}}").replace(
        "{gateway}", gateway or "another gateway"
    )
