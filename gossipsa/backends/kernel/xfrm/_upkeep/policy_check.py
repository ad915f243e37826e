"""Finds the SAs that no policy can use.

The kernel counts an inbound packet as accepted before it checks the policy, and an outbound packet without a
fitting policy never reaches the SA. So neither the SAs' counters nor a sample show such a fault. The drop
counters are no guide either: which one rises depends on the fault, and some faults raise none.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Container, Mapping
from contextlib import suppress

import trio

from gossipsa.backends._netlink.framing import split_attributes
from gossipsa.backends.batches import in_turns
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.xfrm._codec.uapi import (
    Action,
    Direction,
    UserPolicyInfo,
    UserPolicyInfoField,
    XfrmAttribute,
)
from gossipsa.backends.kernel.xfrm._spd.policies import PolicyRecord, decode_policy_record, remote_network
from gossipsa.backends.kernel.xfrm._spd.policy_ledger import PolicyKey
from gossipsa.errors import KernelError
from gossipsa.ipsec.traffic_selector import Network

_AT_ONCE = 256
_ANY = 0
"""An inbound template with this reqid accepts every SA. Only other programs than charon write one."""
_INTERVAL_S, _SHARE = 3.0, 0.02
"""The shortest interval between two listings of the policies, and the largest share of time for them."""


class PolicyCheck:
    """Lists the policies from time to time, and compares them with the SAs."""

    def __init__(self, listed: Callable[[], Awaitable[Mapping[PolicyKey, bytes]]]) -> None:
        self._listed = listed
        self._due_s = 0.0
        self._suspects: set[SaId] = set()
        self._found: set[SaId] = set()

    async def unusable(self, sas: Mapping[SaId, KernelSa], served: Container[SaId]) -> set[SaId]:
        """Return those of the `served` SAs that two listings in a row have shown without their policies."""
        if (began_s := trio.current_time()) < self._due_s:
            return self._found
        with suppress(KernelError):
            usable = await _usable_reqids(await self._listed(), sas)
            suspects = {key for key, sa in sas.items() if sa.reqid not in usable and key in served}
            self._found, self._suspects = suspects & self._suspects, suspects
        self._due_s = began_s + max(_INTERVAL_S, min(trio.current_time() - began_s, 1) / _SHARE)
        return self._found


async def _usable_reqids(policies: Mapping[PolicyKey, bytes], sas: Container[SaId]) -> set[int]:
    """Return the reqids whose traffic the policies pass in both directions. Raises NetlinkFormatError."""
    passing: dict[PolicyKey, PolicyRecord | None] = {}
    async for keys in in_turns(tuple(policies), _AT_ONCE):
        passing.update((key, _if_passing(policies[key], sas)) for key in keys)
    inbound: set[int] = set()
    outbound: list[PolicyRecord] = []
    open_to_any: set[Network] = set()
    for (selector, direction, mark, interface_id, is_sub), record in passing.items():
        if record is None:
            continue
        # A host in transport mode has no forward policy.
        forward = passing.get((selector, Direction.FORWARD, mark, interface_id, is_sub), record)
        if direction == Direction.OUT and record.reqid:
            outbound.append(record)
        elif direction == Direction.IN and forward is not None and forward.reqid in (record.reqid, _ANY):
            inbound.add(record.reqid)
            if record.reqid == _ANY:
                open_to_any.add(remote_network(record))
    lengths = {network.prefixlen for network in open_to_any}

    def is_open(network: Network) -> bool:
        wider = (network.supernet(new_prefix=bits) for bits in lengths if bits <= network.prefixlen)
        return not open_to_any.isdisjoint(wider)

    return {each.reqid for each in outbound if each.reqid in inbound or is_open(remote_network(each))}


def _if_passing(policy: bytes, sas: Container[SaId]) -> PolicyRecord | None:
    record, layout = decode_policy_record(policy, 0, len(policy)), UserPolicyInfoField.layout
    if record is None or UserPolicyInfo(*layout.unpack_from(policy)).action != Action.ALLOW:
        return None
    kinds = (kind for kind, *_ in split_attributes(policy, layout.size, len(policy)))
    is_bypass = record.reqid == _ANY and XfrmAttribute.TMPL not in kinds
    return None if is_bypass or (record.sa is not None and record.sa not in sas) else record
