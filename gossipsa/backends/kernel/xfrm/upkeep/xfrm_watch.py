"""Follows other programs' changes to policies and SAs, and puts deleted policies back.

gossipsa's blocks and guards always come back. Any other policy comes back only while the kernel has the
outbound SA of its CHILD_SA, and that SA belongs to a client of this gateway. An SA is never put back here,
because its sequence number was lost with it.
"""

import errno
from collections.abc import Awaitable, Callable, Container, Iterable, Sequence

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.repair import Repaired
from gossipsa.backends.kernel.xfrm.codec.sa_record import address_of
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    Direction,
    UserPolicyIdField,
    UserSaId,
    UserSaIdField,
    XfrmMessageType,
)
from gossipsa.backends.kernel.xfrm.spd.policies import PolicyRecord, decode_policy_record, is_own_selector
from gossipsa.backends.kernel.xfrm.spd.policy_ledger import ADDITIONS, PolicyKey, PolicyLedger, decode_key
from gossipsa.backends.kernel.xfrm.upkeep.notifications import Notifications

GRACE_S = 0.3
"""How long a deletion that may be the IKE daemon's is left alone. It deletes the SAs right afterwards."""
_FORGOTTEN_AFTER_S = 30.0
"""How long a deleted policy waits for its SA to become known as a client's, as during an adoption."""
_DELETED_POLICY_AT = UserPolicyIdField.layout.size + 4
"""A DELPOLICY notification has the whole policy in its first attribute, followed by the policy's own."""
_AT_ONCE = 256


class XfrmWatch:
    """Keeps the ledger in step with the IKE daemon, and the kernel in step with the ledger.

    Args:
        served: returns the outbound SAs of this gateway's clients.
        suspect: is given the SAs that another program may have deleted or migrated; None for all of them.
    """

    def __init__(
        self,
        ledger: PolicyLedger,
        notifications: Notifications,
        *,
        find_sas: Callable[[Sequence[SaId]], Awaitable[Sequence[KernelSa]]],
        served: Callable[[], Container[SaId]],
        suspect: Callable[[Iterable[SaId] | None], None],
    ) -> None:
        self._ledger = ledger
        self._notifications = notifications
        self._find_sas = find_sas
        self._served = served
        self._suspect = suspect
        self._missing: dict[PolicyKey, float] = {}
        """When each deleted policy is due to be put back."""
        self._ike_daemon: int | None = None
        """The sender of the newest policy. charon puts its process ID into requests, and iproute2 puts 0."""
        self._must_list = False

    @property
    def is_waiting(self) -> bool:
        """True while `repair` has yet to decide about a policy."""
        return bool(self._missing)

    async def repair(self, *, sweep: bool) -> Repaired:
        """Act on the notifications, and with `sweep` on a full listing too. Raises KernelError."""
        self._must_list |= sweep
        await self._catch_up()
        if self._must_list:
            await self._list()
        self._missing = {key: due_s for key, due_s in self._missing.items() if key in self._ledger.policies}
        # Blocks and guards go first: they stop clear text, and must be in place before traffic can flow.
        own = await self._put_back([key for key in self._missing if is_own_selector(key[0])])
        others = await self._put_back(await self._needed_by_clients())
        return Repaired(own.restored + others.restored, own.problem or others.problem)

    async def _catch_up(self) -> None:
        if not await self._notifications.read(self._take):
            self._must_list = True
            self._suspect(None)

    def _take(self, kind: int, sender: int, payload: memoryview) -> None:
        policies = self._ledger.policies
        if kind in ADDITIONS:
            key = decode_key(policy := bytes(payload))
            policies[key] = policy
            self._missing.pop(key, None)
            self._ike_daemon = sender or self._ike_daemon
        elif kind == XfrmMessageType.DELPOLICY:
            key = decode_key(bytes(payload[_DELETED_POLICY_AT:]))
            if sender == self._ike_daemon and not is_own_selector(key[0]):
                policies.pop(key, None)
            else:
                self._missing[key] = trio.current_time() + (GRACE_S if sender else 0)
        elif kind == XfrmMessageType.FLUSHPOLICY:
            self._missing = dict.fromkeys(policies, trio.current_time())
        elif kind in (XfrmMessageType.DELSA, XfrmMessageType.MIGRATE_STATE):
            # The IKE daemon's deletions count too: nothing else shows at once that a rekey has ended.
            # Both messages begin with the ID that the SA had.
            sa = UserSaId(*UserSaIdField.layout.unpack_from(payload))
            self._suspect([SaId(int.from_bytes(sa.spi, "big"), address_of(sa.destination, sa.family))])
        elif kind == XfrmMessageType.FLUSHSA:
            self._suspect(None)

    async def _list(self) -> None:
        """Compare with a listing. What gossipsa itself changes meanwhile is newer than the listing."""
        policies = self._ledger.policies
        before = policies.copy()
        listed = await self._ledger.listed()
        self._must_list = False
        for key in before.keys() - listed.keys():
            self._missing.setdefault(key, trio.current_time() + GRACE_S)
        async for keys in in_turns(tuple(listed), 4 * _AT_ONCE):
            for key in keys:
                if policies.get(key) is before.get(key) and not is_own_selector(key[0]):
                    policies[key] = listed[key]
        await self._catch_up()

    async def _needed_by_clients(self) -> list[PolicyKey]:
        """Return the due policies that a client needs, and forget those that none will need."""
        now_s = trio.current_time()
        due = [key for key, due_s in self._missing.items() if due_s <= now_s and not is_own_selector(key[0])]
        if not due:
            return []
        sas = await self._outbound_sas(due)
        present = {sa.id for sa in await self._find_sas(list(set(sas.values())))}
        served = self._served()
        needed = []
        for key in due:
            if sas.get(key) in present and sas[key] in served:
                needed.append(key)
            elif sas.get(key) not in present or now_s - self._missing[key] > _FORGOTTEN_AFTER_S:
                del self._missing[key]
                self._ledger.policies.pop(key, None)
        return needed

    async def _outbound_sas(self, keys: Sequence[PolicyKey]) -> dict[PolicyKey, SaId]:
        """Return the outbound SA of each policy's CHILD_SA. Only the outbound policy names it."""
        networks = set(map(_networks, keys))
        records: dict[PolicyKey, PolicyRecord] = {}
        async for part in in_turns(tuple(self._ledger.policies.items()), _AT_ONCE):
            for key, policy in part:
                if _networks(key) in networks and (record := decode_policy_record(policy, 0, len(policy))):
                    records[key] = record
        named = {(_networks(key), each.reqid): each.sa for key, each in records.items() if each.sa}
        return {key: sa for key, each in records.items() if (sa := named.get((_networks(key), each.reqid)))}

    async def _put_back(self, keys: Sequence[PolicyKey]) -> Repaired:
        restored, problem = 0, ""
        async for part in in_turns(keys, _AT_ONCE):
            for key, refusal in (await self._ledger.put_back(part)).items():
                if refusal is None or refusal.errno == errno.EEXIST:
                    restored += refusal is None
                    del self._missing[key]
                else:
                    problem = str(refusal.to_error("cannot add a policy"))
        return Repaired(restored, problem)


def _networks(key: PolicyKey) -> bytes:
    """Return the addresses in a policy's selector, the client's side first."""
    selector, direction = key[:2]
    return selector[:32] if direction == Direction.OUT else selector[16:32] + selector[:16]
