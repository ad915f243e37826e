"""The filter of frozen clients on this machine's kernel, in a network namespace of its own."""

import os
import shutil
import socket
import struct
import subprocess
import sys
import time
from ipaddress import ip_address
from unittest.mock import patch

import pytest

from gossipsa.backends.kernel import ike_filter as _ike_filter
from gossipsa.backends.kernel.ike_filter import IkeFilter
from gossipsa.backends.netlink.nftables import Connection
from gossipsa.errors import KernelError
from gossipsa.ipsec.security_association import IkeSpis

FROZEN, OTHER = IkeSpis(b"i" * 8, b"r" * 8), IkeSpis(b"i" * 8, b"s" * 8)
MINUTE_NS = 60 * 10**9
PATHS = [
    (*pair, port) for pair in (("127.0.0.2", "127.0.0.3"), ("fd00::2", "fd00::3")) for port in (500, 4500)
]
BOTH_WAYS, NEITHER = [True, True], [False, False]


def passes(path, spis, *, exchange=36, flags=0x08, marker=bytes(4)):
    """Whether a message gets from the gateway to the client, and back."""
    gateway, client, port = path
    data = struct.pack("!8s8s4B8x", spis.initiator, spis.responder, 46, 0x20, exchange, flags)
    family = socket.AF_INET6 if ":" in gateway else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as one, socket.socket(family, socket.SOCK_DGRAM) as two:
        one.bind((gateway, port))
        two.bind((client, 40_000))
        found = []
        for sender, receiver in ((one, two), (two, one)):
            receiver.settimeout(0.05)
            try:
                sender.sendto(data if port == 500 else marker + data, receiver.getsockname())
                found.append(bool(receiver.recv(100)))
            except PermissionError, TimeoutError:
                found.append(False)
        return found


def nft(*arguments, text=None):
    return subprocess.run(
        ["nft", *arguments], input=text, text=True, check=True, stdout=subprocess.PIPE
    ).stdout


def ike_sa_is_frozen_among_thousands(kernel):
    many = [IkeSpis(os.urandom(8), os.urandom(8)) for _ in range(20_000)]
    for _ in range(2):
        kernel.replace([(each, MINUTE_NS) for each in (*many, FROZEN)])
    for path in PATHS:
        assert passes(path, FROZEN, exchange=37, flags=0x20) == NEITHER
        assert passes(path, OTHER) == BOTH_WAYS
    assert passes(PATHS[1], FROZEN, marker=b"ESP!") == BOTH_WAYS
    kernel.replace([(OTHER, MINUTE_NS)])
    assert passes(PATHS[1], FROZEN) == BOTH_WAYS


def bytes_sent(change):
    with patch.object(Connection, "commit", autospec=True, side_effect=Connection.commit) as commit:
        change()
    return sum(len(call.args[1]) for call in commit.call_args_list)


def change_of_one_ike_sa_sends_no_others(kernel):
    _ike_filter.monotonic_ns = lambda: 0
    many = [(IkeSpis(os.urandom(8), os.urandom(8)), MINUTE_NS) for _ in range(10_000)]
    rules = bytes_sent(lambda: kernel.replace([]))
    kernel.replace([*many, (OTHER, 1)])
    time.sleep(0.05)
    _ike_filter.monotonic_ns = lambda: 50_000_000
    assert bytes_sent(lambda: kernel.replace([*many, (FROZEN, MINUTE_NS)])) <= rules
    assert passes(PATHS[1], FROZEN) == passes(PATHS[1], many[0][0]) == NEITHER
    kernel.replace([(spis, 2 * MINUTE_NS) for spis, _ in many])
    assert (passes(PATHS[1], FROZEN), passes(PATHS[1], many[-1][0])) == (BOTH_WAYS, NEITHER)


def renewed_freeze_gets_its_new_timeout(kernel):
    kernel.replace([(FROZEN, 100_000_000), (OTHER, 100_000_000)])
    kernel.replace([(FROZEN, MINUTE_NS), (OTHER, 150_000_000)])
    time.sleep(0.25)
    assert (passes(PATHS[1], FROZEN), passes(PATHS[1], OTHER)) == (NEITHER, BOTH_WAYS)


def older_copy_of_the_table_is_replaced(kernel):
    kernel.replace([(OTHER, MINUTE_NS)])
    saved = nft("list", "ruleset")
    kernel.replace([(FROZEN, MINUTE_NS)])
    for damage in (f"flush ruleset\n{saved}", "flush table inet gossipsa-freeze", "flush ruleset"):
        nft("-f", "-", text=damage)
        kernel.replace([(FROZEN, MINUTE_NS // 2)])
        assert (passes(PATHS[1], FROZEN), passes(PATHS[1], OTHER)) == (NEITHER, BOTH_WAYS)


def address_loses_only_rekey_requests(kernel):
    for path in PATHS:
        kernel.replace([(ip_address(path[0]), MINUTE_NS)])
        assert passes(path, OTHER) == passes(path, OTHER, flags=0) == NEITHER
        assert passes(path, OTHER, flags=0x28) == passes(path, OTHER, exchange=37) == BOTH_WAYS
        assert passes(("127.0.0.4", "127.0.0.3", path[2]), OTHER) == BOTH_WAYS


def kernel_ends_the_freeze(kernel):
    kernel.replace([(FROZEN, 1), (OTHER, MINUTE_NS)])
    kernel.close()
    time.sleep(0.1)
    assert (passes(PATHS[1], FROZEN), passes(PATHS[1], OTHER)) == (BOTH_WAYS, NEITHER)


def operator_can_save_and_flush_the_rules(kernel):
    kernel.replace([(FROZEN, MINUTE_NS)])
    nft("-f", "-", text="flush ruleset\n" + nft("list", "ruleset"))
    assert passes(PATHS[1], FROZEN) == NEITHER
    nft("flush", "ruleset")
    kernel.replace([(OTHER, MINUTE_NS)])
    assert passes(PATHS[1], OTHER) == NEITHER
    for _ in range(2):
        kernel.delete()
    assert nft("list", "ruleset") == ""


def refusal_is_reported(kernel):
    os.seteuid(65_534)
    with pytest.raises(KernelError, match="CAP_NET_ADMIN"):
        kernel.replace([(FROZEN, MINUTE_NS)])


@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("nft") is None, reason="needs root and nftables")
@pytest.mark.parametrize(
    "check",
    [
        ike_sa_is_frozen_among_thousands,
        address_loses_only_rekey_requests,
        kernel_ends_the_freeze,
        change_of_one_ike_sa_sends_no_others,
        renewed_freeze_gets_its_new_timeout,
        older_copy_of_the_table_is_replaced,
        operator_can_save_and_flush_the_rules,
        refusal_is_reported,
    ],
)
def test_filter(check):
    run_in_namespace(check)


def run_in_namespace(check):
    done = subprocess.run(
        ["unshare", "--net", sys.executable, "-m", check.__module__, check.__name__],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr


def add_addresses():
    setup = "link set lo up\naddr add fd00::2 dev lo nodad\naddr add fd00::3 dev lo nodad\n"
    subprocess.run(["ip", "-batch", "-"], input=setup, text=True, check=True)


if __name__ == "__main__":
    add_addresses()
    globals()[sys.argv[1]](IkeFilter())
