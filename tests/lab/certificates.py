"""A certificate authority for one lab, and what it issues, in the places where swanctl looks."""

import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

_VALID = datetime.timedelta(days=1)


class CertificateAuthority:
    """Its key lives as long as the lab."""

    def __init__(self, name: str = "Lab CA") -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = _name(name)
        self._certificate = (
            _builder(self._name, self._name, self._key.public_key())
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .sign(self._key, hashes.SHA256())
        )

    def trust(self, swanctl: Path) -> None:
        """Have a charon trust this authority, given its swanctl directory."""
        _write(swanctl / "x509ca" / "ca.pem", self._certificate)

    def issue(self, swanctl: Path, identity: str) -> None:
        """Give a charon a key and a certificate for an identity: x509/IDENTITY.pem."""
        key = ec.generate_private_key(ec.SECP256R1())
        alternative = x509.RFC822Name(identity) if "@" in identity else x509.DNSName(identity)
        certificate = (
            _builder(_name(identity), self._name, key.public_key())
            .add_extension(x509.SubjectAlternativeName([alternative]), critical=False)
            .sign(self._key, hashes.SHA256())
        )
        _write(swanctl / "x509" / f"{identity}.pem", certificate)
        (swanctl / "private" / f"{identity}.pem").write_bytes(
            key.private_bytes(
                serialization.Encoding.PEM,
                serialization.PrivateFormat.TraditionalOpenSSL,
                serialization.NoEncryption(),
            )
        )

    def revoke(self, certificates: list[Path], crl: Path, *, valid: datetime.timedelta = _VALID) -> None:
        """Write a CRL. A longer one counts as newer."""
        now = datetime.datetime.now(datetime.UTC)
        builder = x509.CertificateRevocationListBuilder(self._name, now - _VALID, now + valid)
        key_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        for extension in (key_id, x509.CRLNumber(1 + len(certificates))):
            builder = builder.add_extension(extension, critical=False)
        for file in certificates:
            serial = x509.load_pem_x509_certificate(file.read_bytes()).serial_number
            builder = builder.add_revoked_certificate(x509.RevokedCertificateBuilder(serial, now).build())
        crl.write_bytes(builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePublicKey
) -> x509.CertificateBuilder:
    now = datetime.datetime.now(datetime.UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _VALID)
        .not_valid_after(now + _VALID)
    )


def _write(path: Path, certificate: x509.Certificate) -> None:
    path.write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
