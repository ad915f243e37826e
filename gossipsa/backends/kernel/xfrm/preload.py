"""Loads the kernel's crypto modules at startup, before a takeover needs them.

The first SA with a cipher makes the kernel search for modules, which can take seconds and locks the whole
SAD.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from ipaddress import IPv4Address

import trio

from gossipsa.backends.kernel.backend import NewSa, SaId
from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.offload_modules import built_in_modules
from gossipsa.backends.kernel.xfrm.codec.sa_messages import encode_new_sa, sa_identity
from gossipsa.backends.kernel.xfrm.codec.uapi import XfrmMessageType
from gossipsa.backends.netlink.blocking import exchange
from gossipsa.backends.netlink.framing import NETLINK_XFRM, NetlinkRefusal
from gossipsa.identifiers import Secret
from gossipsa.ipsec.cipher_suite import cipher_suite
from gossipsa.ipsec.security_association import IpsecMode
from gossipsa.ipsec.transforms import EncryptionTransform as Encr
from gossipsa.ipsec.transforms import IntegrityTransform as Integ

Cipher = tuple[int, int, int | None]
"""Encryption transform, its key bits, integrity transform."""

COMMON_CIPHERS: tuple[Cipher, ...] = (
    (Encr.AES_GCM_16, 128, None),
    (Encr.AES_CBC, 128, Integ.SHA1_96),
    (Encr.AES_CBC, 128, Integ.SHA2_256_128),
    (Encr.AES_CBC, 256, Integ.SHA2_384_192),
    (Encr.AES_CBC, 256, Integ.SHA2_512_256),
    (Encr.CHACHA20_POLY1305, 256, None),
)
"""The ESP algorithms that most clients negotiate."""

# TEST-NET-1 (RFC 5737). No policy refers to it, so the temporary SAs are never used.
_NOWHERE = IPv4Address("192.0.2.1")
_SPI = 0x67737061
_TIMEOUT_S = 30.0


async def preload_ciphers(ciphers: Iterable[Cipher] = COMMON_CIPHERS) -> tuple[Cipher, ...]:
    """Load the modules of these ciphers, by adding and deleting an SA for each, with and without ESN.

    Returns:
        The ciphers that the kernel lacks.

    Raises:
        KernelError: netlink failed, or the kernel has no ESP at all.
    """
    # Use a thread, because send() blocks until the modules are loaded.
    return await trio.to_thread.run_sync(_preload, tuple(ciphers))


def _preload(ciphers: tuple[Cipher, ...]) -> tuple[Cipher, ...]:
    # Fill this cache here, since its first call can be slow too.
    built_in_modules()
    missing: dict[Cipher, None] = {}
    last_refusal: NetlinkRefusal | None = None
    execute = partial(exchange, NETLINK_XFRM, timeout_s=_TIMEOUT_S, what="cannot load ciphers")
    for cipher in ciphers:
        for sa in _samples(cipher):
            answer = execute(encode_new_sa(sa, window_packets=32, now_s=0))
            if isinstance(answer, NetlinkRefusal):
                missing[cipher] = None
                last_refusal = answer
            execute(encode(XfrmMessageType.DELSA, sa_identity(sa.id)))
    if len(missing) == len(ciphers) and last_refusal is not None:
        raise last_refusal.to_error(
            "the kernel refused ESP SAs with every cipher (are the modules xfrm_user, esp4 and esp6 "
            "available?)"
        )
    return tuple(missing)


def _samples(cipher: Cipher) -> Iterator[NewSa]:
    encryption, key_bits, integrity = cipher
    suite = cipher_suite(encryption=encryption, encryption_key_bits=key_bits, integrity=integrity)
    for esn in (False, True):
        yield NewSa(
            id=SaId(_SPI, _NOWHERE),
            source=_NOWHERE,
            mode=IpsecMode.TRANSPORT,
            encryption=encryption,
            integrity=integrity,
            encryption_key=Secret(bytes(suite.encryption_key_bytes)),
            integrity_key=Secret(bytes(suite.integrity_key_bytes)),
            esn=esn,
        )
