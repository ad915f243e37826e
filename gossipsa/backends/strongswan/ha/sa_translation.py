"""Translates HA messages into the backend-neutral `IkeSa` and `ChildSa`. `import_plan` does the reverse.

Message IDs need no translation. IKE_MID_INITIATOR and IKE_MID_RESPONDER carry the ID of the next request to
send or to expect, and so does `IkeSa`.
"""

from collections.abc import Iterable
from ipaddress import IPv4Address

import msgspec

from gossipsa.backends.strongswan.ha.ha_attributes import PRIVATE_SET_BIT, Attribute, WireFormat
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, HaTrafficSelector, IkeId
from gossipsa.errors import PeerError
from gossipsa.identifiers import Endpoint, Secret
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import (
    ADDITIONAL_KEY_EXCHANGES_MAX,
    ChildSa,
    Identity,
    IkeSa,
    IkeSpis,
    IpsecMode,
    Uncarried,
)

UNKNOWN_ENDPOINT = Endpoint(address=IPv4Address(0), port=0)
"""Placeholder for an IKE_SA's local endpoint until its IKE_UPDATE arrives."""

_NAME_SHOWN = 64
_PRIVATE_SHIFT = 32
# MODE_IPTFS in charon's ipsec_mode_t, since 6.0.2.
_MODE_IPTFS = 6


class UnusableMessageError(PeerError):
    """A well-formed HA message lacks a required attribute, or describes an SA that cannot fail over."""


class UncarriedChildError(UnusableMessageError):
    """A CHILD_SA cannot be imported into another charon."""

    def __init__(self, message: HaMessage, reason: str) -> None:
        name = _required(message.value(Attribute.CONFIG_NAME, str), Attribute.CONFIG_NAME)
        spi = _required(message.number(Attribute.INBOUND_SPI), Attribute.INBOUND_SPI)
        self.child = uncarried_child(name, spi, reason)
        super().__init__(self.child.what)


def uncarried_child(name: str, inbound_spi: int, reason: str) -> Uncarried:
    """Describe a CHILD_SA that cannot fail over, with the reason."""
    return Uncarried(inbound_spi=inbound_spi, what=f"CHILD_SA {name[:_NAME_SHOWN]!r} {reason}")


def ike_sa_added(message: HaMessage) -> IkeSa:
    """Return the IKE_SA of an IKE_ADD: keys without identities, not established.

    Raises:
        UnusableMessageError: IKEv1, or an attribute is missing.
    """
    ike_id = _required(message.value(Attribute.IKE_ID, IkeId), Attribute.IKE_ID)
    if ike_id.version != 2:
        raise UnusableMessageError("IKEv1 is not supported")
    return IkeSa(
        spis=ike_id.spis,
        we_initiated=ike_id.we_initiated,
        ike_version=ike_id.version,
        prf=_required(message.number(Attribute.ALG_PRF), Attribute.ALG_PRF),
        encryption=_required(message.number(Attribute.ALG_ENCR), Attribute.ALG_ENCR),
        encryption_key_bits=message.number(Attribute.ALG_ENCR_LEN) or 0,
        integrity=message.number(Attribute.ALG_INTEG) or None,
        dh=message.number(Attribute.ALG_DH) or 0,
        nonce_i=_required(message.value(Attribute.NONCE_I, Secret), Attribute.NONCE_I),
        nonce_r=_required(message.value(Attribute.NONCE_R, Secret), Attribute.NONCE_R),
        shared_secret=_required(message.value(Attribute.SECRET, Secret), Attribute.SECRET),
        old_sk_d=message.value(Attribute.OLD_SKD, Secret),
        old_prf=message.number(Attribute.ALG_OLD_PRF),
        local=UNKNOWN_ENDPOINT,
        remote=message.value(Attribute.REMOTE_ADDR, Endpoint) or UNKNOWN_ENDPOINT,
        additional_secrets=message.value(Attribute.ADD_SECRET, Secret),
        additional_key_exchanges=_key_exchanges(message),
    )


def ike_sa_rekeyed_in_place(sa: IkeSa, message: HaMessage) -> IkeSa:
    """Apply a key exchange in IKE_INTERMEDIATE, which charon reports as an IKE_ADD without transforms.

    As after a rekey, the new keys derive from the previous SK_d (RFC 9370 section 2.2.2).

    Raises:
        UnusableMessageError: an attribute is missing.
        UnsupportedTransformError: gossipsa does not support the IKE_SA's transforms.
    """
    return msgspec.structs.replace(
        sa,
        nonce_i=_required(message.value(Attribute.NONCE_I, Secret), Attribute.NONCE_I),
        nonce_r=_required(message.value(Attribute.NONCE_R, Secret), Attribute.NONCE_R),
        shared_secret=_required(message.value(Attribute.SECRET, Secret), Attribute.SECRET),
        old_sk_d=ike_keys_of(sa).sk_d,
        old_prf=sa.prf,
    )


def ike_sa_updated(sa: IkeSa, message: HaMessage) -> IkeSa:
    """Apply an IKE_UPDATE to an IKE_SA. An update that names a connection establishes the IKE_SA.

    Addresses and conditions are ignored once the IKE_SA is established. charon sends no IKE_UPDATE when a
    client moves, and in a resync it repeats the first one, with the original path.
    """
    connection = message.value(Attribute.CONFIG_NAME, str)
    local = message.value(Attribute.LOCAL_ADDR, Endpoint)
    remote = message.value(Attribute.REMOTE_ADDR, Endpoint)
    virtual = message.values(Attribute.REMOTE_VIP, Endpoint)
    peers = message.values(Attribute.PEER_ADDR, Endpoint)
    conditions = message.values(Attribute.CONDITIONS, int)
    extensions = message.values(Attribute.EXTENSIONS, int)
    return msgspec.structs.replace(
        sa,
        local=sa.local if sa.established or local is None else local,
        remote=sa.remote if sa.established or remote is None else remote,
        local_identity=message.value(Attribute.LOCAL_ID, Identity) or sa.local_identity,
        remote_identity=message.value(Attribute.REMOTE_ID, Identity) or sa.remote_identity,
        remote_eap_identity=message.value(Attribute.REMOTE_EAP_ID, Identity) or sa.remote_eap_identity,
        connection=sa.connection if connection is None else connection,
        conditions=_joined_bits(conditions) if conditions and not sa.established else sa.conditions,
        extensions=_joined_bits(extensions) if extensions else sa.extensions,
        virtual_addresses=tuple(host.address for host in virtual) or sa.virtual_addresses,
        peer_addresses=peers or sa.peer_addresses,
        established=sa.established or connection is not None,
    )


def child_sa_added(message: HaMessage) -> ChildSa:
    """Return the CHILD_SA of a CHILD_ADD.

    Raises:
        UncarriedChildError: the CHILD_SA uses AH or an unsupported mode.
        UnusableMessageError: an attribute is missing.
    """
    mode = _required(message.number(Attribute.IPSEC_MODE), Attribute.IPSEC_MODE)
    if message.number(Attribute.ALG_ENCR) is None:
        raise UncarriedChildError(message, "uses AH instead of ESP")
    if mode not in IpsecMode.__members__.values():
        name = "IP-TFS mode" if mode == _MODE_IPTFS else f"mode {mode}"
        raise UncarriedChildError(message, f"is in {name}")
    return ChildSa(
        ike_spis=_required(message.value(Attribute.IKE_ID, IkeId), Attribute.IKE_ID).spis,
        name=_required(message.value(Attribute.CONFIG_NAME, str), Attribute.CONFIG_NAME),
        inbound_spi=_required(message.number(Attribute.INBOUND_SPI), Attribute.INBOUND_SPI),
        outbound_spi=_required(message.number(Attribute.OUTBOUND_SPI), Attribute.OUTBOUND_SPI),
        mode=IpsecMode(mode),
        encryption=_required(message.number(Attribute.ALG_ENCR), Attribute.ALG_ENCR),
        encryption_key_bits=message.number(Attribute.ALG_ENCR_LEN) or 0,
        integrity=message.number(Attribute.ALG_INTEG) or None,
        esn=message.number(Attribute.ESN) == 1,
        dh=message.number(Attribute.ALG_DH) or None,
        ipcomp=message.number(Attribute.IPCOMP) or 0,
        inbound_cpi=message.number(Attribute.INBOUND_CPI) or 0,
        outbound_cpi=message.number(Attribute.OUTBOUND_CPI) or 0,
        we_initiated=message.number(Attribute.INITIATOR) == 1,
        nonce_i=_required(message.value(Attribute.NONCE_I, Secret), Attribute.NONCE_I),
        nonce_r=_required(message.value(Attribute.NONCE_R, Secret), Attribute.NONCE_R),
        shared_secret=message.value(Attribute.SECRET, Secret),
        local_selectors=tuple(ts.selector for ts in message.values(Attribute.LOCAL_TS, HaTrafficSelector)),
        remote_selectors=tuple(ts.selector for ts in message.values(Attribute.REMOTE_TS, HaTrafficSelector)),
        additional_secrets=message.value(Attribute.ADD_SECRET, Secret),
        additional_key_exchanges=_key_exchanges(message),
    )


def spis_of(message: HaMessage) -> IkeSpis | None:
    """Return the SPIs of the IKE_SA that a message is about."""
    ike_id = message.value(Attribute.IKE_ID, IkeId)
    return None if ike_id is None else ike_id.spis


def rekeyed_spis_of(message: HaMessage) -> IkeSpis | None:
    """Return the SPIs of the IKE_SA that an IKE_ADD replaces, or None if it is not a rekey."""
    ike_id = message.value(Attribute.IKE_REKEY_ID, IkeId)
    return None if ike_id is None else ike_id.spis


def split_bits(bits: int, wire_format: WireFormat) -> tuple[int, ...]:
    """Split an `IkeSa`'s conditions or extensions into the 32-bit words of a wire format.

    Newer formats send private bits in a second word. `IkeSa` stores them above the first 32 bits.
    """
    word = bits & (1 << _PRIVATE_SHIFT) - 1
    if not wire_format.has_private_bits:
        return (word,)
    return (word & ~PRIVATE_SET_BIT, bits >> _PRIVATE_SHIFT & ~PRIVATE_SET_BIT | PRIVATE_SET_BIT)


def _joined_bits(words: Iterable[int]) -> int:
    bits = 0
    for number, word in enumerate(words):
        # Before strongSwan 6.0.2 there is one word, and its bit 31 means nothing special.
        if number > 0 and word & PRIVATE_SET_BIT:
            bits |= (word & ~PRIVATE_SET_BIT) << _PRIVATE_SHIFT
        else:
            bits |= word
    return bits


def _key_exchanges(message: HaMessage) -> tuple[int, ...]:
    """Return the methods of the additional key exchanges, which are packed in order as 16-bit numbers."""
    packed = message.value(Attribute.ALG_ADD_KES, Secret) or b""
    methods = [int.from_bytes(packed[at : at + 2], "big") for at in range(0, len(packed), 2)]
    if len(methods) > ADDITIONAL_KEY_EXCHANGES_MAX:
        raise UnusableMessageError("HA message has too many additional key exchanges")
    return tuple(methods)


def _required[T](value: T | None, attribute: Attribute) -> T:
    if value is None:
        raise UnusableMessageError(f"HA message lacks {attribute.name}")
    return value
