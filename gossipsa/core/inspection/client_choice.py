"""Which clients a status lists. Describing all of many clients is the largest cost of asking."""

from collections.abc import Iterable
from typing import Annotated

import msgspec

from gossipsa.plain_text import plain
from gossipsa.status import ClientStatus


class ClientChoice(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The clients to list. All conditions must hold."""

    text: str = ""
    """A part of the identity, connection name, ID, IKE SPIs or an address, in any case."""
    owned: bool = False
    """If true, no copies are listed."""
    troubled: bool = False
    """If true, only this gateway's clients that are unprotected, or that a standby refuses."""
    most: Annotated[int, msgspec.Meta(ge=0, lt=1 << 31)] | None = None
    """The largest number of clients; None for no limit."""

    def includes(self, client: ClientStatus) -> bool:
        """True if a client meets the conditions."""
        is_owned, is_troubled = client.role == "owner", client.refusals or client.unprotected_because
        if (self.owned and not is_owned) or (self.troubled and not (is_owned and is_troubled)):
            return False
        names = (client.identity, client.client, client.ike_spis, client.connection, client.remote)
        return not self.text or self.matches((*names, *client.virtual_addresses))

    def matches(self, names: Iterable[str]) -> bool:
        """True if a name contains the text, as it is or as a terminal shows it."""
        text = self.text.casefold()
        return any(text in name.casefold() or text in plain(name).casefold() for name in names)
