"""Attachments: small named values that are replicated with a client's record.

Applications and gossipsa itself each have their own allowance for a client, so neither can crowd out the
other. The core never interprets a value.
"""

import re
from typing import Annotated

from msgspec import Meta

from gossipsa.errors import CallerError
from gossipsa.wire.codec import Value

OWN_PREFIX = "gossipsa."
"""Names with this prefix are reserved for gossipsa's own use."""
NAME_CHARACTERS_MAX = 64
VALUE_BYTES_MAX = 1_024
NAMES_MAX = 8
"""The most attachments of one client in each allowance."""
TOTAL_BYTES_MAX = 2_048
"""The limit on the sum of one client's values in each allowance."""

_NAME = re.compile(r"[a-z0-9][a-z0-9._-]*")


class AttachmentError(CallerError):
    """An attachment has an invalid name, or exceeds a limit. No state changed."""


class Attachment(Value, frozen=True):
    """A named value of a client."""

    name: Annotated[str, Meta(max_length=NAME_CHARACTERS_MAX)]
    value: Annotated[bytes, Meta(max_length=VALUE_BYTES_MAX)]

    @property
    def is_own(self) -> bool:
        """True if the attachment belongs to gossipsa itself, not to an application."""
        return self.name.startswith(OWN_PREFIX)


Attachments = Annotated[tuple[Attachment, ...], Meta(max_length=2 * NAMES_MAX)]
"""Sorted by name."""


def check_attachment(name: str, value: bytes | None) -> None:
    """Raise AttachmentError if the name is invalid or the value is too large for any client."""
    if len(name) > NAME_CHARACTERS_MAX or not _NAME.fullmatch(name):
        raise AttachmentError(
            f"{name[: 2 * NAME_CHARACTERS_MAX]!r} is not a valid attachment name. Use 1 to "
            f"{NAME_CHARACTERS_MAX} lowercase letters, digits, dots, hyphens and underscores, starting "
            "with a letter or digit"
        )
    if value is not None and len(value) > VALUE_BYTES_MAX:
        raise AttachmentError(
            f"the value of attachment {name} has {len(value)} bytes, but the limit is {VALUE_BYTES_MAX}. "
            "Store the data elsewhere, and attach a reference to it"
        )


def with_attachment(attachments: Attachments, name: str, value: bytes | None) -> Attachments:
    """Return the attachments with one value set, or deleted if `value` is None.

    Raises:
        AttachmentError: the name is invalid, or the result would exceed a limit.
    """
    check_attachment(name, value)
    others = [each for each in attachments if each.name != name]
    if value is None:
        return tuple(others)
    new = Attachment(name=name, value=value)
    allowance = [each for each in others if each.is_own == new.is_own]
    if len(allowance) >= NAMES_MAX or len(others) >= 2 * NAMES_MAX:
        raise AttachmentError(
            f"cannot add attachment {name}: the client already has {len(allowance)} attachments, and the "
            f"limit is {NAMES_MAX}. Delete one of them"
        )
    total_bytes = len(value) + sum(len(each.value) for each in allowance)
    if total_bytes > TOTAL_BYTES_MAX:
        raise AttachmentError(
            f"with attachment {name}, the client's attachments would have {total_bytes} bytes, but the limit "
            f"is {TOTAL_BYTES_MAX}. Shorten or delete one of them"
        )
    return tuple(sorted((*others, new), key=lambda each: each.name))
