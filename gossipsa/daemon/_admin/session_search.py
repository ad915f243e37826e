"""Finds the sessions that `gossipsa disconnect` means. Unlike `explain`, it accepts only exact names."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address

from gossipsa.backends.strongswan._exporting.client_table import client_id_of
from gossipsa.core.inspection import Inspection
from gossipsa.daemon._admin.sessions import FoundSessions, Session
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.identity_text import comparable, spellings
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.status import ClientStatus

FOUND_MAX = 1_000
"""More do not fit into one answer."""


def search_text(text: str) -> str:
    """Spell an address or a distinguished name as gossipsa prints it."""
    with suppress(ValueError):
        return str(ip_address(text))
    return re.sub(r"\s*,\s*(?=[\w.]+=)", ", ", text)


def sessions_among(
    found: Sequence[ClientStatus], text: str, inspection: Inspection, *, is_complete: bool
) -> FoundSessions:
    """Select from the clients that a `ClientSearch` for the text has found."""
    meant = [each for each in found if _is_meant(each, text.casefold())]
    owned = (inspection.owned_record(ClientId(bytes.fromhex(each.client))) for each in meant)
    return FoundSessions(
        sessions=tuple(
            Session(
                client=each.client,
                identity=each.identity,
                virtual_ips=each.virtual_addresses,
                gateway=each.owner if each.role in ("owner", "replica") else "",
            )
            for each in meant
        ),
        aliases=tuple(_alias(each) for each in meant),
        rekeyed=tuple(
            each.client.hex()
            for each in owned
            if each and each.epoch.counter == 1 and each.state.ike_sa.old_sk_d
        ),
        similar=tuple({each.identity for each in found} - {each.identity for each in meant}),
        is_complete=is_complete,
        is_truncated=len(found) >= FOUND_MAX,
    )


def _is_meant(client: ClientStatus, text: str) -> bool:
    """With EAP, a client can choose any IKE identity, so that must not count."""
    is_id = len(text) >= 8 and client.client.startswith(text)
    return is_id or comparable(text) in spellings(client.identity) or text in client.virtual_addresses


def _alias(client: ClientStatus) -> str:
    initiator, responder = map(bytes.fromhex, re.findall("[0-9a-f]{16}", client.ike_spis))
    return client_id_of(IkeSpis(initiator, responder)).hex()
