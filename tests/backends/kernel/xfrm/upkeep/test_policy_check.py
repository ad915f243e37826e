"""Which policies make an SA unusable. The chaos lab's `corrupt` changes real ones."""

import socket
import struct
from ipaddress import ip_network
from types import SimpleNamespace

import pytest
import trio

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    SELECTOR,
    Action,
    Direction,
    Mark,
    Selector,
    UserPolicyInfo,
    UserTemplate,
    XfrmAttribute,
    XfrmMessageType,
    pack_address,
)
from gossipsa.backends.kernel.xfrm.spd.policy_ledger import decode_key
from gossipsa.backends.kernel.xfrm.upkeep import policy_check
from gossipsa.backends.netlink.framing import HEADER
from tests.backends.kernel.samples import CLIENT

IN, OUT, FORWARD = Direction
SA, FOREIGN = SaId(7, CLIENT), SaId(8, CLIENT)
SAS = {SA: SimpleNamespace(id=SA, reqid=1), FOREIGN: SimpleNamespace(id=FOREIGN, reqid=2)}
TUNNEL = {IN: {}, OUT: {}, FORWARD: {}}


def policy(direction, *, reqid=1, spi=SA.spi, action=Action.ALLOW, templates=1, peer="10.96.0.1", **more):
    networks, ends = [ip_network(peer), ip_network(more.get("local", "10.0.0.0/8"))], {}
    for end, network in zip(
        ("source", "destination"), networks[:: -1 if direction == OUT else 1], strict=True
    ):
        ends |= {end: pack_address(network.network_address), f"{end}_prefix_bits": network.prefixlen}
    selector = SELECTOR.pack(*Selector(family=socket.AF_INET, **ends, **more.get("selected", {})))
    info = UserPolicyInfo(
        selector=selector, direction=direction, action=action, priority=more.get("priority", 9)
    )
    template = UserTemplate(pack_address(CLIENT), spi.to_bytes(4), family=socket.AF_INET, reqid=reqid)
    attributes = [("XFRMA_TMPL", template)] * templates + more.get("attributes", [])
    return bytes(encode(XfrmMessageType.NEWPOLICY, info, attributes)[HEADER.size :])


async def results(listings):
    """Return what each of three checks finds, and how many of the listings they have left."""

    async def listed():
        encoded = (policy(direction, **changes) for direction, changes in listings.pop(0).items())
        return {decode_key(each): each for each in encoded}

    check, found = policy_check.PolicyCheck(listed), []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(check.run)
        for _ in range(3):
            for _ in range(3):
                await trio.sleep(1.01)
                check.offer(SAS, {SA})
            found.append(check.unusable)
        nursery.cancel_scope.cancel()
    return found, len(listings)


@pytest.mark.parametrize(
    "wrong",
    [
        *({**TUNNEL, each: {"reqid": 2}} for each in Direction),
        *({**TUNNEL, each: {"action": Action.BLOCK}} for each in Direction),
        {**TUNNEL, OUT: {"spi": 9}},
        {**TUNNEL, IN: {"templates": 0}, FORWARD: {"templates": 0}},
        {},
        pytest.param({OUT: {}, IN: {"reqid": 0, "peer": "10.97.0.0/16"}}, id="any SA of other peers"),
    ],
)
async def test_a_wrong_policy_counts_from_the_second_listing_to_its_repair(autojump_clock, wrong):
    assert await results([wrong, wrong, TUNNEL]) == ([set(), {SA}, set()], 0)


@pytest.mark.parametrize(
    "right",
    [
        TUNNEL,
        pytest.param({IN: {}, OUT: {}}, id="transport"),
        pytest.param({**TUNNEL, OUT: {"spi": 0}}, id="trap"),
        pytest.param({**TUNNEL, IN: {"reqid": 0}, FORWARD: {"reqid": 0}}, id="any inbound SA"),
        pytest.param({OUT: {}, IN: {"reqid": 0, "peer": "10.96.0.0/16"}}, id="any SA of the pool"),
    ],
)
async def test_a_usable_sa_raises_no_alarm(autojump_clock, right):
    assert await results([right] * 3) == ([set()] * 3, 0)


@pytest.mark.parametrize(
    ("has_wrong_one", "foreign", "found"),
    [
        (False, {}, set()),
        (False, {"local": "0.0.0.0/0"}, set()),
        (False, {"local": "198.51.100.7"}, {SA}),
        (False, {"local": "10.0.0.0/9"}, {SA}),
        (False, {"attributes": [("XFRMA_IF_ID", 42)]}, {SA}),
        (False, {"attributes": [("XFRMA_MARK", Mark(1, 1))]}, {SA}),
        (False, {"selected": {"protocol": socket.IPPROTO_UDP}}, {SA}),
        (False, {"selected": {"source_port": b"\0\7", "source_port_mask": b"\xff\xff"}}, {SA}),
        (True, {}, {SA}),
        (True, {"priority": 10}, {SA}),
        (True, {"priority": 8}, set()),
    ],
)
async def test_a_policy_for_any_sa_excuses_only_the_traffic_that_it_passes(
    autojump_clock, has_wrong_one, foreign, found
):
    async def listed():
        wrong = [policy(IN, reqid=2), policy(FORWARD, reqid=2)] * has_wrong_one
        encoded = [policy(OUT), *wrong, policy(IN, reqid=0, peer="0.0.0.0/0", **foreign)]
        return {decode_key(each): each for each in encoded}

    check = policy_check.PolicyCheck(listed)
    for _ in range(2):
        await check.check(SAS, {SA})
    assert check.unusable == found


@pytest.mark.parametrize(("main", "found"), [((IN, OUT), set()), ((OUT,), {SA})])
async def test_a_home_agents_sub_policies_neither_hide_nor_replace_those_of_ipsec(
    autojump_clock, main, found
):
    async def listed():
        of_type_sub = struct.pack("=HHB7x", 10, XfrmAttribute.POLICY_TYPE, 1)
        encoded = [*map(policy, main), *(policy(each, reqid=0, spi=0) + of_type_sub for each in (IN, OUT))]
        return {decode_key(each): each for each in encoded}

    check = policy_check.PolicyCheck(listed)
    for _ in range(2):
        await check.check(SAS, {SA})
    assert check.unusable == found
