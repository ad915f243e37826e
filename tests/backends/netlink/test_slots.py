"""Short answers are received many at a time, from this host's kernel."""

from ipaddress import IPv4Address

import pytest

from gossipsa.backends.netlink import slots
from gossipsa.backends.netlink.framing import NETLINK_ROUTE, NetlinkFormatError
from gossipsa.backends.netlink.routes import encode_lookup
from gossipsa.backends.netlink.sockets import RequestSocket

ADDRESSES = [IPv4Address("127.0.0.1") + each for each in range(300)]


async def look_up(kernel, *, are_short):
    requests = list(map(encode_lookup, ADDRESSES))
    return await kernel.ask(requests, lambda data, start, end: bytes(data[start:end]), are_short=are_short)


async def test_the_answers_are_the_same_and_are_wiped():
    with RequestSocket(NETLINK_ROUTE, timeout_s=5) as kernel:
        answers = await look_up(kernel, are_short=True)
        assert not any(kernel._slots._data.raw)
        assert [len(each) for each in answers] == [
            len(each) for each in await look_up(kernel, are_short=False)
        ]
    assert all(address.packed in answer for address, answer in zip(ADDRESSES, answers, strict=True))


async def test_an_answer_that_does_not_fit_is_an_error(monkeypatch):
    monkeypatch.setattr(slots, "_SLOT_BYTES", 32)
    with RequestSocket(NETLINK_ROUTE, timeout_s=5) as kernel, pytest.raises(NetlinkFormatError):
        await look_up(kernel, are_short=True)
