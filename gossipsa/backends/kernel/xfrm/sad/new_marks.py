"""Notifications of new and migrated SAs that have a mark.

The kernel finds such an SA only if the request has its mark. Without these notifications, only a dump of all
SAs could show that a missing SA does not exist.
"""

import errno
from socket import htons

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.migrations import MIGRATION, decode_migration
from gossipsa.backends.kernel.xfrm.codec.sa_record import decode_mark
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    Group,
    Mark,
    UserSaInfoField,
    XfrmAttribute,
    XfrmMessageType,
)
from gossipsa.backends.netlink.framing import HEADER, NETLINK_XFRM
from gossipsa.backends.netlink.sockets import NetlinkSocket
from gossipsa.backends.packets import bpf

_BUFFER_BYTES = 2 << 20
_FIND_ATTRIBUTE = 0xFFFF_F00C
"""SKF_AD_NLATTR: loads the offset of attribute X, searching from offset A; 0 if there is none."""


def _if_marked(kind: XfrmMessageType, body_bytes: int) -> list[bpf.Instruction]:
    """Accept a message of this type if a mark is among the attributes that follow its body."""
    return bpf.if_all(
        [(bpf.LOAD_HALF, 4, htons(kind))],
        bpf.Instruction(bpf.LOAD_CONSTANT, 0, 0, HEADER.size + body_bytes),
        bpf.Instruction(bpf.SET_X, 0, 0, XfrmAttribute.MARK),
        *bpf.if_all([(bpf.LOAD_WORD, _FIND_ATTRIBUTE, 0)], bpf.DROP),
        bpf.ACCEPT,
    )


_FILTER = (
    *_if_marked(XfrmMessageType.NEWSA, UserSaInfoField.layout.size),
    *_if_marked(XfrmMessageType.UPDSA, UserSaInfoField.layout.size),
    *_if_marked(XfrmMessageType.MIGRATE_STATE, MIGRATION.size),
    bpf.DROP,
)


class NewMarks(NetlinkSocket):
    """Collects from its construction on. Raises KernelError."""

    def __init__(self) -> None:
        super().__init__(
            NETLINK_XFRM, receive_buffer_bytes=_BUFFER_BYTES, groups=(Group.SA, Group.MIGRATE), only=_FILTER
        )

    def take(self) -> dict[SaId, Mark] | None:
        """Return the marks since the last call; None if some were lost."""
        marks: dict[SaId, Mark] = {}
        is_complete = True
        while True:
            try:
                if (message := self.receive_nowait()) is None:
                    self.wipe()
                    return marks if is_complete else None
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                is_complete = False
                continue
            if found := _decode(message):
                marks[found[0]] = found[1]


def _decode(message: memoryview) -> tuple[SaId, Mark] | None:
    if HEADER.unpack_from(message)[1] != XfrmMessageType.MIGRATE_STATE:
        return decode_mark(message, HEADER.size, len(message))
    migration = decode_migration(message, HEADER.size, len(message))
    return (migration.after, migration.mark) if migration and migration.mark else None
