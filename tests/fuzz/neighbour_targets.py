"""What the neighbour proxy reads from the LAN: ARP requests and neighbour solicitations."""

from collections.abc import Iterator
from functools import partial

from gossipsa.backends.packets.neighbours import decode_question
from tests.daemon.features.arrivals.test_arrivals import QUESTIONS
from tests.fuzz.target import Target, name_of


def targets() -> Iterator[Target]:
    for version, seed in QUESTIONS.items():
        yield Target(
            name=f"neighbour-question-{version}",
            run=partial(decode_question, version),
            refuses=(),
            seeds=(seed,),
            input_bytes_max=256,
            covers=(name_of(decode_question),),
        )
