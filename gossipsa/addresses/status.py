"""What an operator may see of a service address."""

from __future__ import annotations

import msgspec


class AddressStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One address, as this gateway knows it."""

    address: str
    home: str = ""
    """The gateway to which it belongs, if that has said so."""
    holder: str = ""
    """Who holds it, or held it last. Empty if nobody does."""
    others: tuple[str, ...] = ()
    """Who else holds it: in the end one of them keeps it."""
    since_s: int | None = None
    """For how long."""
    reason: str = ""
    """Why: `home`, `taken` from a gateway that died, `passed` by plan, or `found` at the start."""
    takers: tuple[str, ...] = ()
    """Who takes it if its holder dies, the first one first."""
    pinned: bool = False
    """True if it stays there as long as that gateway lives."""
    state: str = "elsewhere"
    """What this gateway does about it: see `states.py`."""
    clients: int | None = None
    """How many clients speak to it, if it is held here; also those that are yet to be taken over."""
    kept: dict[str, int] = {}
    """By gateway, of how many of them it has the latest copy."""
