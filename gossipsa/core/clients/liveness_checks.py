"""Recognises the inputs of a client's routine liveness check, which the IKE daemon answers by itself.

They are most of a large gateway's inputs. The driver may hold them back for a moment, so that one run and one
message to each replica serve many. A new owner copes with a message ID that its copy lacks.
"""

from collections.abc import Sequence

from gossipsa.core.model.inputs import ClientChanged, IkeReceived, Input
from gossipsa.core.replication.replicator import Replicator
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import HEADER_BYTES, decode_header
from gossipsa.ikev2.registry import ExchangeType, PayloadType
from gossipsa.ipsec.security_association import IkeSpis

_FIRST_PAYLOADS = frozenset(bytes([each]) for each in (PayloadType.NONE, PayloadType.NOTIFY))
"""A check is empty, or detects NAT. The type of the first encrypted payload is not encrypted."""


def is_part_of_check(replicator: Replicator, event: Input, earlier: Sequence[Input]) -> bool:
    """True for an own client's next check, and for the report of nothing but one of the `earlier` checks."""
    if isinstance(event, IkeReceived):
        return _is_check(replicator, event)
    if not isinstance(event, ClientChanged) or (owned := replicator.get(event.client)) is None:
        return False
    state = owned.record.state
    ike_sa = state.ike_sa
    spis = ike_sa.spis.initiator + ike_sa.spis.responder
    if not any(isinstance(each, IkeReceived) and each.data.startswith(spis) for each in reversed(earlier)):
        return False
    return event.state == state.with_message_ids(
        initiator=ike_sa.message_id_initiator, responder=ike_sa.message_id_responder + 1
    )


def _is_check(replicator: Replicator, event: IkeReceived) -> bool:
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
