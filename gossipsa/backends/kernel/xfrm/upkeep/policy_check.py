"""Finds the SAs that no policy can use.

The kernel counts an inbound packet as accepted before it checks the policy, and an outbound packet without a
fitting policy never reaches the SA. So neither the SAs' counters nor a sample show such a fault. The drop
counters are no guide either: which one rises depends on the fault, and some faults raise none.
"""

import math
from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from contextlib import suppress

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    Action,
    Direction,
    UserPolicyInfo,
    UserPolicyInfoField,
    XfrmAttribute,
)
from gossipsa.backends.kernel.xfrm.pacing import paced
from gossipsa.backends.kernel.xfrm.spd.policies import (
    PolicyRecord,
    decode_policy_record,
    local_network,
    remote_network,
)
from gossipsa.backends.kernel.xfrm.spd.policy_ledger import PolicyKey
from gossipsa.backends.netlink.framing import split_attributes
from gossipsa.errors import KernelError
from gossipsa.ipsec.traffic_selector import Network

_AT_ONCE = 256
_ACTION_AT = 161
"""In xfrm_userpolicy_info."""
_ANY = 0
"""An inbound template with this reqid accepts every SA. Only other programs than charon write one."""
_INTERVAL_S, _SHARE = 3.0, 0.02
"""The shortest interval between two listings of the policies, and the largest share of time for them."""

type _Reading = tuple[Mapping[SaId, KernelSa], Container[SaId]]


class PolicyCheck:
    """Lists the policies from time to time, and compares them with the SAs.

    Attributes:
        unusable: the served SAs that two listings in a row have shown without their policies.
    """

    def __init__(self, listed: Callable[[], Awaitable[Mapping[PolicyKey, bytes]]]) -> None:
        self._listed = listed
        self._offer, self._readings = trio.open_memory_channel[_Reading](0)
        self._suspects: set[SaId] = set()
        self.unusable: set[SaId] = set()

    def offer(self, sas: Mapping[SaId, KernelSa], served: Container[SaId]) -> None:
        """Start a check if one is due. It needs a new reading, because an old one lacks the latest rekeys."""
        with suppress(trio.WouldBlock):
            self._offer.send_nowait((sas, served))

    async def run(self) -> None:
        """Check until cancelled. With many policies, one check takes seconds."""
        async for sas, served in self._readings:
            began_s = trio.current_time()
            with suppress(KernelError):
                await self.check(sas, served)
            await trio.sleep_until(began_s + max(_INTERVAL_S, min(trio.current_time() - began_s, 1) / _SHARE))

    async def check(self, sas: Mapping[SaId, KernelSa], served: Container[SaId]) -> None:
        """Raises KernelError."""
        # Later readings may add SAs to `sas` whose policies are newer than the listing.
        older, suspects = tuple(sas.values()), set[SaId]()
        usable = await _usable_reqids(await self._listed(), sas)
        async for some in in_turns(older, 4 * _AT_ONCE):
            suspects.update(sa.id for sa in some if sa.reqid not in usable and sa.id in served)
        self.unusable, self._suspects = suspects & self._suspects, suspects


async def _usable_reqids(policies: Mapping[PolicyKey, bytes], sas: Container[SaId]) -> set[int]:
    """Return the reqids whose traffic the policies pass in both directions. Raises NetlinkFormatError."""
    passing: dict[PolicyKey, PolicyRecord | None] = {}
    async for keys in in_turns(tuple(policies), _AT_ONCE):
        passing.update((key, _if_passing(policies[key], sas)) for key in keys)
    inbound: set[int] = set()
    outbound: list[PolicyRecord] = []
    sending: set[int] = set()
    open_to_any: dict[PolicyKey, PolicyRecord] = {}
    async for key, record in paced(passing.items()):
        if record is None:
            continue
        selector, direction, mark, interface_id, is_sub = key
        # A host in transport mode has no forward policy.
        forward = passing.get((selector, Direction.FORWARD, mark, interface_id, is_sub), record)
        if direction == Direction.OUT and record.reqid:
            outbound.append(record)
            sending.add(record.reqid)
        elif direction == Direction.IN and forward is not None and forward.reqid in (record.reqid, _ANY):
            inbound.add(record.reqid)
            if record.reqid == _ANY:
                open_to_any[key] = record
    usable = sending & inbound
    if open_to_any and (others := [each async for each in paced(outbound) if each.reqid not in usable]):
        usable |= await _passed_by_open(others, open_to_any, policies)
    return usable


async def _passed_by_open(
    outbound: Sequence[PolicyRecord],
    open_to_any: Mapping[PolicyKey, PolicyRecord],
    policies: Mapping[PolicyKey, bytes],
) -> set[int]:
    """Return the reqids of those outbound policies whose inbound traffic meets a policy for any SA first."""
    opened: dict[Network, list[tuple[PolicyRecord, int]]] = {}
    own: dict[Network, list[tuple[PolicyRecord, int]]] = {}
    async for keys in in_turns(tuple(key for key in policies if key[1] == Direction.IN), _AT_ONCE):
        for key in keys:
            if (record := decode_policy_record(policies[key], 0, len(policies[key]))) is not None:
                ranked = record, _info(policies[key]).priority
                (opened if key in open_to_any else own).setdefault(remote_network(record), []).append(ranked)
    lengths = {network.prefixlen for network in opened}

    def is_open(record: PolicyRecord) -> bool:
        remote = remote_network(record)
        wider = (remote.supernet(new_prefix=bits) for bits in lengths if bits <= remote.prefixlen)
        # The lowest number takes precedence.
        limit = min((rank for each, rank in own.get(remote, ()) if _covers(each, record)), default=math.inf)
        return any(
            rank < limit and _covers(each, record) for it in wider for each, rank in opened.get(it, ())
        )

    return {each.reqid async for part in in_turns(outbound, _AT_ONCE) for each in part if is_open(each)}


def _covers(inbound: PolicyRecord, outbound: PolicyRecord) -> bool:
    """Tell whether a policy matches all that an outbound policy's client sends, apart from the source."""
    theirs, ours = inbound.selector, outbound.selector
    wide, local = local_network(inbound), local_network(outbound)
    return (
        wide.prefixlen <= local.prefixlen
        and local.network_address in wide
        and theirs.protocol in (0, ours.protocol)
        and (not any(theirs.source_port_mask) or theirs.source_port == ours.destination_port)
        and (not any(theirs.destination_port_mask) or theirs.destination_port == ours.source_port)
        and inbound.interface_id == outbound.interface_id
        and (not inbound.scope.mask or inbound.scope == outbound.scope)
    )


def _info(policy: bytes) -> UserPolicyInfo:
    return UserPolicyInfo(*UserPolicyInfoField.layout.unpack_from(policy))


def _if_passing(policy: bytes, sas: Container[SaId]) -> PolicyRecord | None:
    record, layout = decode_policy_record(policy, 0, len(policy)), UserPolicyInfoField.layout
    if record is None or policy[_ACTION_AT] != Action.ALLOW:
        return None
    kinds = (kind for kind, *_ in split_attributes(policy, layout.size, len(policy)))
    is_bypass = record.reqid == _ANY and XfrmAttribute.TMPL not in kinds
    return None if is_bypass or (record.sa is not None and record.sa not in sas) else record
