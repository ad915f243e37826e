"""Stores sessions and unanswered requests for the next instance of the daemon. The file has no secrets.

Replicas return the sessions after a restart too, but a gateway may have no replica, and the replicas' totals
do not say how much of each SA's traffic they include.
"""

import logging
from pathlib import Path

from gossipsa.backends.kernel.backend import SaId
from gossipsa.config_files.input_files import RECORDS_BYTES_MAX, file_bytes
from gossipsa.daemon.features.radius.packet import RadiusFormatError, decode_attributes
from gossipsa.daemon.features.radius.session import Request, Session
from gossipsa.identifiers import SentClient
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.key_files import replace_file
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.relayed import Count, Usage

FILE_NAME = "radius-sessions"

logger = logging.getLogger(__name__)


class SavedSa(Value, frozen=True):
    id: SaId
    is_inbound: bool
    mark: tuple[Count, Count]
    """The SA's bytes and packets that the session's totals include."""


class SavedSession(Value, frozen=True):
    client: SentClient
    spis: IkeSpis
    session: Session
    inherited: Usage
    counted: Usage
    sas: tuple[SavedSa, ...]


class SavedState(Value, frozen=True):
    charon: str = ""
    """The result of `charon_run`. The sessions are valid only while that charon is running."""
    sessions: tuple[SavedSession, ...] = ()
    requests: tuple[Request, ...] = ()


_STATE_DECODER: Decoder[SavedState] = Decoder(SavedState)


def decode_state(data: bytes) -> SavedState:
    """Raises MessageDecodeError or RadiusFormatError."""
    state = _STATE_DECODER.decode(data)
    for session in (*(each.session for each in state.sessions), *(each.session for each in state.requests)):
        decode_attributes(session.attributes)
    return state


def read_state(directory: Path) -> SavedState:
    """The stored state; empty if the file is missing or invalid."""
    try:
        return decode_state(file_bytes(directory / FILE_NAME, RECORDS_BYTES_MAX))
    except FileNotFoundError:
        pass
    except (OSError, MessageDecodeError, RadiusFormatError) as error:
        logger.warning("%s: cannot be used: %s", directory / FILE_NAME, error)
    return SavedState()


def write_state(directory: Path, state: SavedState) -> None:
    """Replace the file. Only its owner may read it, because it names users. Raises OSError."""
    replace_file(directory / FILE_NAME, encode(state), mode=0o600)
