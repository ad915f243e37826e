"""The part of `gossipsa explain` about a client's replicated connections."""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.cli._common.text_table import table, warning
from gossipsa.cli._inspect.found_client import FoundClient
from gossipsa.plain_text import plain, plural
from gossipsa.status import TrackedConnection


def describe_connections(client: FoundClient) -> Iterator[str]:
    """How many connections each gateway has, and the oldest of them. Nothing if there are none."""
    by_gateway = client.connections
    shown = by_gateway.get(client.owner) or max(
        by_gateway.values(), key=lambda each: each.count, default=None
    )
    if shown is None or not (shown.count or shown.unreplicated):
        return
    yield ""
    if shown.count:
        counts = (
            f"{by_gateway[name].count if name in by_gateway else 'none'} on {name}"
            for name in sorted(client.roles, key=lambda name: (name != client.owner, name))
        )
        yield plain(f"Replicated connections: {', '.join(counts)}")
        yield from table(("PROTOCOL", "SOURCE", "DESTINATION", "NAT"), [_row(each) for each in shown.oldest])
        if shown.count > len(shown.oldest):
            yield f"and {shown.count - len(shown.oldest)} more"
    if shown.unreplicated:
        yield warning(
            f"{plural(shown.unreplicated, 'connection')} would not survive a failover, because of NAT to a "
            "fixed address or the limit for one client: see docs/connections.md"
        )


def _row(connection: TrackedConnection) -> tuple[str, str, str, str]:
    translations = (("from", connection.nat_source), ("to", connection.nat_destination))
    nat = " ".join(f"{word} {address}" for word, address in translations if address)
    return plain(connection.protocol), plain(connection.source), plain(connection.destination), plain(nat)
