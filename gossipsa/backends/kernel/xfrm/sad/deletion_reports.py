"""Reads the final counters of deleted SAs. The kernel reports a deletion once the SA can no longer send."""

from collections.abc import Iterator, Mapping

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.sa_keys import SaKey
from gossipsa.backends.kernel.xfrm.codec.sa_copies import decode_sa_copy
from gossipsa.backends.kernel.xfrm.codec.sa_record import decode_kernel_sa
from gossipsa.backends.kernel.xfrm.codec.uapi import UserSaIdField, XfrmMessageType
from gossipsa.backends.kernel.xfrm.pacing import paced
from gossipsa.backends.netlink.framing import NETLINK_XFRM, split_messages
from gossipsa.backends.netlink.sockets import NetlinkSocket

_GROUP_SA = 3  # XFRMNLGRP_SA
_BUFFER_BYTES = 32 << 20
_SA_OFFSET = UserSaIdField.layout.size + 4
"""After the SA's ID and the header of XFRMA_SA, a report has the layout of a NEWSA."""


class DeletionReports(NetlinkSocket):
    """Collects reports from its construction on. Raises KernelError."""

    def __init__(self) -> None:
        super().__init__(NETLINK_XFRM, receive_buffer_bytes=_BUFFER_BYTES, groups=(_GROUP_SA,))

    async def final_states(self, keys: Mapping[SaId, SaKey]) -> dict[SaId, KernelSa]:
        """Return those of the SAs that were deleted with their real key; none if reports were lost."""
        final = {}
        try:
            async for report in paced(self._reports()):
                sa, copy = decode_kernel_sa(report, 0, len(report)), decode_sa_copy(report, 0, len(report))
                if sa and copy and sa.id in keys and not copy.is_decoy_for(keys[sa.id]):
                    final[sa.id] = sa
        except OSError:
            return {}
        finally:
            self.wipe()
        return final

    def _reports(self) -> Iterator[memoryview]:
        for buffer in iter(self.receive_nowait, None):
            for message in split_messages(buffer):
                if message.type == XfrmMessageType.DELSA:
                    yield buffer[message.start + _SA_OFFSET : message.end]
