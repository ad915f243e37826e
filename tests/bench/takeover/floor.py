"""The floor: what moving a client takes if nothing is asked of anybody.

Keys are derived, the redirect is sealed, sent over loopback and its answer opened, and the netlink messages
are made that a kernel would get: two SAs, a block, a limit, two sets of numbers, the end of the block, a
route. They are copies of templates, and go nowhere: not every kernel has ESP.
"""

import hmac
import os
import socket
import struct
import time

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

# NEWSA twice, UPDPOLICY, UPDSA, NEWAE twice, DELPOLICY, RTM_NEWROUTE, with their attributes.
_MESSAGES_BYTES = (372, 372, 188, 332, 140, 140, 84, 60)
_KEY_BYTES = 36
_IKE_KEYS_BYTES = 3 * 32 + 2 * _KEY_BYTES
_REQUEST_BYTES = 160
_HEADER = bytes(32)
_AT_ONCE = 64


def measure_floor(clients: int) -> float:
    """CPU time of one client, in milliseconds."""
    templates = [bytes(size) for size in _MESSAGES_BYTES]
    secrets = [(os.urandom(64), os.urandom(32)) for _ in range(clients)]
    with (
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as gateway,
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client,
    ):
        client.bind(("127.0.0.1", 0))
        gateway.bind(("127.0.0.1", 0))
        there, here = client.getsockname(), gateway.getsockname()
        begun_ns = time.process_time_ns()
        of_clients_ns = 0
        for start in range(0, clients, _AT_ONCE):
            ciphers = []
            for number in range(start, min(start + _AT_ONCE, clients)):
                nonces, secret = secrets[number]
                seed = hmac.digest(nonces, secret, "sha256")
                keys = _expand(seed, nonces, _IKE_KEYS_BYTES)
                _expand(keys[:32], nonces, 2 * _KEY_BYTES)
                sending, receiving = AESGCM(keys[32:64]), AESGCM(keys[68:100])
                ciphers.append((sending, receiving))
                for template in templates:
                    struct.pack_into("=I16s", bytearray(template), 16, number, secret[:16])
                iv = os.urandom(8)
                gateway.sendto(sending.encrypt(bytes(4) + iv, bytes(_REQUEST_BYTES), _HEADER), there)
            answering_ns = time.process_time_ns()
            for _ in ciphers:
                client.sendto(client.recv(2_048), here)
            of_clients_ns += time.process_time_ns() - answering_ns
            for sending, _ in ciphers:
                # Sealed as it came: what is opened costs the same.
                sending.encrypt(bytes(12), gateway.recv(2_048), _HEADER)
        return (time.process_time_ns() - begun_ns - of_clients_ns) / clients / 1e6


def _expand(key: bytes, seed: bytes, size: int) -> bytes:
    """prf+ (RFC 7296 section 2.13)."""
    made = block = b""
    count = 1
    while len(made) < size:
        block = hmac.digest(key, block + seed + bytes((count,)), "sha256")
        made += block
        count += 1
    return made
