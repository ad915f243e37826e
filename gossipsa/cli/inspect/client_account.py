"""Describes one client for people: its owner, and what would happen if the owner failed."""

from collections.abc import Iterator

import msgspec

from gossipsa.cli.common.times import duration, local_time, now_s
from gossipsa.cli.inspect.found_client import FoundClient
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.plain_text import form_for, plural
from gossipsa.status import AttachmentStatus

_TAKEOVERS = {
    "waiting": "is waiting for its turn to take over the client",
    "claiming": "is agreeing with the other replicas which of them takes over the client",
    "queued": "has queued the client for takeover",
    "installing": "is installing the client's SAs",
    "ready": "has installed the client's SAs, and will contact it after installing the other clients",
    "redirecting": "has contacted the client, and is waiting for its answer",
    "activating": "is completing the takeover: the client has answered",
    "yielded": "is leaving the client to another standby",
    "removing": "has abandoned this takeover attempt, and is removing the client's SAs",
    "held": "could not take over the client, and will try again",
}
_VALUE_CHARACTERS_MAX = 80
_REASONS = "docs/troubleshooting.md explains each reason and its remedy."


class Remark(msgspec.Struct, frozen=True):
    """One line about a client."""

    text: str
    is_warning: bool = False


def headline(client: FoundClient) -> str:
    """One sentence that says which gateway serves the client."""
    name = client.names[0] if client.names else client.client
    if client.status is None:
        return f"{name} is not connected: no gateway serves it or has a copy of its state"
    if client.owner_answers:
        return f"{name} is served by {client.owner}{_since(client.since)}"
    return f"{name} was last served by {client.owner}, which does not answer"


def particulars(client: FoundClient, *, with_values: bool = True) -> Iterator[tuple[str, str]]:
    """The client's details, each with a label. Attachments' values are for root only."""
    status = client.status
    if status is None:
        rows = [("Addresses", ", ".join(client.names[1:]))]
    else:
        rows = [
            ("Virtual IP", ", ".join(status.virtual_addresses)),
            ("Remote address", status.remote),
            ("Connection", f"{status.connection or 'unnamed'}, {plural(status.children, 'CHILD_SA')}"),
            ("IKE SPIs", status.ike_spis),
            ("Activity", "has not answered since it moved; rekeyed when it does" if status.presumed else ""),
        ]
    rows.append(("Client ID", client.client))
    rows += [("Attachment", _attachment_text(each, with_value=with_values)) for each in client.attachments]
    rows += [
        ("Replica", f"{copy.gateway}: {'ready to take over' if copy.usable else copy.because}")
        for copy in client.copies
    ]
    yield from ((label, text) for label, text in rows if text)


def _attachment_text(attachment: AttachmentStatus, *, with_value: bool) -> str:
    """The name and size of an attachment, and the start of its value as text or else in hexadecimal."""
    head = f"{attachment.name} ({plural(attachment.size_bytes, 'byte')})"
    if not (with_value and attachment.value):
        return head
    text = attachment.value.decode(errors="surrogateescape")
    if not text.isprintable():
        text = f"0x{attachment.value.hex()}"
    return f"{head}: {text[:_VALUE_CHARACTERS_MAX]}{'...' if len(text) > _VALUE_CHARACTERS_MAX else ''}"


def prospects(client: FoundClient) -> Iterator[Remark]:
    """Takeovers in progress, or what would happen if the client's owner failed now."""
    in_progress = {own: _TAKEOVERS[role] for own, role in client.roles.items() if role in _TAKEOVERS}
    in_progress |= {own: f"has not taken over the client: {each.cause}" for own, each in client.waits.items()}
    yield from (Remark(f"{own} {what}.") for own, what in in_progress.items())
    if not client.owner_answers or client.status is None:
        if client.status is not None and not in_progress:
            replicas, verb = ", ".join(client.roles), form_for(len(client.roles), "has", "have")
            yield Remark(f"{replicas} {verb} a copy of the client's state, but no takeover is in progress.")
        return
    for own in client.without_attachments:
        yield Remark(
            f"the copy on {own} has no attachments, so a takeover by {own} would lose them. If this "
            f"persists, upgrade gossipsa on {own}",
            is_warning=True,
        )
    unprotected = f"unprotected: if {client.owner} failed now, the client would have to reconnect"
    if reason := client.status.unprotected_because:
        yield Remark(f"{unprotected} ({reason})", is_warning=True)
        yield Remark(_REASONS)
    elif client.taker and client.status.nat == "closed":
        yield Remark(f"If {client.owner} failed now, {client.taker} would try to take over.")
        yield Remark(
            f"the client's NAT may block the redirect from {client.taker}. Use a service address or the "
            "client agent: see docs/planning.md",
            is_warning=True,
        )
    elif client.taker:
        yield Remark(f"Protected: if {client.owner} failed now, {client.taker} would take over.")
        if client.status.redirect_unproven:
            yield Remark(
                "That needs a redirect, which this client is not known to follow. strongSwan does; Windows, "
                "Apple and Android need a service address: see docs/planning.md."
            )
    elif not client.copies:
        yield Remark(f"{unprotected} (no other gateway has a copy of its state)", is_warning=True)
    elif {IneligibleReason.of(copy.because) for copy in client.copies if not copy.usable} == {
        IneligibleReason.OTHER
    }:
        yield Remark(f"{unprotected} (no replica is ready yet)", is_warning=True)
    else:
        yield Remark(f"{unprotected} (no replica can take it over)", is_warning=True)
        yield Remark(_REASONS)


def _since(since: float | None) -> str:
    if since is None:
        return ""
    return f" since {local_time(since)} ({duration(now_s() - since)})"
