"""Message types, attributes and wire formats of charon's HA plugin.

Source: strongSwan, src/libcharon/plugins/ha/ha_message.h and ha_message.c (add_attribute).

| releases | wire version | fixed | what is new |
|---|---|---|---|
| 5.4.0 to 6.0.0 | 3 | 4 | |
| 6.0.1 | 4 | 5 | attributes of additional key exchanges (RFC 9370) |
| 6.0.2 and later | 5 | 6 | CONDITIONS and EXTENSIONS come twice, the second with bit 31 for private ones |

"Fixed" is the wire version with the fix for CVE-2026-132819, which gives identities a two-byte length.
Distributions backported that fix, so a wire version identifies a format only together with the release.
Releases before 5.4.0 also use version 3, but number the attributes differently, and are not supported.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, IntEnum, unique
from typing import Final


@unique
class MessageType(IntEnum):
    """HA message types. The numbers are the same in every wire format."""

    IKE_ADD = 1
    """An IKE_SA has keys but is not established yet. Carries nonces, secrets and transforms."""
    IKE_UPDATE = 2
    """An IKE_SA is established (identities, addresses, connection), or an update of only its virtual IPs."""
    IKE_MID_INITIATOR = 3
    """Message ID of the next request that the sender starts."""
    IKE_MID_RESPONDER = 4
    """Message ID of the next request that the sender expects from the client."""
    IKE_DELETE = 5
    CHILD_ADD = 6
    CHILD_DELETE = 7
    SEGMENT_DROP = 8
    """The sender stops serving these segments, and the receiver activates them."""
    SEGMENT_TAKE = 9
    """The sender starts serving these segments, and the receiver makes them passive."""
    STATUS = 10
    """Heartbeat. gossipsa never sends it, because it arms charon's watchdog even with monitor = no."""
    RESYNC = 11
    """The sender has just started, and asks for the IKE_SAs in these segments."""
    IKE_IV = 12
    """IKEv1 only."""


@unique
class Encoding(Enum):
    """The wire encoding of an attribute's value.

    Attributes have no common length field, so a message cannot be parsed past an unknown attribute.
    """

    IKE_ID = "u8 IKE version, 8 B SPIi, 8 B SPIr, u8 we are the initiator"
    IDENTITY = "u8 type, u8 or u16 length, data"
    HOST = "u16 port, u8 address family, address"
    STRING = "NUL-terminated string"
    U8 = "u8"
    U16 = "u16"
    U32 = "u32"
    SPI = "u32, bytes in the order of the sender's CPU"
    CPI = "u16, bytes in the order of the sender's CPU"
    CHUNK = "u16 length, bytes"
    TRAFFIC_SELECTOR = "u8 type, u8 protocol, u16 from port, u16 to port, u8 dynamic, from, to address"


@unique
class Attribute(Enum):
    """Attributes by name; their numbers depend on the wire format."""

    IKE_ID = "IKE_ID"
    IKE_REKEY_ID = "IKE_REKEY_ID"
    """The IKE_SA that this one replaces."""
    LOCAL_ID = "LOCAL_ID"
    REMOTE_ID = "REMOTE_ID"
    REMOTE_EAP_ID = "REMOTE_EAP_ID"
    LOCAL_ADDR = "LOCAL_ADDR"
    REMOTE_ADDR = "REMOTE_ADDR"
    CONFIG_NAME = "CONFIG_NAME"
    """The connection's name in IKE messages, the child's name in CHILD messages."""
    CONDITIONS = "CONDITIONS"
    EXTENSIONS = "EXTENSIONS"
    LOCAL_VIP = "LOCAL_VIP"
    """Never sent by charon."""
    REMOTE_VIP = "REMOTE_VIP"
    PEER_ADDR = "PEER_ADDR"
    INITIATOR = "INITIATOR"
    """1 if the sender initiated the exchange that created the CHILD_SA."""
    NONCE_I = "NONCE_I"
    NONCE_R = "NONCE_R"
    SECRET = "SECRET"
    """g^ir; in CHILD_ADD only with PFS."""
    ADD_SECRET = "ADD_SECRET"
    """Secrets of additional key exchanges (RFC 9370), concatenated."""
    OLD_SKD = "OLD_SKD"
    ALG_PRF = "ALG_PRF"
    ALG_OLD_PRF = "ALG_OLD_PRF"
    ALG_ENCR = "ALG_ENCR"
    ALG_ENCR_LEN = "ALG_ENCR_LEN"
    """In bits, despite the comment in charon's source."""
    ALG_INTEG = "ALG_INTEG"
    ALG_DH = "ALG_DH"
    ALG_ADD_KES = "ALG_ADD_KES"
    IPSEC_MODE = "IPSEC_MODE"
    IPCOMP = "IPCOMP"
    INBOUND_SPI = "INBOUND_SPI"
    OUTBOUND_SPI = "OUTBOUND_SPI"
    INBOUND_CPI = "INBOUND_CPI"
    OUTBOUND_CPI = "OUTBOUND_CPI"
    LOCAL_TS = "LOCAL_TS"
    REMOTE_TS = "REMOTE_TS"
    MID = "MID"
    SEGMENT = "SEGMENT"
    ESN = "ESN"
    IKE_VERSION = "IKE_VERSION"
    """Must precede IKE_ID in IKE_ADD, because charon creates the IKE_SA when it reads IKE_ID."""
    LOCAL_DH = "LOCAL_DH"
    """This and the following attributes are for IKEv1 only."""
    REMOTE_DH = "REMOTE_DH"
    PSK = "PSK"
    IV = "IV"
    AUTH_METHOD = "AUTH_METHOD"


ENCODINGS: Final[dict[Attribute, Encoding]] = {
    Attribute.IKE_ID: Encoding.IKE_ID,
    Attribute.IKE_REKEY_ID: Encoding.IKE_ID,
    Attribute.LOCAL_ID: Encoding.IDENTITY,
    Attribute.REMOTE_ID: Encoding.IDENTITY,
    Attribute.REMOTE_EAP_ID: Encoding.IDENTITY,
    Attribute.LOCAL_ADDR: Encoding.HOST,
    Attribute.REMOTE_ADDR: Encoding.HOST,
    Attribute.CONFIG_NAME: Encoding.STRING,
    Attribute.CONDITIONS: Encoding.U32,
    Attribute.EXTENSIONS: Encoding.U32,
    Attribute.LOCAL_VIP: Encoding.HOST,
    Attribute.REMOTE_VIP: Encoding.HOST,
    Attribute.PEER_ADDR: Encoding.HOST,
    Attribute.INITIATOR: Encoding.U8,
    Attribute.NONCE_I: Encoding.CHUNK,
    Attribute.NONCE_R: Encoding.CHUNK,
    Attribute.SECRET: Encoding.CHUNK,
    Attribute.ADD_SECRET: Encoding.CHUNK,
    Attribute.OLD_SKD: Encoding.CHUNK,
    Attribute.ALG_PRF: Encoding.U16,
    Attribute.ALG_OLD_PRF: Encoding.U16,
    Attribute.ALG_ENCR: Encoding.U16,
    Attribute.ALG_ENCR_LEN: Encoding.U16,
    Attribute.ALG_INTEG: Encoding.U16,
    Attribute.ALG_DH: Encoding.U16,
    Attribute.ALG_ADD_KES: Encoding.CHUNK,
    Attribute.IPSEC_MODE: Encoding.U8,
    Attribute.IPCOMP: Encoding.U8,
    Attribute.INBOUND_SPI: Encoding.SPI,
    Attribute.OUTBOUND_SPI: Encoding.SPI,
    Attribute.INBOUND_CPI: Encoding.CPI,
    Attribute.OUTBOUND_CPI: Encoding.CPI,
    Attribute.LOCAL_TS: Encoding.TRAFFIC_SELECTOR,
    Attribute.REMOTE_TS: Encoding.TRAFFIC_SELECTOR,
    Attribute.MID: Encoding.U32,
    Attribute.SEGMENT: Encoding.U16,
    Attribute.ESN: Encoding.U16,
    Attribute.IKE_VERSION: Encoding.U8,
    Attribute.LOCAL_DH: Encoding.CHUNK,
    Attribute.REMOTE_DH: Encoding.CHUNK,
    Attribute.PSK: Encoding.CHUNK,
    Attribute.IV: Encoding.CHUNK,
    Attribute.AUTH_METHOD: Encoding.U16,
}

_ADDED_IN_6_0_1: Final = (Attribute.ADD_SECRET, Attribute.ALG_ADD_KES)

PRIVATE_SET_BIT: Final = 1 << 31
"""Marks the second CONDITIONS and EXTENSIONS, which hold the private ones."""


CONDITION_PPK: Final = 1 << 13
"""Bit in CONDITIONS: this IKE_SA or a predecessor used a post-quantum preshared key (RFC 8784)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WireFormat:
    """The HA message format of a charon build, which reads no other format.

    Attributes:
        version: the first byte of every message. charon ignores messages of other versions.
        attributes: the attributes, by number.
        identity_length_bytes: the size of an identity's length field.
        has_private_bits: CONDITIONS and EXTENSIONS are sent twice, the second time with the private bits.
    """

    version: int
    attributes: Mapping[int, Attribute]
    identity_length_bytes: int = 1
    has_private_bits: bool = False
    destroys_half_open: bool = False
    """True if a charon with this format destroys half-open IKE_SAs when their segment is flipped."""
    crashes_on_half_open: bool = False
    """True if it crashes instead."""
    numbers: Mapping[Attribute, int] = field(init=False, repr=False, compare=False)
    """The inverse of `attributes`."""

    def __post_init__(self) -> None:
        numbers = {attribute: number for number, attribute in self.attributes.items()}
        object.__setattr__(self, "numbers", numbers)


def _with_fix(released: WireFormat) -> tuple[WireFormat, WireFormat]:
    """Return a format as released, and its variant with the fix for CVE-2026-132819."""
    return released, replace(released, version=released.version + 1, identity_length_bytes=2)


# Attributes are numbered from 1 in the order in which `Attribute` lists them.
_ATTRIBUTES: Final = dict(enumerate(Attribute, start=1))
_ATTRIBUTES_BEFORE_6_0_1: Final = dict(
    enumerate((attribute for attribute in Attribute if attribute not in _ADDED_IN_6_0_1), start=1)
)

_FORMATS_BEFORE_6_0_1: Final = _with_fix(WireFormat(version=3, attributes=_ATTRIBUTES_BEFORE_6_0_1))
_FORMATS_6_0_1: Final = _with_fix(
    WireFormat(version=4, attributes=_ATTRIBUTES, destroys_half_open=True, crashes_on_half_open=True)
)
_FORMATS: Final = _with_fix(
    WireFormat(version=5, attributes=_ATTRIBUTES, has_private_bits=True, destroys_half_open=True)
)


def version_numbers(version: str) -> tuple[int, ...]:
    """Parse a strongSwan version into numbers. Returns an empty tuple if it is not numeric.

    Args:
        version: from VICI's `version` command, such as "5.9.8" or "6.0.2dr1".
    """
    numbers = []
    for part in version.split(".")[:3]:
        digits = part[: len(part) - len(part.lstrip("0123456789"))]
        if not digits:
            return ()
        numbers.append(int(digits))
    return tuple(numbers)


def wire_formats_of_version(version: str) -> tuple[WireFormat, ...]:
    """Return the formats that a strongSwan release may use; empty if the release is unsupported."""
    numbers = version_numbers(version)
    if numbers < (5, 4):
        return ()
    if numbers <= (6, 0, 0):
        return _FORMATS_BEFORE_6_0_1
    return _FORMATS_6_0_1 if numbers == (6, 0, 1) else _FORMATS
