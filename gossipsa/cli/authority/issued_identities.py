"""The records of issued identities and enrolment keys: two public files beside the trust list.

They let `revoke` detect a misspelt name, and `rotate` name the gateways that would be left without a valid
identity. Version 0.1.0 kept no such record, so the identities that it issued are missing.
"""

import logging
from dataclasses import dataclass
from pathlib import Path

from gossipsa.config_files.input_files import RECORDS_BYTES_MAX, file_bytes, path_exists
from gossipsa.errors import ConfigurationError, PeerError
from gossipsa.key_files import append_to_file, read_text
from gossipsa.plain_text import saved_text
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment_key import EnrolmentGrant, decode_grant, is_granted
from gossipsa.wire.identity import MeshIdentity, decode_identity
from gossipsa.wire.text_form import TextKind, from_text, to_text
from gossipsa.wire.trust import TrustList

_GRANTS_BYTES_MAX = 8 << 20
_EARLIER = "# identities issued before these are not listed"

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class IssuedIdentities:
    """The content of the record of identities.

    Attributes:
        is_complete: True if the mesh has no identities but these.
    """

    identities: tuple[MeshIdentity, ...]
    is_complete: bool

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all recorded gateways, sorted."""
        return tuple(sorted({identity.name for identity in self.identities}))


def issued_file(trust_file: Path) -> Path:
    """Where the identities issued under a trust list are listed."""
    return trust_file.with_name(f"{trust_file.name}.issued")


def begin_issued(trust_file: Path) -> None:
    """Create the empty record of a new mesh. Raises ConfigurationError."""
    append_to_file(issued_file(trust_file), "")


def list_issued(trust_file: Path, identity: MeshIdentity) -> None:
    """Adds an identity to the file. Raises ConfigurationError."""
    file = issued_file(trust_file)
    earlier = "" if path_exists(file) else f"{_EARLIER}\n"
    append_to_file(file, f"{earlier}{to_text(TextKind.IDENTITY, encode(identity))}\n")


def issued_under(trust_file: Path, trust: TrustList) -> IssuedIdentities:
    """Reads the record. Damaged parts are skipped with a warning, so that they cannot block a revocation."""
    file = issued_file(trust_file)
    try:
        lines = saved_text(file_bytes(file, RECORDS_BYTES_MAX)).splitlines()
    except FileNotFoundError:
        return IssuedIdentities((), is_complete=False)
    except OSError as error:
        logger.warning("%s: cannot be read: %s", file, error.strerror)
        return IssuedIdentities((), is_complete=False)
    identities, is_complete = [], True
    for number, line in enumerate(lines, 1):
        if line.startswith("#"):
            is_complete = False
        elif line.strip():
            try:
                identities.append(decode_identity(from_text(TextKind.IDENTITY, line)))
            except PeerError as error:
                logger.warning("%s: line %d is ignored: %s", file, number, error)
                is_complete = False
    # An earlier mesh may have had its files here.
    own = (one for one in identities if one.mesh == trust.mesh and trust.has_known(one.authority))
    return IssuedIdentities(tuple(own), is_complete)


def list_grant(trust_file: Path, grant: EnrolmentGrant) -> None:
    """Record the public part of an enrolment key. Raises ConfigurationError."""
    append_to_file(_grants_file(trust_file), to_text(TextKind.ENROLMENT_GRANT, encode(grant)) + "\n")


def recorded_grants(trust_file: Path, trust: TrustList) -> list[EnrolmentGrant]:
    """The enrolment keys created for a mesh. Damaged lines are skipped, so they cannot block a revocation."""
    file = _grants_file(trust_file)
    try:
        lines = read_text(file, _GRANTS_BYTES_MAX).splitlines() if path_exists(file) else []
    except ConfigurationError as error:
        logger.warning("%s", error)
        return []
    grants = []
    for number, line in enumerate(lines, 1):
        try:
            if line.strip():
                grants.append(decode_grant(from_text(TextKind.ENROLMENT_GRANT, line)))
        except PeerError as error:
            logger.warning("%s: line %d is ignored: %s", file, number, error)
    return [grant for grant in grants if is_granted(grant, trust)]


def _grants_file(trust_file: Path) -> Path:
    return trust_file.with_name(f"{trust_file.name}.enrolment")
