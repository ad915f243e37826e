"""Builds the HA messages that import, activate and delete a client in charon. No IO.

Source: strongSwan, src/libcharon/plugins/ha/ha_dispatcher.c.
"""

from collections.abc import Mapping, Sequence

from gossipsa.backends.strongswan.ha.ha_attributes import Attribute, MessageType, WireFormat
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, HaTrafficSelector, HaValue, IkeId
from gossipsa.backends.strongswan.ha.sa_translation import split_bits
from gossipsa.identifiers import Endpoint, Secret
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa, IkeSpis

type _Attributes = list[tuple[Attribute, HaValue]]

MESSAGE_BYTES_MAX = 2048
"""charon discards longer datagrams, unless charon.plugins.ha.buflen is raised."""
_NO_IKE_SA = IkeId(version=2, spis=IkeSpis(initiator=b"gossipsa", responder=b"no-such."), we_initiated=False)
NO_OPERATION = HaMessage(MessageType.IKE_DELETE, ((Attribute.IKE_ID, _NO_IKE_SA),))
_NEVER_REQUESTED = 2**32 - 2
"""The highest message ID that charon can be made to expect."""


def import_stages(
    state: ClientState, wire_format: WireFormat, stand_ins: Mapping[tuple[str, str], str] | None = None
) -> tuple[tuple[HaMessage, ...], ...]:
    """Return the messages that import a client as passive, in one stage per IKE_SA, oldest first.

    Each stage adds an IKE_SA and the CHILD_SAs negotiated under it. The next stage's IKE_SA replaces it and
    inherits the CHILD_SAs. Send a stage only when charon is known to have the previous one: charon crashes on
    a null pointer if an IKE_SA replaces one that has no connection yet.

    The client's additional addresses (PEER_ADDR) are omitted, because charon would try them on its own.

    Args:
        state: the client, with this gateway's address and port in `local`.
        wire_format: charon's format.
        stand_ins: see `stand_ins`.
    """
    stages = []
    for number, sa in enumerate(state.ike_sas):
        replaced = state.ike_sas[number - 1] if number else None
        is_current = number == len(state.ike_sas) - 1
        stage = [_ike_add(sa, replaced), _ike_update(sa, wire_format, is_first=number == 0)]
        for child in (each for each in state.children if each.ike_spis == sa.spis):
            if stand_in := (stand_ins or {}).get((sa.connection, child.name)):
                stage += [_connection(sa, stand_in), _child_add(sa, child), _connection(sa, sa.connection)]
            else:
                stage.append(_child_add(sa, child))
        if is_current:
            stage += _message_ids(sa)
        stages.append(tuple(stage))
    return tuple(stages)


def delete_messages(state: ClientState) -> tuple[HaMessage, ...]:
    """Return the messages that delete all IKE_SAs of a client, and with them its CHILD_SAs.

    charon does not notify the client, and ignores IKE_SAs that it does not have.
    """
    return tuple(
        HaMessage(MessageType.IKE_DELETE, (_ike_id(sa.spis, we_initiated=sa.we_initiated),))
        for sa in state.ike_sas
    )


def child_delete_message(sa: IkeSa, inbound_spi: int) -> HaMessage:
    """Return the message that deletes one CHILD_SA, without notifying the client."""
    attributes = (_ike_id(sa.spis, we_initiated=sa.we_initiated), (Attribute.INBOUND_SPI, inbound_spi))
    return HaMessage(MessageType.CHILD_DELETE, attributes)


def message_id_message(sa: IkeSa, message_id_initiator: int) -> HaMessage:
    """Return the message that sets the message ID of the next request that the gateway starts."""
    attributes = (_ike_id(sa.spis, we_initiated=sa.we_initiated), (Attribute.MID, message_id_initiator))
    return HaMessage(MessageType.IKE_MID_INITIATOR, attributes)


def with_barrier(messages: Sequence[HaMessage]) -> tuple[HaMessage, ...]:
    """Append a message without effect. Once charon has read that, it has applied the others.

    charon can wait long for a lock between reading a message and applying it, as during a listing.
    """
    return (*messages, NO_OPERATION) if messages else ()


def expected_request_message(sa: IkeSa, message_id: int) -> HaMessage:
    """Return the message that sets the message ID of the client's next request."""
    attributes = (_ike_id(sa.spis, we_initiated=sa.we_initiated), (Attribute.MID, message_id))
    return HaMessage(MessageType.IKE_MID_RESPONDER, attributes)


def remote_address_message(sa: IkeSa, remote: Endpoint) -> HaMessage:
    """Return the message that changes the client's address in its IKE_SA, but not in its CHILD_SAs."""
    attributes = (_ike_id(sa.spis, we_initiated=sa.we_initiated), (Attribute.REMOTE_ADDR, remote))
    return HaMessage(MessageType.IKE_UPDATE, attributes)


def pausing_messages(sa: IkeSa) -> tuple[HaMessage, ...]:
    """Return the messages that make charon ignore the client's requests, until `resuming_messages`.

    There are none if the next request has the ID 0, because no message could set that ID again.
    """
    return (expected_request_message(sa, _NEVER_REQUESTED),) if sa.message_id_responder else ()


def resuming_messages(sa: IkeSa) -> tuple[HaMessage, ...]:
    """Return the messages that end an IKE_SA's pause, and give it its remote address again.

    The first makes charon forget its own request. That must not have reached the client, because the
    response would end the IKE_SA.
    """
    return expected_request_message(sa, sa.message_id_responder), remote_address_message(sa, sa.remote)


def segment_flip_messages(segment: int) -> tuple[HaMessage, HaMessage]:
    """Return the two messages that activate every passive IKE_SA of a segment.

    The first makes the segment passive and the second active again. In between, charon ignores all clients of
    the segment, so repeat the second message if it may have been lost.
    """
    take = HaMessage(MessageType.SEGMENT_TAKE, ((Attribute.SEGMENT, segment),))
    drop = HaMessage(MessageType.SEGMENT_DROP, ((Attribute.SEGMENT, segment),))
    return take, drop


def _ike_id(spis: IkeSpis, *, we_initiated: bool) -> tuple[Attribute, HaValue]:
    return Attribute.IKE_ID, IkeId(version=2, spis=spis, we_initiated=we_initiated)


def _ike_add(sa: IkeSa, replaced: IkeSa | None) -> HaMessage:
    attributes: _Attributes = [
        (Attribute.IKE_VERSION, sa.ike_version),
        _ike_id(sa.spis, we_initiated=sa.we_initiated),
    ]
    if replaced is not None:
        _, replaced_id = _ike_id(replaced.spis, we_initiated=replaced.we_initiated)
        attributes.append((Attribute.IKE_REKEY_ID, replaced_id))
    if sa.old_sk_d is not None:
        attributes.append((Attribute.ALG_OLD_PRF, sa.prf if sa.old_prf is None else sa.old_prf))
        attributes.append((Attribute.OLD_SKD, sa.old_sk_d))
    attributes += _transforms(sa.encryption, sa.encryption_key_bits, sa.integrity)
    attributes.append((Attribute.ALG_PRF, sa.prf))
    if sa.dh:
        attributes.append((Attribute.ALG_DH, sa.dh))
    attributes += [
        *_additional_key_exchanges(sa),
        (Attribute.NONCE_I, sa.nonce_i),
        (Attribute.NONCE_R, sa.nonce_r),
        (Attribute.SECRET, sa.shared_secret),
        *_additional_secrets(sa),
        (Attribute.REMOTE_ADDR, sa.remote),
    ]
    return HaMessage(MessageType.IKE_ADD, tuple(attributes))


def _ike_update(sa: IkeSa, wire_format: WireFormat, *, is_first: bool) -> HaMessage:
    attributes: _Attributes = [_ike_id(sa.spis, we_initiated=sa.we_initiated)]
    identities = (
        (Attribute.LOCAL_ID, sa.local_identity),
        (Attribute.REMOTE_ID, sa.remote_identity),
        (Attribute.REMOTE_EAP_ID, sa.remote_eap_identity),
    )
    attributes += [(attribute, identity) for attribute, identity in identities if identity is not None]
    attributes += [(Attribute.LOCAL_ADDR, sa.local), (Attribute.REMOTE_ADDR, sa.remote)]
    attributes += [(Attribute.CONDITIONS, word) for word in split_bits(sa.conditions, wire_format)]
    attributes += [(Attribute.EXTENSIONS, word) for word in split_bits(sa.extensions, wire_format)]
    attributes.append((Attribute.CONFIG_NAME, sa.connection))
    if is_first:
        # Later IKE_SAs inherit the virtual IPs. Setting them again would remove them first.
        attributes += [
            (Attribute.REMOTE_VIP, Endpoint(address=address, port=0)) for address in sa.virtual_addresses
        ]
    return HaMessage(MessageType.IKE_UPDATE, tuple(attributes))


def _connection(sa: IkeSa, name: str) -> HaMessage:
    attributes = (_ike_id(sa.spis, we_initiated=sa.we_initiated), (Attribute.CONFIG_NAME, name))
    return HaMessage(MessageType.IKE_UPDATE, attributes)


def _message_ids(sa: IkeSa) -> list[HaMessage]:
    """Return the messages that set an IKE_SA's message IDs. charon ignores 0, the initial value."""
    numbers = (
        (MessageType.IKE_MID_INITIATOR, sa.message_id_initiator),
        (MessageType.IKE_MID_RESPONDER, sa.message_id_responder),
    )
    return [
        HaMessage(kind, (_ike_id(sa.spis, we_initiated=sa.we_initiated), (Attribute.MID, number)))
        for kind, number in numbers
        if number
    ]


def _child_add(sa: IkeSa, child: ChildSa) -> HaMessage:
    attributes: _Attributes = [
        _ike_id(sa.spis, we_initiated=sa.we_initiated),
        (Attribute.INITIATOR, int(child.we_initiated)),
        (Attribute.INBOUND_SPI, child.inbound_spi),
        (Attribute.OUTBOUND_SPI, child.outbound_spi),
        (Attribute.INBOUND_CPI, child.inbound_cpi),
        (Attribute.OUTBOUND_CPI, child.outbound_cpi),
        (Attribute.IPSEC_MODE, int(child.mode)),
        (Attribute.IPCOMP, child.ipcomp),
        (Attribute.CONFIG_NAME, child.name),
        *_transforms(child.encryption, child.encryption_key_bits, child.integrity),
    ]
    if child.dh is not None:
        attributes.append((Attribute.ALG_DH, child.dh))
    attributes += [
        *_additional_key_exchanges(child),
        (Attribute.ESN, int(child.esn)),
        (Attribute.NONCE_I, child.nonce_i),
        (Attribute.NONCE_R, child.nonce_r),
    ]
    if child.shared_secret is not None:
        attributes.append((Attribute.SECRET, child.shared_secret))
    attributes += _additional_secrets(child)
    for attribute, selectors in (
        (Attribute.LOCAL_TS, child.local_selectors),
        (Attribute.REMOTE_TS, child.remote_selectors),
    ):
        attributes += [(attribute, HaTrafficSelector(selector=selector)) for selector in selectors]
    return HaMessage(MessageType.CHILD_ADD, tuple(attributes))


def _additional_key_exchanges(sa: IkeSa | ChildSa) -> _Attributes:
    if not sa.additional_key_exchanges:
        return []
    packed = b"".join(method.to_bytes(2, "big") for method in sa.additional_key_exchanges)
    return [(Attribute.ALG_ADD_KES, Secret(packed))]


def _additional_secrets(sa: IkeSa | ChildSa) -> _Attributes:
    return [] if sa.additional_secrets is None else [(Attribute.ADD_SECRET, sa.additional_secrets)]


def _transforms(encryption: int, key_bits: int, integrity: int | None) -> _Attributes:
    attributes: _Attributes = [(Attribute.ALG_ENCR, encryption)]
    if key_bits:
        attributes.append((Attribute.ALG_ENCR_LEN, key_bits))
    if integrity is not None:
        attributes.append((Attribute.ALG_INTEG, integrity))
    return attributes
