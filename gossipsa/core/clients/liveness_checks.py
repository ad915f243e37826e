"""Recognises a client's routine liveness check, which the IKE daemon answers by itself.

Checks are most of a large gateway's inputs. The driver may hold one back for a moment, until the IKE daemon
reports its new message ID, so that one run serves many.
"""

from gossipsa.core.model.inputs import IkeReceived, Input
from gossipsa.core.replication.replicator import Replicator
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import HEADER_BYTES, decode_header
from gossipsa.ikev2.registry import ExchangeType, PayloadType
from gossipsa.ipsec.security_association import IkeSpis

_FIRST_PAYLOADS = frozenset(bytes([each]) for each in (PayloadType.NONE, PayloadType.NOTIFY))
"""A check is empty, or detects NAT. The type of the first encrypted payload is not encrypted."""


def is_routine_check(replicator: Replicator, event: Input) -> bool:
    """True for the next check of an own client, from its known address."""
    if not isinstance(event, IkeReceived):
        return False
    try:
        header = decode_header(event.data)
    except IkeMessageError:
        return False
    if header.is_response or header.exchange != ExchangeType.INFORMATIONAL:
        return False
    client = replicator.index.with_ike_sa(IkeSpis(header.spi_i, header.spi_r))
    if client is None or (owned := replicator.get(client)) is None or owned.is_presumed:
        return False
    ike_sa = owned.record.state.ike_sa
    return (
        header.message_id == ike_sa.message_id_responder
        and event.data[HEADER_BYTES : HEADER_BYTES + 1] in _FIRST_PAYLOADS
        and event.source == ike_sa.remote
    )
