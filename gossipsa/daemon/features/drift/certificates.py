"""Describes certificate authorities and revocation lists. No IO.

`cryptography` is slow to load, and a gateway with preshared keys does not need it.
"""

import hashlib

lazy from cryptography import exceptions, x509

from gossipsa.daemon.features.drift.inventory import Settings

_PEM = b"-----BEGIN"


def describe_authority(data: bytes) -> dict[str, Settings]:
    """Name an authority by its subject and key, which a renewal keeps. Raises ValueError."""
    try:
        parsed = (x509.load_pem_x509_certificate if _PEM in data else x509.load_der_x509_certificate)(data)
        key = x509.SubjectKeyIdentifier.from_public_key(parsed.public_key()).digest
        subject = ", ".join(part.rfc4514_string() for part in parsed.subject.rdns)
        role = "root" if parsed.subject == parsed.issuer else "intermediate"
    except (TypeError, x509.InvalidVersion, exceptions.UnsupportedAlgorithm) as error:
        raise ValueError from error
    return {f"{subject} (key ID {key[:4].hex(':')})": {"role": (role,)}}


def describe_crl(data: bytes) -> dict[str, Settings]:
    """Describe whom a list revokes, whenever it was issued. Raises ValueError."""
    try:
        parsed = (x509.load_pem_x509_crl if _PEM in data else x509.load_der_x509_crl)(data)
        issuer = ", ".join(part.rfc4514_string() for part in parsed.issuer.rdns)
    except (TypeError, x509.InvalidVersion) as error:
        raise ValueError from error
    serials = sorted(each.serial_number for each in parsed)
    checksum = hashlib.sha256(repr(serials).encode()).hexdigest()[:8]
    return {issuer: {"content": (f"{len(serials)} revoked (checksum {checksum})",)}}
