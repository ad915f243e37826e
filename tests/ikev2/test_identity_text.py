"""Identities look as in strongSwan's own listings."""

import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.ikev2.identity_text import identity_text
from gossipsa.ipsec.security_association import Identity


@pytest.mark.parametrize(
    ("kind", "data", "text"),
    [
        (3, b"notebook@example.org", "notebook@example.org"),
        (2, b"gw.example.org", "gw.example.org"),
        (1, bytes([192, 0, 2, 1]), "192.0.2.1"),
        (5, bytes.fromhex("20010db8" + "0" * 23 + "1"), "2001:db8::1"),
        (11, b"\x01\x02", "0x0102"),
        (9, b"\x30\x80", "0x3080"),
        (3, b"\xff", "0xff"),
    ],
)
def test_each_kind_is_readable(kind, data, text):
    assert identity_text(Identity(kind, data)) == text


def test_distinguished_names_are_read(tmp_path):
    """Of a certificate request that OpenSSL makes."""
    subject = "/C=DE/O=Beispiel GmbH, Köln/OU=Gruppe/CN=notebook-0815"
    request = subprocess.run(
        [
            *("openssl", "req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
            *("-utf8", "-keyout", str(tmp_path / "key"), "-subj", subject, "-outform", "DER"),
        ],
        check=True,
        capture_output=True,
    ).stdout
    # CertificationRequestInfo begins with its version; the subject follows.
    start = request.index(b"\x02\x01\x00") + 3
    name = request[start : start + 2 + request[start + 1]]
    assert identity_text(Identity(9, name)) == "C=DE, O=Beispiel GmbH, Köln, OU=Gruppe, CN=notebook-0815"


@given(st.integers(0, 12), st.binary(max_size=60))
def test_nothing_is_unreadable(kind, data):
    assert isinstance(identity_text(Identity(kind, data)), str)
