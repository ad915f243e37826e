"""Retired names and former calls work, and the product does without them."""

import importlib
import os
import socket
import subprocess
import sys
from ipaddress import ip_address

import pytest
import trio

from gossipsa.core.model.effects import RecheckLinks
from gossipsa.core.replication.rendezvous import Draws
from gossipsa.daemon.admin import AdminActions, AdminRequests
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.counts import Counts
from gossipsa.daemon.effect_dispatch import EffectDispatch
from gossipsa.daemon.run_loop import RunLoop
from gossipsa.daemon.udp import MeshSocket
from gossipsa.wire import handshake


def test_importing_the_whole_product_runs_no_retired_code():
    program = """
import importlib, pkgutil, sys, gossipsa
for found in pkgutil.walk_packages(gossipsa.__path__, "gossipsa."):
    if not found.name.startswith(("gossipsa.__main__", "gossipsa._released")):
        importlib.import_module(found.name)
print(*(name for name, module in sys.modules.items() if "/_released/" in str(vars(module).get("__file__"))))
"""
    # The walk itself imports the package, which has no code.
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "gossipsa._released\n"


def test_a_retired_method_works_on_the_current_class():
    draws = Draws("amsterdam")
    assert draws.score("rome", 3, weight=2) == draws.scores("rome", weight=2)[3]


def test_an_unknown_name_is_still_an_error():
    with pytest.raises(AttributeError, match="has no attribute 'nothing'"):
        _ = handshake.nothing


def test_the_first_releases_exports_of_xfrm_are_the_current_objects():
    exported = {}
    exec("from gossipsa.kernel.xfrm import *", exported)
    current = importlib.import_module("gossipsa.backends.kernel.xfrm.kernel")
    for name in ("XfrmKernel", "XfrmSettings", "open_xfrm_kernel"):
        assert exported[name] is getattr(current, name)
    assert {"COMMON_CIPHERS", "preload_ciphers"} <= set(exported)


@pytest.mark.parametrize("keyword", ["addresses", "destinations"])
def test_a_renamed_argument_has_both_names(keyword):
    kernel = importlib.import_module("gossipsa.kernel.memory_sad").MemorySad(random_bytes=os.urandom)
    route = importlib.import_module("gossipsa.kernel.backend").ClientRoute
    address = ip_address("10.0.0.1")
    kernel.add_routes([route(address, ip_address("192.0.2.1"))])
    assert kernel.routes() == (address,)
    kernel.delete_routes(**{keyword: [address]})
    assert kernel.routes() == ()


async def test_the_mesh_socket_feeds_the_run_loop_as_in_the_first_release():
    class Echo:
        def handle_all(self, events, *, now_ns):
            return tuple(events)

        def next_deadline_ns(self):
            return None

    send, handled = trio.open_memory_channel(1)
    loop = RunLoop(Echo(), carry_out=lambda echoed: send.send_nowait(*echoed) or (), clock_ns=monotonic_ns)
    with socket.socket(type=socket.SOCK_DGRAM) as udp, trio.fail_after(30):
        udp.bind(("127.0.0.1", 0))
        udp.setblocking(False)
        udp.sendto(b"ping", udp.getsockname())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(loop.run)
            nursery.start_soon(MeshSocket(udp, counts=Counts()).receive, loop.inputs)
            assert (await handled.receive()).data == b"ping"
            nursery.cancel_scope.cancel()


async def test_admin_actions_still_take_a_features_callback():
    async def verify(targets, owner):
        return [targets, owner]

    unused = dict.fromkeys(("status", "metrics", "leave", "trust", "drain", "offer"))
    requests = AdminRequests(AdminActions(**unused, verify=verify), counts=Counts())
    assert await requests.answer(b'{"op": "verify", "targets": ["t"], "about": "b"}') == b'[["t"],"b"]'


def test_effect_dispatch_still_takes_a_features_callback():
    calls = []
    unused = ("mesh", "streams", "single_frames", "prober", "ike_messages", "installer", "counters", "state")
    dispatch = EffectDispatch(**dict.fromkeys(unused), report=None, recheck_links=lambda: calls.append(1))
    assert (dispatch.carry_out([RecheckLinks()]), calls) == ([], [1])
