"""A client's data path, its SAs and policies, as gossipsa installs it without the IKE daemon."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import msgspec

from gossipsa.backends.kernel.backend import KernelSa, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.errors import KernelError
from gossipsa.ipsec.security_association import ClientState

_OWN_REQIDS = 0xE000_0000
"""charon counts its reqids up from 1."""
_SPI_MASK = 0x0FFF_FFFF


class NotInstalledError(KernelError):
    """Nothing was installed, so the IKE daemon may try. For example, a trap policy has the same selector."""


class NewDataPath(msgspec.Struct, frozen=True, kw_only=True):
    """A client to install, with the packet limits and sequence numbers that its SAs start with."""

    state: ClientState
    limits: Sequence[SetPacketLimit]
    numbers: Sequence[SetNumbers]


class OwnPolicy(NamedTuple):
    """The networks of a policy that gossipsa added, and the reqid of its SAs."""

    remote: Prefix
    local: Prefix
    reqid: int
    interface_id: int = 0


def own_reqid(inbound_spi: int) -> int:
    """Return the reqid of a CHILD_SA that gossipsa installs. A later instance recognises its SAs by it."""
    return _OWN_REQIDS | inbound_spi & _SPI_MASK


def own_sas(sas: Iterable[KernelSa]) -> list[KernelSa]:
    """Return the SAs that gossipsa installed, and not the IKE daemon."""
    candidates = [sa for sa in sas if sa.reqid >= _OWN_REQIDS]
    reqids = {sa.reqid for sa in candidates if sa.reqid == own_reqid(sa.id.spi)}
    return [sa for sa in candidates if sa.reqid in reqids]
