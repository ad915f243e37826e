"""The use of pyroute2 drops no attribute, leaks no memory, and delays no program that does without it."""

import gc
import subprocess
import sys
from ipaddress import ip_address
from socket import AF_INET

import pytest

from gossipsa.backends.netlink import rtnl
from gossipsa.backends.netlink.framing import HEADER
from gossipsa.backends.netlink.neighbours import decode_neighbour


def test_a_misspelt_attribute_is_an_error():
    with pytest.raises(TypeError, match="no field or attribute FRA_SOURCE"):
        rtnl.request("RTM_NEWRULE", FRA_SOURCE="192.0.2.0")


def test_messages_are_freed_without_the_garbage_collector():
    address = ip_address("192.0.2.1")

    def round_trip():
        message = rtnl.request("RTM_NEWNEIGH", family=AF_INET, state=2, NDA_DST=address, NDA_PROBES=1)
        assert decode_neighbour(message, HEADER.size, len(message)) == (address, 2)

    round_trip()
    gc.collect(0)
    gc.disable()
    try:
        for _ in range(100):
            round_trip()
        assert gc.collect(0) < 100
    finally:
        gc.enable()


def test_the_client_agent_and_host_surveys_start_without_pyroute2():
    modules = "gossipsa.agent.agent, gossipsa.daemon.doctor.interfaces"
    program = f"import sys, {modules}; print('pyroute2' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "False\n"
