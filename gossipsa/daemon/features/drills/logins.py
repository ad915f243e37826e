"""Tests that a standby's charon answers on the port where clients begin to log in."""

from __future__ import annotations

import os
from contextlib import closing

import trio

from gossipsa.core.model.inputs import Input
from gossipsa.daemon.clients.ike_probe import IkeProber
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.identifiers import Endpoint, GatewayName

_PROBES, _WAIT_S = 4, 0.5


async def answers_ike(endpoint: Endpoint) -> bool:
    """Send liveness probes, which create no IKE_SA. Raises OSError."""
    send, answers = trio.open_memory_channel[Input](0)
    is_answered = False
    prober = IkeProber(port=endpoint.port, entropy=os.urandom, clock_ns=monotonic_ns, counts=Counts())
    with closing(prober):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(prober.run, send)
            for _ in range(_PROBES):
                prober.ask(GatewayName(""), endpoint.address)
                with trio.move_on_after(_WAIT_S):
                    await answers.receive()
                    is_answered = True
                    break
            nursery.cancel_scope.cancel()
    return is_answered
