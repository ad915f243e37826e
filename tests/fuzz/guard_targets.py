"""What the guards read: client networks from other gateways and from disk."""

from collections.abc import Iterator

from gossipsa.daemon.features.guards.formats import decode_answer, decode_saved
from tests.fuzz.target import Syntax, Target, name_of

_BYTES_MAX = 4096
_TEXTS = {
    decode_answer: b'{"home":"a","networks":["10.99.1.0/24","fd00::/112"]}',
    decode_saved: b'{"homes":{"a":{"published":["10.99.1.0/24"],"seen":["fd00::/112"],"guarded":true}}}',
}


def targets() -> Iterator[Target]:
    for decode, seed in _TEXTS.items():
        yield Target(
            name=f"guards-{decode.__name__}",
            run=decode,
            refuses=(ValueError,),
            seeds=(seed,),
            input_bytes_max=_BYTES_MAX,
            covers=(name_of(decode),),
            syntax=Syntax.TEXT,
        )
