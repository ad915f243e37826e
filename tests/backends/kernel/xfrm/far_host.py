"""A host behind a link of its own, which takes TCP by way of the SAs under test."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import IPv4Address

from gossipsa.backends.kernel.backend import NewSa, SaId
from gossipsa.backends.kernel.xfrm.codec.algorithms import algorithm_attributes
from tests.backends.kernel.rigs import run
from tests.backends.kernel.samples import GCM_KEY, gcm_sa

NEAR = IPv4Address("10.7.0.1")
FAR = IPv4Address("10.7.0.2")
TO_FAR = SaId(0x7001, FAR)
FROM_FAR = SaId(0x7002, NEAR)
_PORT = 9000
_SINK = f"""
import socket
server = socket.create_server(("{FAR}", {_PORT}))
print("ready", flush=True)
while True:
    taken, _ = server.accept()
    while taken.recv(1 << 20):
        pass
"""


def sas_near(**options: object) -> list[NewSa]:
    """The SAs of this side, to and from."""
    return [gcm_sa(TO_FAR.spi, FAR, NEAR, **options), gcm_sa(FROM_FAR.spi, NEAR, FAR)]  # type: ignore[arg-type]


@contextmanager
def far_host() -> Iterator[None]:
    """The host with its SAs, and the policies of both sides."""
    ((_, algorithm),) = algorithm_attributes(
        encryption=20, integrity=None, encryption_key=GCM_KEY, integrity_key=GCM_KEY
    )
    aead = f"aead '{algorithm.name.decode()}' 0x{GCM_KEY.hex()} 128"
    there, back = f"src {NEAR} dst {FAR}", f"src {FAR} dst {NEAR}"
    esn = "flag esn replay-window 64"
    templates = [f"tmpl {ends} proto esp mode tunnel" for ends in (there, back)]
    run(
        f"""
        ip netns add far
        ip link add near type veth peer name far netns far
        ip address add {NEAR}/24 dev near
        ip link set near up
        ip -n far address add {FAR}/24 dev far
        ip -n far link set far up
        ip -n far xfrm state add {there} proto esp spi {TO_FAR.spi} mode tunnel {esn} {aead}
        ip -n far xfrm state add {back} proto esp spi {FROM_FAR.spi} mode tunnel {esn} {aead}
        ip xfrm policy add {there} dir out {templates[0]}
        ip xfrm policy add {back} dir in {templates[1]}
        ip -n far xfrm policy add {there} dir in {templates[0]}
        ip -n far xfrm policy add {back} dir out {templates[1]}
        """
    )
    sink = subprocess.Popen(
        ["ip", "netns", "exec", "far", sys.executable, "-c", _SINK], stdout=subprocess.PIPE, text=True
    )
    try:
        assert sink.stdout is not None
        assert sink.stdout.readline() == "ready\n"
        yield
    finally:
        sink.kill()
        sink.wait()
        run("ip link delete near; ip netns delete far")


def highest_received() -> int:
    """The highest sequence number that the far host took."""
    shown = run(f"ip -n far xfrm state list spi {TO_FAR.spi}")
    (found,) = re.findall(r"seq-hi 0x([0-9a-f]+), seq 0x([0-9a-f]+)", shown)
    return int(found[0], 16) << 32 | int(found[1], 16)
