"""AES-XCBC and AES-CMAC, with the test vectors of RFC 3566, 4434, 4493, 4494 and 4615."""

import pytest

from gossipsa.ikev2.keymat import derive_ike_keys
from gossipsa.ikev2.prf import prf, prf_plus
from gossipsa.ikev2.registry import PrfTransform
from gossipsa.ipsec.cipher_suite import cipher_suite
from gossipsa.ipsec.transforms import EncryptionTransform, IntegrityTransform

XCBC, CMAC = PrfTransform.AES128_XCBC, PrfTransform.AES128_CMAC
COUNT = bytes(range(64))
KEY, SHORT_KEY, LONG_KEY = COUNT[:16], COUNT[:10], COUNT[:16] + b"\xed\xcb"
CMAC_KEY = bytes.fromhex("2b7e151628aed2a6abf7158809cf4f3c")
TEXT = bytes.fromhex(
    "6bc1bee22e409f96e93d7e117393172aae2d8a571e03ac9c9eb76fac45af8e51"
    "30c81c46a35ce411e5fbc1191a0a52eff69f2445df4f9b17ad2b417be66c3710"
)
VECTORS = {
    "75f0251d528ac01c4573dfd584d79f29": (XCBC, KEY, b""),
    "5b376580ae2f19afe7219ceef172756f": (XCBC, KEY, COUNT[:3]),
    "d2a246fa349b68a79998a4394ff7a263": (XCBC, KEY, COUNT[:16]),
    "47f51b4564966215b8985c63055ed308": (XCBC, KEY, COUNT[:20]),
    "f54f0ec8d2b9f3d36807734bd5283fd4": (XCBC, KEY, COUNT[:32]),
    "becbb3bccdb518a30677d5481fb6b4d8": (XCBC, KEY, COUNT[:34]),
    "f0dafee895db30253761103b5d84528f": (XCBC, KEY, bytes(1000)),
    "0fa087af7d866e7653434e602fdde835": (XCBC, SHORT_KEY, COUNT[:20]),
    "8cd3c93ae598a9803006ffb67c40e9e4": (XCBC, LONG_KEY, COUNT[:20]),
    "bb1d6929e95937287fa37d129b756746": (CMAC, CMAC_KEY, b""),
    "070a16b46b4d4144f79bdd9dd04a287c": (CMAC, CMAC_KEY, TEXT[:16]),
    "dfa66747de9ae63030ca32611497c827": (CMAC, CMAC_KEY, TEXT[:40]),
    "51f0bebf7e3b9d92fc49741779363cfe": (CMAC, CMAC_KEY, TEXT),
    "84a348a4a45d235babfffc0d2b4da09a": (CMAC, LONG_KEY, COUNT[:20]),
    "980ae87b5f4c9c5214f5b6a8455e4c2d": (CMAC, KEY, COUNT[:20]),
    "290d9e112edb09ee141fcf64c0b72f3d": (CMAC, SHORT_KEY, COUNT[:20]),
}
CIPHER = {"encryption": EncryptionTransform.AES_CBC, "encryption_key_bits": 128}


@pytest.mark.parametrize("expected", VECTORS)
def test_prf(expected):
    assert prf(*VECTORS[expected]).hex() == expected


@pytest.mark.parametrize(
    ("integrity", "key", "text", "icv"),
    [
        (IntegrityTransform.AES_XCBC_96, KEY, COUNT[:20], "47f51b4564966215b8985c63"),
        (IntegrityTransform.AES_CMAC_96, CMAC_KEY, TEXT[:40], "dfa66747de9ae63030ca3261"),
    ],
    ids=["XCBC", "CMAC"],
)
def test_integrity(integrity, key, text, icv):
    suite = cipher_suite(**CIPHER, integrity=integrity)
    keys = {"encryption_key": KEY, "integrity_key": key}
    sealed = suite.seal(**keys, header=text[:-16], iv=text[-16:], plaintext=b"")
    assert sealed[16:].hex() == icv
    assert suite.open(**keys, header=text[:-16], sealed=sealed) == b""
    assert suite.open(**keys, header=b"other", sealed=sealed) is None


@pytest.mark.parametrize("transform", [XCBC, CMAC])
def test_skeyseed_takes_eight_bytes_of_each_nonce_whatever_their_lengths(transform):
    nonce_i, nonce_r, spi = COUNT[:20], COUNT[20:], bytes(8)
    keys = derive_ike_keys(
        **CIPHER,
        prf=transform,
        integrity=IntegrityTransform.SHA1_96,
        nonce_i=nonce_i,
        nonce_r=nonce_r,
        shared_secret=TEXT,
        spi_i=spi,
        spi_r=spi,
    )
    skeyseed = prf(transform, nonce_i[:8] + nonce_r[:8], TEXT)
    assert keys.sk_d == prf_plus(transform, skeyseed, COUNT + spi + spi, 16)
