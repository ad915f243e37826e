"""Records what the release of protocol level 1 says, with that release's own code.

Run it where commit 2b13500 is checked out, with that as the working directory:

    python -P .../tests/vectors/level_1/record.py > .../tests/vectors/level_1/messages.txt
"""

from __future__ import annotations

import sys
from random import Random

sys.path.insert(0, "")

from gossipsa.mesh_message import MESSAGE_DECODER, METADATA_DECODER
from gossipsa.wire.codec import encode
from tests.fuzz.samples import sample, types_in

_BYTES_MAX = 1_500
_SAMPLES = 4
_SAMPLES_OF_GOSSIP = 40
"""There are many kinds of messages within it."""


def main() -> None:
    for decoder in (MESSAGE_DECODER, METADATA_DECODER):
        for kind in types_in(decoder._decoder.type):
            random = Random(kind.__name__)
            wanted = _SAMPLES_OF_GOSSIP if kind.__name__ == "Gossip" else _SAMPLES
            while wanted:
                data = encode(sample(kind, random))
                if len(data) <= _BYTES_MAX:
                    print(kind.__name__, data.hex())
                    wanted -= 1


main()
