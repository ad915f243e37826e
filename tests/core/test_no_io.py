"""While the core handles an input, it opens no file or socket, starts no program, and reads no clock."""

import os
import socket
import subprocess
import sys
import time

from gossipsa.core.gateway import Gateway
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule

SCHEDULE = "g2 c2; 0 service lan; 100 rekey c1 esp; 500 drain g1 +2000; 4000 crash g2 +3000"
OUTSIDE = {
    time: ("time", "time_ns", "monotonic", "monotonic_ns", "perf_counter", "sleep"),
    os: ("open", "urandom"),
    socket: ("socket", "getaddrinfo"),
    subprocess: ("Popen",),
    sys.modules["builtins"]: ("open",),
    sys.modules["io"]: ("open",),
}


def test_core_touches_nothing_outside_during_a_drain_and_a_failover(monkeypatch):
    """The import contract in pyproject.toml cannot see a built-in, or a call through another package."""
    touched, handling, handle = set(), [], Gateway.handle

    def watched(name, function):
        def call(*arguments, **named):
            touched.update([name] * len(handling))
            return function(*arguments, **named)

        return call

    def watched_handle(*arguments, **named):
        handling.append(None)
        try:
            return handle(*arguments, **named)
        finally:
            touched.add(handling.pop())

    monkeypatch.setattr(Gateway, "handle", watched_handle)
    for module, names in OUTSIDE.items():
        for name in names:
            monkeypatch.setattr(module, name, watched(name, getattr(module, name)))
    outcome = run_schedule(parse_schedule(SCHEDULE), 0)
    monkeypatch.undo()
    assert outcome.cluster.trace.counts["client-moved"]
    assert touched == {None}
