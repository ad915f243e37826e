"""Recognises a plain liveness check without its keys."""

from gossipsa.ikev2.header import HEADER_BYTES


def is_empty(message: bytes) -> bool:
    """True if a protected message names no first payload. A later fragment names none either."""
    return message[HEADER_BYTES : HEADER_BYTES + 1] == b"\0"
