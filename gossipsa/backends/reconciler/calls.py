"""Batched calls to the kernel and the IKE daemon. An error or a timeout fails only the clients concerned."""

import errno
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from itertools import repeat

import trio

from gossipsa.backends import ike_daemon
from gossipsa.backends.kernel.backend import Answer, Kernel, KernelSa, SaId
from gossipsa.backends.kernel.sa_keys import SaKey, sa_keys
from gossipsa.backends.reconciler.client_parts import sa_ids
from gossipsa.backends.reconciler.entry import Entry
from gossipsa.backends.reconciler.runtime import Runtime
from gossipsa.errors import CallerError, GossipsaError, IkeDaemonUnavailableError, KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState

type KernelCall[T] = Callable[[Sequence[T]], Awaitable[tuple[Answer, ...]]]
type IkeCall[T] = Callable[[Sequence[T]], Awaitable[tuple[ike_daemon.Answer, ...]]]

TIMEOUT_S = 30.0
"""The limit for one batch. The first SA of a cipher may load kernel modules for seconds."""
SAS_AT_ONCE = 1_024
"""About 1 ms of work."""
_TRANSIENT_ERRORS = frozenset({errno.EAGAIN, errno.ENOBUFS, errno.ENOMEM})
_QUICK_RETRIES_S = (0.005, 0.05)


class Batch:
    """Clients that take a step together. Iteration skips those that have failed, so they go no further."""

    def __init__(self, entries: Iterable[Entry]) -> None:
        self.all = list(entries)
        self.errors: dict[Entry, GossipsaError | str] = {}

    def __iter__(self) -> Iterator[Entry]:
        return iter([entry for entry in self.all if entry not in self.errors] if self.errors else self.all)

    def __bool__(self) -> bool:
        return any(entry not in self.errors for entry in self.all)

    def where(self, condition: Callable[[Entry], object]) -> Batch:
        """Return a part of the batch. A client that fails there has failed here too."""
        part = Batch(filter(condition, self))
        part.errors = self.errors
        return part

    def fail(self, entry: Entry, error: GossipsaError | str | None) -> None:
        """Note a client's first error. None is no error."""
        if error is not None:
            self.errors.setdefault(entry, error)

    def fail_all(self, error: GossipsaError | str) -> None:
        for entry in self.all:
            self.fail(entry, error)

    def failures(self) -> list[tuple[Entry, str]]:
        return [(entry, str(self.errors[entry])) for entry in self.all if entry in self.errors]

    def states(self) -> dict[ClientId, ClientState]:
        return {entry.client: entry.state for entry in self}


class Calls:
    def __init__(self, kernel: Kernel, runtime: Runtime) -> None:
        self._kernel = kernel
        self._runtime = runtime

    async def in_time[T](self, call: Awaitable[T]) -> T:
        """Await a call to the kernel. Raises KernelError."""
        try:
            with self._runtime.fail_after(TIMEOUT_S):
                return await call
        except trio.TooSlowError:
            raise KernelError("the kernel did not answer in time", errno=errno.ETIMEDOUT) from None

    async def sas(self, ids: Sequence[SaId] | None = None) -> dict[SaId, KernelSa]:
        """Return those of these SAs that exist; by default, all SAs. Raises KernelError."""
        if ids is not None and not ids:
            return {}
        sas = await self.in_time(self._kernel.sas() if ids is None else self._kernel.sas_of(ids))
        by_id: dict[SaId, KernelSa] = {}
        for start in range(0, len(sas), SAS_AT_ONCE):
            if start:
                await self._runtime.checkpoint()
            by_id.update({sa.id: sa for sa in sas[start : start + SAS_AT_ONCE]})
        return by_id

    async def read(self, batch: Batch) -> dict[SaId, KernelSa]:
        """Return the clients' SAs."""
        try:
            return await self.sas([sa_id for entry in batch for sa_id in sa_ids(entry.state)])
        except KernelError as error:
            batch.fail_all(error)
            return {}

    async def decoys(self, states: Iterable[ClientState]) -> set[SaId]:
        """Return those of the clients' SAs that have another key than the record. Raises KernelError."""
        keys = [key for state in states for key in known_keys(state)]
        return set(await self.in_time(self._kernel.find_decoys(keys)) if keys else ())

    async def kernel[T](
        self, batch: Batch, call: KernelCall[T], items: Callable[[Entry], Iterable[T]], *, retry: bool = False
    ) -> None:
        """Make one call with the items of all clients. See `kernel_items`."""
        flat = _items(batch, items)
        answers = await self.kernel_items(call, [item for _, item in flat], retry=retry)
        for (entry, _), answer in zip(flat, answers, strict=True):
            batch.fail(entry, answer)

    async def kernel_items[T](self, call: KernelCall[T], items: Sequence[T], *, retry: bool) -> list[Answer]:
        """Return an answer for each item. `retry` lets an idempotent call outlast a shortage of memory."""
        try:
            answers = list(await self.in_time(call(items))) if items else []
        except KernelError as error:
            answers = [error] * len(items)
        for delay_s in _QUICK_RETRIES_S if retry else ():
            if failed := [at for at, each in enumerate(answers) if each and each.errno in _TRANSIENT_ERRORS]:
                await self._runtime.sleep(delay_s)
                repeated = await self.kernel_items(call, [items[at] for at in failed], retry=False)
                for at, answer in zip(failed, repeated, strict=True):
                    answers[at] = answer
        return answers

    async def ike[T](self, batch: Batch, call: IkeCall[T], item: Callable[[Entry], T]) -> None:
        """Make one call to the IKE daemon, with one item for each client."""
        entries = list(batch)
        for entry, answer in zip(entries, await self.ike_items(call, [*map(item, entries)]), strict=True):
            batch.fail(entry, answer)

    async def ike_items[T](self, call: IkeCall[T], items: Sequence[T]) -> Sequence[GossipsaError | None]:
        try:
            with self._runtime.fail_after(TIMEOUT_S):
                return await call(items) if items else ()
        except trio.TooSlowError:
            return [IkeDaemonUnavailableError("the IKE daemon did not answer in time")] * len(items)
        except GossipsaError as error:
            return [error] * len(items)


def known_keys(state: ClientState) -> list[SaKey]:
    """Return the keys of a client's SAs; none if they cannot be derived."""
    try:
        return sa_keys(state)
    except CallerError:
        return []


def _items[T](batch: Batch, items: Callable[[Entry], Iterable[T]]) -> list[tuple[Entry, T]]:
    flat: list[tuple[Entry, T]] = []
    for entry in batch:
        try:
            flat += zip(repeat(entry), items(entry))
        except CallerError as error:
            batch.fail(entry, error)
    return flat
