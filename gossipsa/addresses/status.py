"""The state of a service address, as commands show it."""

from __future__ import annotations

import msgspec


class AddressStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One service address, as this gateway knows it."""

    address: str
    """The service address."""
    home: str = ""
    """The gateway that has the address in `[addresses] own`; empty if unknown."""
    holder: str = ""
    """The gateway that holds the address, or held it last; empty if none does."""
    others: tuple[str, ...] = ()
    """Other gateways that hold the address at the same time. Only one of them will keep it."""
    since_s: int | None = None
    """For how many seconds the holder has had the address; None if unknown."""
    reason: str = ""
    """Why the holder has it: `home` (it belongs there), `taken` (failover), `passed` (planned move), or
    `found` (the host had it when gossipsa started)."""
    takers: tuple[str, ...] = ()
    """The standbys for the address, in the order in which they would take it over."""
    pinned: bool = False
    """True if the address stays with its holder for as long as that gateway is alive."""
    state: str = "elsewhere"
    """What this gateway is doing with the address: `elsewhere` (nothing), `watched` (probing a suspected
    holder), `asked` (claiming it from the other standbys), `yielded` (waiting for another standby), `taking`,
    `held` or `leaving`."""
    clients: int | None = None
    """If this gateway holds the address: how many clients use it, including those still to be taken over.
    Otherwise None."""
    kept: dict[str, int] = {}
    """By gateway, for how many of those clients it has an up-to-date copy."""
