"""What the checks of `[track]` read: ICMP packets."""

from collections.abc import Iterator
from functools import partial

from gossipsa.backends.packets.hosts import decode_echo_reply
from tests.fuzz.target import Target, name_of

_BYTES_MAX = 256
_REPLIES = {4: b"\x45" + bytes(23) + b"a token", 6: b"\x81" + bytes(3) + b"a token"}


def targets() -> Iterator[Target]:
    for version, seed in _REPLIES.items():
        yield Target(
            name=f"track-echo-reply-{version}",
            run=partial(decode_echo_reply, version=version),
            refuses=(),
            seeds=(seed,),
            input_bytes_max=_BYTES_MAX,
            covers=(name_of(decode_echo_reply),),
        )
