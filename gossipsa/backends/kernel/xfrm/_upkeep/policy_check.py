"""Finds the SAs that no policy can use.

The kernel counts an inbound packet as accepted before it checks the policy, and an outbound packet without a
fitting policy never reaches the SA. So neither the SAs' counters nor a sample show such a fault.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Container, Mapping
from contextlib import suppress

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.xfrm._codec.uapi import Action, Direction, UserPolicyInfo, UserPolicyInfoField
from gossipsa.backends.kernel.xfrm._spd.policies import decode_policy_record
from gossipsa.backends.kernel.xfrm._spd.policy_ledger import PolicyKey
from gossipsa.backends.kernel.xfrm._upkeep.esp_samples import read_drop_counts
from gossipsa.errors import KernelError

_AT_ONCE = 256
_INTERVAL_S, _SHARE = 2.5, 0.03
"""The shortest interval between two listings of the policies, and the largest share of time for them."""


class PolicyCheck:
    """Lists the policies only while the kernel drops packets for them, or an SA is under suspicion."""

    def __init__(self, listed: Callable[[], Awaitable[Mapping[PolicyKey, bytes]]]) -> None:
        self._listed = listed
        self._counts, self._due_s = read_drop_counts(), 0.0
        self._suspects: set[SaId] = set()
        self._found: set[SaId] = set()

    async def unusable(self, sas: Mapping[SaId, KernelSa], served: Container[SaId]) -> set[SaId]:
        """Return those of the `served` SAs that two listings in a row have shown without their policies."""
        if (began_s := trio.current_time()) < self._due_s:
            return self._found
        before, self._counts = self._counts, read_drop_counts()
        if self._suspects or (before and self._counts and before.by_policy != self._counts.by_policy):
            with suppress(KernelError):
                usable = await _usable_reqids(await self._listed(), sas)
                suspects = {key for key, sa in sas.items() if sa.reqid not in usable and key in served}
                self._found, self._suspects = suspects & self._suspects, suspects
            now_s = trio.current_time()
            self._due_s = now_s + max(_INTERVAL_S, min(now_s - began_s, 1) / _SHARE)
        return self._found


async def _usable_reqids(policies: Mapping[PolicyKey, bytes], sas: Container[SaId]) -> set[int]:
    """Return the reqids whose traffic the policies pass in both directions. Raises NetlinkFormatError."""
    reqids: dict[PolicyKey, int | None] = {}
    async for keys in in_turns(tuple(policies), _AT_ONCE):
        reqids.update((key, _passed_reqid(policies[key], sas)) for key in keys)
    inbound, outbound = set(), set()
    for (selector, direction, mark, interface_id), reqid in reqids.items():
        # A host in transport mode has no forward policy.
        forwarded = reqids.get((selector, Direction.FORWARD, mark, interface_id), reqid)
        if reqid and direction == Direction.OUT:
            outbound.add(reqid)
        elif reqid and direction == Direction.IN and forwarded == reqid:
            inbound.add(reqid)
    return inbound & outbound


def _passed_reqid(policy: bytes, sas: Container[SaId]) -> int | None:
    record = decode_policy_record(policy, 0, len(policy))
    if (
        record is None
        or UserPolicyInfo(*UserPolicyInfoField.layout.unpack_from(policy)).action != Action.ALLOW
    ):
        return None
    return record.reqid if record.sa is None or record.sa in sas else None
