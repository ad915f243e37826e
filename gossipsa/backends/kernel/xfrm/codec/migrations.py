"""Decodes the kernel's notifications of migrated SAs.

Since Linux 7.2, an IKE daemon can give an SA new addresses with XFRM_MSG_MIGRATE_STATE, and strongSwan 6.1.0
does so when a client roams. The SA keeps its counters and limits. The kernel reports neither a deleted nor a
new SA, and notifies only `Group.MIGRATE`.
"""

import struct
from typing import NamedTuple

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.sa_record import Buffer, address_of
from gossipsa.backends.kernel.xfrm.codec.uapi import IPPROTO_ESP, Mark, MarkField, XfrmAttribute
from gossipsa.backends.netlink.framing import NetlinkFormatError, split_attributes

MIGRATION = struct.Struct("=16s4sHBx16s88xH2x")
"""xfrm_user_migrate_state: the former xfrm_usersa_id, and the new destination and its family."""


class Migration(NamedTuple):
    """An SA's IDs before and after a migration. They are equal if its destination has not changed."""

    before: SaId
    after: SaId
    mark: Mark | None


def decode_migration(buffer: Buffer, start: int, end: int) -> Migration | None:
    """Decode a MIGRATE_STATE message. Returns None if the SA is not ESP.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    if end - start < MIGRATION.size:
        raise NetlinkFormatError("migration of an SA is truncated")
    destination, packed_spi, family, protocol, new_destination, new_family = MIGRATION.unpack_from(
        buffer, start
    )
    if protocol != IPPROTO_ESP:
        return None
    mark = None
    for kind, value, value_end in split_attributes(buffer, start + MIGRATION.size, end):
        if kind == XfrmAttribute.MARK:
            if value_end - value < MarkField.layout.size:
                raise NetlinkFormatError("mark of an SA is truncated")
            mark = Mark(*MarkField.layout.unpack_from(buffer, value))
    spi = int.from_bytes(packed_spi, "big")
    return Migration(
        SaId(spi, address_of(destination, family)), SaId(spi, address_of(new_destination, new_family)), mark
    )
