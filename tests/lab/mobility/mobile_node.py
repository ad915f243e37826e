"""Register a mobile node's binding again and again, and remember when that was acknowledged.

    python -m tests.lab.mobility.mobile_node --home ADDRESS --agent ADDRESS --care-of ADDRESS \
        --interval-ms N --output FILE

What travels is the kernel's business: it puts the home address into a destination option, and IPsec around
the binding update. Runs until SIGTERM, then writes when it was acknowledged: nanoseconds of the wall clock.
"""

import argparse
import contextlib
import ipaddress
import json
import select
import signal
import time
from pathlib import Path

from tests.lab.mobility import headers

_SEQUENCES = 1 << 16


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--home", required=True)
    parser.add_argument("--agent", required=True)
    parser.add_argument("--care-of", type=ipaddress.IPv6Address, required=True)
    parser.add_argument("--interval-ms", type=int, required=True)
    parser.add_argument("--output", type=Path, required=True)
    parser.add_argument("--once", action="store_true", help="send no update after the first acknowledgement")
    arguments = parser.parse_args()
    is_running = True

    def stop(*_: object) -> None:
        nonlocal is_running
        is_running = False

    signal.signal(signal.SIGTERM, stop)
    acknowledged = []
    sequence = 0
    with headers.open_socket() as plain:
        plain.bind((arguments.home, 0))
        while is_running:
            sequence = (sequence + 1) % _SEQUENCES
            update = headers.BindingUpdate(sequence=sequence, care_of=arguments.care_of)
            # Without an SA the kernel sends nothing.
            with contextlib.suppress(OSError):
                if not (arguments.once and acknowledged):
                    plain.sendto(headers.encode_update(update), (arguments.agent, 0))
            ends_at = time.monotonic() + arguments.interval_ms / 1000
            while (left_s := ends_at - time.monotonic()) > 0 and select.select([plain], [], [], left_s)[0]:
                answer = headers.decode_acknowledgement(plain.recv(2048))
                if answer is not None and answer.status == 0:
                    acknowledged.append(time.time_ns())
    arguments.output.write_text(json.dumps(acknowledged))


if __name__ == "__main__":
    main()
