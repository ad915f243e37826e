"""What RADIUS accounting reads: packets, the kernel's SA notifications, sessions and the session file."""

from collections.abc import Iterator

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.migrations import decode_migration
from gossipsa.backends.kernel.xfrm.codec.uapi import Mark, UserSaInfo, UserSaInfoField, XfrmMessageType
from gossipsa.backends.kernel.xfrm.sad.sa_events import decode_named_sas
from gossipsa.backends.kernel.xfrm.sad.traffic import decode_sa_events
from gossipsa.backends.netlink.framing import HEADER, NetlinkFormatError
from gossipsa.daemon.features.radius.capture import decode_datagram
from gossipsa.daemon.features.radius.packet import (
    Packet,
    RadiusFormatError,
    StatusType,
    decode_attributes,
    decode_packet,
)
from gossipsa.daemon.features.radius.session import Request, Session, decode_session
from gossipsa.daemon.features.radius.session_file import SavedState, decode_state
from gossipsa.wire.codec import MessageDecodeError, encode
from tests.backends.kernel.samples import CLIENT, CLIENT6, GATEWAY6
from tests.backends.kernel.xfrm.migrating import encode_migration
from tests.fuzz.target import Target, name_of

_ATTRIBUTES = b"\x01\x07alice\x2c\x051-7"
_PACKET = Packet(4, 1, bytes(16), decode_attributes(_ATTRIBUTES)).encode()
_SESSION = Session(attributes=_ATTRIBUTES)
_SA = UserSaInfoField.layout.pack(*UserSaInfo(family=2))
_INVALID = (MessageDecodeError, RadiusFormatError)


def targets() -> Iterator[Target]:
    state = SavedState(requests=(Request(status=StatusType.STOP, session=_SESSION),))
    new_sa = HEADER.pack(HEADER.size + len(_SA), XfrmMessageType.NEWSA, 0, 0, 0) + _SA
    migration = bytes(encode_migration(SaId(7, CLIENT), CLIENT6, GATEWAY6, Mark(7, 0xFF)))
    for name, decoder, refuses, seed in (
        ("packet", decode_packet, (RadiusFormatError,), _PACKET),
        ("attributes", decode_attributes, (RadiusFormatError,), _ATTRIBUTES),
        ("datagram", decode_datagram, (), b"\x45" + bytes(27) + _PACKET),
        ("session", decode_session, _INVALID, encode(_SESSION)),
        ("state", decode_state, _INVALID, encode(state)),
        ("sa-events", decode_sa_events, (NetlinkFormatError,), new_sa + migration),
        ("named-sas", decode_named_sas, (NetlinkFormatError,), new_sa),
    ):
        yield Target(
            name=f"radius-{name}",
            run=decoder,
            refuses=refuses,
            seeds=(seed,),
            input_bytes_max=1_024,
            covers=(name_of(decoder), *[name_of(decode_migration)] * (decoder is decode_sa_events)),
        )
