"""Finds the sessions that `gossipsa disconnect` means. Unlike `explain`, it accepts only exact names."""

import re
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address

from gossipsa.backends.strongswan.exporting.client_table import client_id_of
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.daemon.admin.sessions import FoundSessions, Session
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.identity_text import comparable, spellings
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.status import ClientStatus

FOUND_MAX = 1_000
"""More do not fit into one answer."""


def search_texts(text: str) -> tuple[str, ...]:
    """Return the text and, if it reads as an address or a distinguished name, gossipsa's spelling of that.

    An address may have a port, as `gossipsa clients` shows it.

    The text itself counts too, because a user name such as `x,ou=y@example.net` only looks like one of those.
    """
    spelled = re.sub(r"\s*,\s*(?=[\w.]+=)", ", ", text)
    with suppress(ValueError):
        with_port = re.fullmatch(r"([0-9.]+):[0-9]+|\[(.+)\]:[0-9]+", text)
        spelled = str(ip_address(with_port[1] or with_port[2] if with_port else text))
    return tuple(dict.fromkeys((text, spelled)))


def sessions_among(
    found: Sequence[ClientStatus], text: str, inspection: Inspection, *, is_complete: bool
) -> FoundSessions:
    """Select from the clients that a `ClientSearch` for each of the `search_texts` has found."""
    texts = [each.casefold() for each in search_texts(text)]
    distinct = {(each.client, each.role): each for each in found}.values()
    meant = [each for each in distinct if any(_is_meant(each, spelled) for spelled in texts)]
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
