"""Which policies make an SA unusable. The chaos lab's `corrupt` changes real ones."""

import itertools
import socket
from types import SimpleNamespace

import pytest
import trio

from gossipsa.backends._netlink.framing import HEADER
from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm._codec.messages import encode
from gossipsa.backends.kernel.xfrm._codec.uapi import (
    SELECTOR,
    Action,
    Direction,
    Selector,
    UserPolicyInfo,
    UserTemplate,
    XfrmMessageType,
    pack_address,
)
from gossipsa.backends.kernel.xfrm._spd.policy_ledger import decode_key
from gossipsa.backends.kernel.xfrm._upkeep import policy_check
from gossipsa.backends.kernel.xfrm._upkeep.esp_samples import DropCounts
from tests.backends.kernel.samples import CLIENT

IN, OUT, FORWARD = Direction
SA, FOREIGN = SaId(7, CLIENT), SaId(8, CLIENT)
SAS = {SA: SimpleNamespace(reqid=1), FOREIGN: SimpleNamespace(reqid=2)}
TUNNEL = {IN: {}, OUT: {}, FORWARD: {}}


def policy(direction, reqid=1, spi=SA.spi, action=Action.ALLOW):
    selector = SELECTOR.pack(*Selector(family=socket.AF_INET))
    info = UserPolicyInfo(selector=selector, direction=direction, action=action)
    template = UserTemplate(pack_address(CLIENT), spi.to_bytes(4), family=socket.AF_INET, reqid=reqid)
    return bytes(encode(XfrmMessageType.NEWPOLICY, info, [("XFRMA_TMPL", template)])[HEADER.size :])


async def results(monkeypatch, listings, drops):
    """Return what each of three checks finds, and how many of the listings they have left."""
    monkeypatch.setattr(policy_check, "read_drop_counts", lambda: DropCounts(0, 0, next(drops), 0))

    async def listed():
        encoded = (policy(direction, **changes) for direction, changes in listings.pop(0).items())
        return {decode_key(each): each for each in encoded}

    check, found = policy_check.PolicyCheck(listed), []
    for _ in range(3):
        found.append(await check.unusable(SAS, {SA}))
        await trio.sleep(3)
    return found, len(listings)


@pytest.mark.parametrize(
    "wrong",
    [
        *({**TUNNEL, each: {"reqid": 2}} for each in Direction),
        *({**TUNNEL, each: {"action": Action.BLOCK}} for each in Direction),
        {**TUNNEL, OUT: {"spi": 9}},
        {},
    ],
)
async def test_a_wrong_policy_counts_from_the_second_listing_to_its_repair(
    monkeypatch, autojump_clock, wrong
):
    one_drop = itertools.chain([0], itertools.repeat(1))
    assert await results(monkeypatch, [wrong, wrong, TUNNEL], one_drop) == ([set(), {SA}, set()], 0)


@pytest.mark.parametrize(
    "right",
    [
        TUNNEL,
        pytest.param({IN: {}, OUT: {}}, id="transport"),
        pytest.param({**TUNNEL, OUT: {"spi": 0}}, id="trap"),
    ],
)
async def test_drops_alone_prove_nothing(monkeypatch, autojump_clock, right):
    assert await results(monkeypatch, [right] * 3, itertools.count()) == ([set()] * 3, 0)


async def test_nothing_is_listed_without_drops(monkeypatch, autojump_clock):
    assert await results(monkeypatch, [{}] * 3, itertools.repeat(5)) == ([set()] * 3, 3)
