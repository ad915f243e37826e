"""Puts back what other programs delete from the host, and reports what stays missing.

Each kind of object has one function that compares and repairs. It runs when the kernel reports another
program's change, again while it fails, and in a slow sweep. Lost SAs are passed on to the reconciler.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Set
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

import trio

from gossipsa.backends.kernel.backend import Kernel, SaId
from gossipsa.backends.kernel.repair import Repair, Repaired
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.core.model.effects import Report
from gossipsa.daemon.clients.refused_replies import RefusedReplies
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from gossipsa.plain_text import plural
lazy from gossipsa.backends.kernel.xfrm.upkeep.kept import KeptObjects
lazy from gossipsa.daemon.clients.witness import EspWitness, watch_blocks
lazy from gossipsa.daemon.config import Configuration

SWEEP_S = 60.0
"""The sweep finds what no notification shows, such as a route that another one has replaced."""
RETRY_S = 0.5
OVERDUE_S = 2.0
"""A repair that has failed for this long is reported."""
AUDIT_S = 10.0
_PAUSE_S = 0.05
_PAUSE_MAX_S = 1.0


class _Problem(NamedTuple):
    since_s: float
    text: str = ""
    """Empty until the repair is overdue."""


class Upkeep:
    """Runs the repairs. Each kind has its own task, so that an address never waits for 10,000 routes.

    Args:
        served: returns the clients of this gateway.
        suspect: is given the SAs that another program may have deleted; None for all of them.
        unrepaired_clients: returns the clients whose lost SAs have not been replaced, with the reasons.
        absent_clients: returns the clients that the core owns, but the reconciler does not have.
    """

    def __init__(
        self,
        kernel: Kernel,
        *,
        served: Callable[[], Iterable[ClientState]],
        report: Callable[[Report], None],
        suspect: Callable[[Iterable[SaId] | None], None],
        unrepaired_clients: Callable[[], Mapping[ClientId, str]],
        absent_clients: Callable[[], Set[ClientId]],
        lift_surplus_blocks: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
    ) -> None:
        self.replies = RefusedReplies(kernel)
        self._lift_surplus_blocks = lift_surplus_blocks
        self._absent: Set[ClientId] = frozenset()
        # No other program can change the in-memory kernel.
        self._kept = kernel.kept if isinstance(kernel, XfrmKernel) else None
        self._policies = self._kept.policy_check() if self._kept else None
        self._served = served
        self._report = report
        self._suspect = suspect
        self._unrepaired_clients = unrepaired_clients
        self._absent_clients = absent_clients
        self._problems: dict[str, _Problem] = {}

    def open_witness(self, configuration: Configuration, resources: ExitStack) -> EspWitness | None:
        """Return the part that passes on to the core what these repairs miss, or fail to cure."""
        if self._policies is None or configuration.xfrm is None:
            return None
        witness = EspWitness(
            configuration.xfrm.ike_nat_port,
            self.replies,
            self._policies,
            damaged=lambda: frozenset((*self._absent, *self._unrepaired_clients())),
        )
        resources.callback(witness.close)
        return witness

    def unrepaired(self) -> tuple[str, ...]:
        """Describe what is missing from the host, one line for each kind of object."""
        lines = [each.text for each in self._problems.values() if each.text]
        if clients := self._unrepaired_clients():
            lines.append(f"SAs of {plural(len(clients), 'client')}: {next(iter(clients.values()))}")
        return tuple(lines)

    def note(self, kind: str, problem: str) -> None:
        """Record what a task that does its own repairs cannot restore. An empty problem ends the report."""
        if problem:
            self._problems[kind] = _Problem(trio.current_time(), f"{kind}: {problem}")
        else:
            self._problems.pop(kind, None)

    async def run(self) -> None:
        """Keep policies, guard tables and client routes until cancelled. Raises KernelError."""
        if self._kept is None or self._policies is None:
            return
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._policies.run)
            nursery.start_soon(self._kept.follower.run)
            nursery.start_soon(watch_blocks, self._lift_surplus_blocks)
            nursery.start_soon(self.audit_clients)
            nursery.start_soon(self._keep_policies, self._kept)
            nursery.start_soon(self.keep, "guard rules and routes", self._kept.guard_tables.repair)
            nursery.start_soon(self.keep, "client routes", self._kept.client_routes.repair)

    async def audit_clients(self) -> None:
        """Report the clients that stay absent, whose SAs no repair would miss. Runs until cancelled."""
        absent: Set[ClientId] = set()
        while True:
            await trio.sleep(AUDIT_S)
            before, absent = absent, self._absent_clients()
            known = self._problems.pop("clients", None)
            lost = self._absent = before & absent
            if lost:
                text = f"SAs of {plural(len(lost), 'client')}: owned, but not installed"
                self._problems["clients"] = _Problem(trio.current_time(), text)
                if known is None:
                    self._report(Report(event="repair-failed", client=min(lost), detail=text))

    async def keep(self, kind: str, repair: Repair) -> None:
        """Keep one kind of routes, rules or addresses until cancelled. Raises KernelError."""
        if self._kept is None:
            return
        with self._kept.routing_notifications() as notifications:
            was_notified = False
            while True:
                await notifications.read()
                await self._attempt(kind, repair)
                # The kernel announces a link's change before it deletes the routes, so look twice.
                with trio.move_on_after(
                    RETRY_S if was_notified or kind in self._problems else SWEEP_S
                ) as wait:
                    await notifications.wait()
                was_notified = not wait.cancelled_caught

    async def _keep_policies(self, kept: KeptObjects) -> None:
        kind, sweep_s = "IPsec policies", trio.current_time()
        with kept.xfrm_notifications() as notifications:
            watch = kept.xfrm_watch(notifications, served=self._served_sas, suspect=self._suspect)
            while True:
                if is_sweep := trio.current_time() >= sweep_s:
                    sweep_s = trio.current_time() + SWEEP_S
                await self._attempt(kind, partial(watch.repair, sweep=is_sweep))
                is_open = watch.is_waiting or kind in self._problems
                with trio.move_on_at(trio.current_time() + RETRY_S if is_open else sweep_s):
                    await notifications.wait()

    def _served_sas(self) -> set[SaId]:
        return {outbound for state in self._served() for outbound, _ in sa_pairs(state)}

    async def _attempt(self, kind: str, repair: Repair) -> None:
        """Repair and report. Then pause, so that a stream of changes cannot occupy the daemon."""
        began_s = trio.current_time()
        try:
            restored, problem = await repair()
        except GossipsaError as error:
            restored, problem = Repaired(problem=str(error))
        now_s = trio.current_time()
        if restored:
            self._report(Report(event="host-repaired", count=restored, detail=kind))
        if not problem:
            self._problems.pop(kind, None)
        elif now_s - (known := self._problems.setdefault(kind, _Problem(began_s))).since_s >= OVERDUE_S:
            self._problems[kind] = _Problem(known.since_s, f"{kind}: {problem}")
            if not known.text:
                self._report(Report(event="repair-failed", detail=self._problems[kind].text))
        await trio.sleep(min(_PAUSE_S + 2 * (now_s - began_s), _PAUSE_MAX_S))
