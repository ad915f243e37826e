"""The kernel's SAD: dump, sequence numbers, packet limits, installation, deletion."""

import errno
import math
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import msgspec
import trio

from gossipsa.backends.kernel.backend import Answer, KernelSa, NewSa, SaId, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey
from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.sa_copies import SaCopy, decode_sa_copy, encode_replacement
from gossipsa.backends.kernel.xfrm.codec.sa_messages import (
    encode_hard_expiry,
    encode_new_sa,
    encode_numbers,
    encode_packet_limit,
    encode_soft_expiry,
    sa_identity,
)
from gossipsa.backends.kernel.xfrm.codec.sa_record import (
    SaRecord,
    decode_kernel_sa,
    decode_mark,
    decode_sa_record,
)
from gossipsa.backends.kernel.xfrm.codec.segmentation import may_segment, used_part
from gossipsa.backends.kernel.xfrm.codec.uapi import Mark, XfrmMessageType
from gossipsa.backends.kernel.xfrm.pacing import paced
from gossipsa.backends.kernel.xfrm.sad.deletion_reports import DeletionReports
from gossipsa.backends.kernel.xfrm.sad.new_marks import NewMarks
from gossipsa.backends.kernel.xfrm.sad.sa_dumps import SaDumps
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import Carrier, decode_carrier
from gossipsa.backends.netlink.framing import NetlinkRefusal, encode_request
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import KernelError

_MARKS_LAST_S = 0.25
"""How long a listing of marks stays valid, so that polling for SAs does not dump the SAD each time."""
_USUAL_MARKS_MAX = 4
_REPLACED_AT_ONCE = 32
"""These fit into one datagram, so that no other program's request comes between a DELSA and its NEWSA."""
_REFUSALS = (KernelError, NetlinkRefusal)
_RENEWAL_SHARE = 0.2
"""The share of its allowance after which an SA's limits are renewed."""


class SecurityAssociations:
    """Reads and changes the SAD through a request socket.

    Args:
        window_packets: replay window of the SAs that `add` installs.
        new_marks: without it, each missing SA costs a dump.
    """

    def __init__(
        self, requests: RequestSocket, *, window_packets: int, new_marks: NewMarks | None = None
    ) -> None:
        self._new_marks = new_marks
        self._dumps = SaDumps(requests)
        self._requests = requests
        self._window_packets = window_packets
        self._marks: dict[SaId, Mark] = {}
        """The marks seen in the last dump. The kernel finds a marked SA only if the request has its mark."""
        self._usual_marks: tuple[Mark, ...] = ()
        """The most common marks, such as a shared VTI's. Trying them is cheaper than a dump."""
        self._marks_listed_s = -math.inf
        self._marks_max = 0
        """A dump is due once `_marks` has this size, because it keeps deleted SAs."""
        self._listing_marks = trio.Lock()
        self._changing = trio.Lock()
        """Serialises changes, because each message is built from the SA's previous state."""
        self._renewed_limits: dict[SaId, SetPacketLimit] = {}
        self._added: dict[SaId, Carrier] = {}
        """See `note_added`."""
        self.has_limits_to_renew = trio.Event()
        self.on_renumbered: Callable[[SaId, int], None] | None = None
        """Called when an SA's packet counter has been set to a sequence number."""

    async def dump(self) -> tuple[KernelSa, ...]:
        """Return all ESP SAs. Raises KernelError."""
        sas = await self._dumps.dump(_encode_dump())
        return tuple(map(self._with_number_limit, sas) if self._renewed_limits else sas)

    async def dump_records(self) -> list[SaRecord]:
        """Return all ESP SAs, with the fields needed to change them. Raises KernelError."""
        return await self._requests.dump(_encode_dump(), decode_sa_record, what="cannot list SAs")

    async def find(self, ids: Sequence[SaId], *, marks_age_s: float = _MARKS_LAST_S) -> tuple[KernelSa, ...]:
        """Return the given ESP SAs that exist. One with a new mark may be missed for `marks_age_s`.

        Raises:
            KernelError: the kernel does not answer.
        """
        found = await self._look_up(ids, decode_kernel_sa, marks_age_s=marks_age_s)
        return tuple(map(self._with_number_limit, _present(found)))

    async def find_carriers(self, ids: Sequence[SaId]) -> list[Carrier]:
        """Return the given SAs that exist, with their marks and interface IDs. Raises KernelError."""
        unknown = [sa_id for sa_id in ids if sa_id not in self._added]
        known = [carrier for sa_id in ids if (carrier := self._added.pop(sa_id, None)) is not None]
        return known + _present(await self._look_up(unknown, decode_carrier))

    def note_added(self, carriers: Iterable[Carrier]) -> None:
        """Remember outbound SAs that gossipsa has just added, to save `find_carriers` a lookup."""
        self._added.update((carrier.id, carrier) for carrier in carriers)

    def note_limits(self, limits: Iterable[SetPacketLimit]) -> None:
        """Have the limits renewed of SAs that gossipsa has just added with a byte limit."""
        for limit in limits:
            self._renewed_limits[limit.id] = limit
            self.has_limits_to_renew.set()

    async def set_numbers(self, changes: Sequence[SetNumbers]) -> tuple[Answer, ...]:
        async with self._changing:
            ids = [change.id for change in changes]
            answers = list(
                await self._change(ids, changes, encode_numbers, "cannot set the sequence numbers of")
            )
            for change, answer in zip(changes, answers, strict=True):
                if self.on_renumbered is not None and answer is None and change.sent is not None:
                    self.on_renumbered(change.id, change.sent)
            # Recompute the limits. Based on the old numbers, they would stop the SA too early or too late.
            moved = {
                index: self._renewed_limits[change.id]
                for index, change in enumerate(changes)
                if answers[index] is None
                and change.sent is not None
                and change.id in self._renewed_limits
                and change.sent < self._renewed_limits[change.id].hard
            }
            limited = await self._set_packet_limits(tuple(moved.values()))
            for index, answer in zip(moved, limited, strict=True):
                answers[index] = answer
            return tuple(answers)

    async def set_packet_limits(self, changes: Sequence[SetPacketLimit]) -> tuple[Answer, ...]:
        async with self._changing:
            return await self._set_packet_limits(changes)

    async def _set_packet_limits(self, changes: Sequence[SetPacketLimit]) -> tuple[Answer, ...]:
        def encode_one(change: SetPacketLimit, record: SaRecord) -> bytearray:
            message = encode_packet_limit(change, record)
            if may_segment(record) and not change.keeps_lower:
                self._renewed_limits[change.id] = change
                self.has_limits_to_renew.set()
            return message

        if not changes:
            return ()
        ids = [change.id for change in changes]
        return await self._change(ids, changes, encode_one, "cannot set the packet limits of")

    async def renew_limits(self) -> float:
        """Recompute the limits of SAs that have used much of their allowance. See `segmentation`.

        Returns:
            The largest share of its allowance that any SA had used, from 0 to 1.

        Raises:
            KernelError: the kernel does not answer.
        """
        async with self._changing:
            limits = tuple(self._renewed_limits.values())
            # Marks were learnt when the limits were set.
            records = await self._look_up(
                [limit.id for limit in limits], decode_sa_record, marks_age_s=math.inf
            )
            used, worn = [0.0], []
            async for limit, record in paced(zip(limits, records, strict=True)):
                if isinstance(record, NetlinkRefusal):
                    if record.errno == errno.ESRCH:
                        self._renewed_limits.pop(limit.id, None)
                    continue
                used.append(used_part(limit, record))
                if used[-1] > _RENEWAL_SHARE:
                    # The kernel has already reported a soft limit that the SA has passed.
                    is_told = record.sent >= limit.soft
                    worn.append(msgspec.structs.replace(limit, soft=limit.hard) if is_told else limit)
            await self._set_packet_limits(worn)
            if not self._renewed_limits:
                self.has_limits_to_renew = trio.Event()
            return max(used)

    async def add(self, sas: Sequence[NewSa]) -> tuple[Answer, ...]:
        now_s = int(time.time())

        def encode_one(sa: NewSa) -> bytearray:
            return encode_new_sa(sa, window_packets=self._window_packets, now_s=now_s)

        answers = _Answers("cannot add", [sa.id for sa in sas])
        async for index, sa in paced(enumerate(sas)):
            answers.try_to_encode(index, encode_one, sa)
        return await answers.execute(self._requests)

    async def replace(self, sas: Sequence[KeyedSa]) -> tuple[Answer, ...]:
        """Delete each SA and add it again, because UPDSA cannot change keys. See `Kernel.replace_sas`."""
        answers: list[Answer] = []
        async with self._changing:
            found = await self._look_up([sa.id for sa in sas], decode_sa_copy)
            for start in range(0, len(sas), _REPLACED_AT_ONCE):
                end = start + _REPLACED_AT_ONCE
                answers += await self._replace(sas[start:end], found[start:end])
        return tuple(answers)

    async def _replace(
        self, sas: Sequence[KeyedSa], found: Sequence[SaCopy | NetlinkRefusal]
    ) -> tuple[Answer, ...]:
        answers = _Answers("cannot set the keys of", [sa.id for sa in sas])
        limits = {}
        for index, (sa, present) in enumerate(zip(sas, found, strict=True)):
            if isinstance(present, NetlinkRefusal):
                answers.refuse(index, present)
                continue
            answers.try_to_encode(index, encode_replacement, sa, present)
            if answers.answers[index] is None:
                deletion = self._request(XfrmMessageType.DELSA, sa.id, present.record.mark)
                answers.messages.insert(-1, (index, deletion))
                # Until the kernel has confirmed, it is unknown which range a renewal would extend.
                self._renewed_limits.pop(sa.id, None)
                if sa.limit is not None and not sa.limit.keeps_lower and may_segment(present.record):
                    limits[index] = sa.limit
        results = await answers.execute(self._requests)
        for index, limit in limits.items():
            if results[index] is None:
                self._renewed_limits[limit.id] = limit
                self.has_limits_to_renew.set()
        return results

    async def find_decoys(self, keys: Sequence[SaKey]) -> tuple[SaId, ...]:
        """Return those of the SAs that exist with another key. Raises KernelError."""
        by_id = {key.id: key for key in keys}
        found = _present(await self._look_up(tuple(by_id), decode_sa_copy))
        return tuple([sa.record.id async for sa in paced(found) if sa.is_decoy_for(by_id[sa.record.id])])

    async def withdraw(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
        """Delete SAs, and return their final states. See `Kernel.withdraw_sas`."""
        by_id = {key.id: key for key in keys}
        limits = {sa_id: self._renewed_limits[sa_id].hard for sa_id in by_id if sa_id in self._renewed_limits}
        with DeletionReports() as reports:
            answers, deleted = await self._delete([key.id for key in keys])
            # charon also deletes an SA to move it to another address, where it goes on sending.
            final = await reports.final_states({sa_id: by_id[sa_id] for sa_id in deleted})
        for sa_id in limits.keys() & final.keys():
            final[sa_id] = msgspec.structs.replace(final[sa_id], packet_limit=limits[sa_id])
        return tuple(error or final.get(key.id) for key, error in zip(keys, answers, strict=True))

    async def delete(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return (await self._delete(ids))[0]

    async def _delete(self, ids: Sequence[SaId]) -> tuple[tuple[Answer, ...], list[SaId]]:
        """Return the answers, and the SAs that existed until this call deleted them."""
        deleted: list[SaId] = []
        answers = _Answers("cannot delete", ids)
        for sa_id in ids:
            self._added.pop(sa_id, None)
            self._renewed_limits.pop(sa_id, None)

        async def delete_some(indexes: Iterable[int], mark: Mark | None = None) -> list[int]:
            """Delete the SAs at these indexes, and return the indexes that were not found."""
            answers.messages = [
                (index, self._request(XfrmMessageType.DELSA, ids[index], mark))
                async for index in paced(indexes)
            ]
            refused = await answers.execute(self._requests)
            deleted.extend(ids[index] for index, _ in answers.messages if refused[index] is None)
            unfound = [index for index, _ in answers.messages if _is(refused[index], errno.ESRCH)]
            for index in unfound:
                answers.answers[index] = None
            return unfound

        left = await delete_some(range(len(ids)))
        for mark in self._usual_marks:
            left = await delete_some(left, mark)
        if left:
            # A marked SA is not found without its mark, so it may still exist.
            await self._list_marks()
            await delete_some([index for index in left if ids[index] in self._marks])
        return tuple(answers.answers), deleted

    async def expire_softly(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        """Trigger a soft expiry of each SA. `ExpiryMonitor` ignores it, since no packet limit is reached."""
        return await self._change(ids, ids, lambda _, record: encode_soft_expiry(record), "cannot expire")

    async def expire(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return await self._change(ids, ids, lambda _, record: encode_hard_expiry(record), "cannot expire")

    async def change_all(self, encode_change: Callable[[SaRecord], bytearray]) -> None:
        """Send a message for each SA. Raises KernelError, unless only SAs that have just ended refuse it."""
        messages = [encode_change(record) async for record in paced(await self.dump_records())]
        for refusal in await self._requests.execute(messages):
            # EINVAL is the answer for an SA that has expired, and is about to be deleted.
            if refusal is not None and refusal.errno not in (errno.ESRCH, errno.EINVAL):
                raise refusal.to_error("cannot change SAs")

    async def _change(
        self,
        ids: Sequence[SaId],
        changes: Sequence[Any],
        encode_change: Callable[[Any, SaRecord], bytearray],
        what: str,
    ) -> tuple[Answer, ...]:
        """Look up each SA, and send the message that `encode_change` builds from it."""
        answers = _Answers(what, ids)
        async for index, found in paced(enumerate(await self._look_up(ids, decode_sa_record))):
            if isinstance(found, NetlinkRefusal):
                answers.refuse(index, found)
            else:
                answers.try_to_encode(index, encode_change, changes[index], found)
        return await answers.execute(self._requests)

    async def _look_up[T: (KernelSa, SaRecord, SaCopy, Carrier)](
        self,
        ids: Sequence[SaId],
        decode: Callable[[memoryview, int, int], T | None],
        *,
        marks_age_s: float = 0,
    ) -> list[T | NetlinkRefusal]:
        """Fetch each SA. Missing and larval SAs yield a `NetlinkRefusal` with ESRCH.

        Args:
            marks_age_s: the maximum age of the cached marks. A marked SA that is newer may be missed.
        """

        def decode_one(buffer: memoryview, start: int, end: int) -> T | NetlinkRefusal:
            return decode(buffer, start, end) or NetlinkRefusal(errno.ESRCH, "")

        found: dict[int, T | NetlinkRefusal] = {}

        async def ask(indexes: Sequence[int], mark: Mark | None = None) -> list[int]:
            """Fetch the SAs at these indexes, and return the indexes that were not found."""
            requests = [
                self._request(XfrmMessageType.GETSA, ids[index], mark) async for index in paced(indexes)
            ]
            answers = await self._requests.ask(requests, decode_one, are_short=True)
            found.update(zip(indexes, answers, strict=True))
            return [index for index in indexes if _is(found[index], errno.ESRCH)]

        missing = await ask(range(len(ids)))
        for mark in self._usual_marks:
            missing = await ask(missing, mark)
        if missing and time.monotonic() - self._marks_listed_s > marks_age_s:
            await self._list_marks()
        await ask([index for index in missing if ids[index] in self._marks])
        return list(found.values())

    async def _list_marks(self) -> None:
        async with self._listing_marks:
            new = self._new_marks.take() if self._new_marks else None
            if new is not None and len(self._marks) < self._marks_max:
                self._marks |= new
            else:
                self._marks_max = 0
                await self._dump_marks()
                self._marks_max = 2 * len(self._marks) + _USUAL_MARKS_MAX

    async def _dump_marks(self) -> None:
        marks = await self._requests.dump(_encode_dump(), decode_mark, what="cannot list SAs")
        self._marks = dict(marks)
        counts = Counter(self._marks.values())
        usual = counts.most_common(_USUAL_MARKS_MAX)
        # If there are too many marks to try them all, keep only those that several SAs share.
        self._usual_marks = tuple(mark for mark, count in usual if count > 1 or len(usual) == len(counts))
        self._marks_listed_s = time.monotonic()

    def _request(self, message_type: XfrmMessageType, sa_id: SaId, mark: Mark | None) -> bytearray:
        """Encode a request for an SA. `mark` defaults to the SA's mark in the last dump."""
        mark = mark or self._marks.get(sa_id)
        return encode(message_type, sa_identity(sa_id), [] if mark is None else [("XFRMA_MARK", mark)])

    def _with_number_limit(self, sa: KernelSa) -> KernelSa:
        limit = self._renewed_limits.get(sa.id) if self._renewed_limits else None
        return sa if limit is None else msgspec.structs.replace(sa, packet_limit=limit.hard)


def _is(answer: object, code: int) -> bool:
    return isinstance(answer, _REFUSALS) and answer.errno == code


def _present[T: (KernelSa, SaRecord, SaCopy, Carrier)](found: Sequence[T | NetlinkRefusal]) -> list[T]:
    """Return the SAs that were found. Raises KernelError for any refusal other than ESRCH."""
    for refusal in found:
        if isinstance(refusal, NetlinkRefusal) and refusal.errno != errno.ESRCH:
            raise refusal.to_error("cannot read SAs")
    return [sa for sa in found if not isinstance(sa, NetlinkRefusal)]


class _Answers:
    """Collects a batch's messages and answers. An item that fails early has an answer but no message."""

    def __init__(self, what: str, ids: Sequence[SaId]) -> None:
        self._what, self._ids = what, ids
        self.answers: list[Answer] = [None] * len(ids)
        self.messages: list[tuple[int, bytearray]] = []

    def _label(self, index: int) -> str:
        return f"{self._what} {describe(self._ids[index])}"

    def refuse(self, index: int, refusal: NetlinkRefusal) -> None:
        self.answers[index] = refusal.to_error(self._label(index))

    def try_to_encode(self, index: int, encoder: Callable[..., bytearray], *arguments: Any) -> None:
        try:
            self.messages.append((index, encoder(*arguments)))
        except KernelError as error:
            self.answers[index] = KernelError(f"{self._label(index)}: {error}", errno=error.errno)

    async def execute(self, requests: RequestSocket) -> tuple[Answer, ...]:
        refusals = await requests.execute([message for _, message in self.messages])
        for (index, _), refusal in zip(self.messages, refusals, strict=True):
            if refusal is not None:
                self.refuse(index, refusal)
        return tuple(self.answers)


def describe(sa_id: SaId) -> str:
    """Describe an SA for an error message."""
    return f"SA {sa_id.spi:08x} to {sa_id.destination}"


def _encode_dump() -> bytearray:
    """A request for all SAs. The kernel would read a body as attributes, and log a warning."""
    return encode_request(XfrmMessageType.GETSA, b"")
