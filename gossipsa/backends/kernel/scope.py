"""The mark and the interface ID that set a tunnel's traffic apart from others with the same addresses."""

import msgspec

UNIQUE = 0xFFFF_FFFF
"""In place of a mark or an interface ID: the IKE daemon picks a new value for each CHILD_SA."""


class Scope(msgspec.Struct, frozen=True, gc=False):
    """What an outbound packet needs, besides its addresses, to match a CHILD_SA's policy."""

    mark: int = 0
    mask: int = 0
    interface_id: int = 0

    @property
    def is_unique(self) -> bool:
        return UNIQUE in (self.mark, self.interface_id)


PLAIN = Scope()
"""The scope of policy-based tunnels."""


def scope_of(mark: tuple[int, int] | None, interface_id: int) -> Scope:
    """Return the scope of an SA or a policy. `mark` is a value and its mask."""
    value, mask = mark or (0, 0)
    return Scope(value & mask, mask, interface_id)
