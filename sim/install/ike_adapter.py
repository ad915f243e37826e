"""The daemon's `IkeDaemon` interface on a simulated host. It answers as the strongSwan adapter does."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NoReturn

from msgspec.structs import replace

from gossipsa.backends.decoys import with_decoy_keys
from gossipsa.backends.ike_daemon import ActivateIkeSa, Answer, IkeDaemon, ImportClient
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.memory.sad import Operation
from gossipsa.core.model.effects import ExpectRequest
from gossipsa.core.model.ike_daemon import UNINTERRUPTIBLE
from gossipsa.core.model.inputs import ClientDeleted, TerminationsFound
from gossipsa.errors import ClientNotHeldError, IkeDaemonError, IkeDaemonUnavailableError
from gossipsa.identifiers import BootId, ClientId, IpAddress
from gossipsa.ipsec.security_association import ChildSa
from sim.install.kernel_adapter import ask_kernel
from sim.install.steps import Steps
from sim.world.host import Host
from sim.world.ike_daemon import DaemonSession, SimulatedIkeDaemon

_DOWN = "the IKE daemon is down"
_STALLED = "the IKE daemon does not read its requests"
_NOT_HELD = "the IKE daemon does not have the client"


class SimulatedIkeAdapter(IkeDaemon):
    """The adapter of a simulated IKE daemon. Each request that changes something is a step."""

    def __init__(self, host: Host, steps: Steps) -> None:
        self._host = host
        self._steps = steps
        self._changed_unseen: list[DaemonSession] = []
        """Adopted clients whose state is newer than their record."""
        self._decoy_random = host.random_stream("decoys", host.starts)

    @property
    def heeds_expiry(self) -> bool:
        return bool(self._host.lifetimes)

    def events(self) -> NoReturn:
        raise AssertionError("a simulated host passes the IKE daemon's events to the core itself")

    async def run(self, *, task_status: object = None) -> None:
        raise AssertionError("a simulated IKE daemon runs on the virtual clock")

    async def await_configured(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        if self._host.ike_daemon is not None and self._host.ike_daemon.is_stalled:
            raise IkeDaemonUnavailableError(_STALLED)
        return await self.check_clients(clients)

    async def check_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Every simulated IKE daemon is configured for every client, once it runs."""
        if self._host.ike_daemon is None:
            raise IkeDaemonUnavailableError(_DOWN)
        return (None,) * len(clients)

    async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Add passive sessions. As with charon, their SAs are usable at once and count from zero."""
        await self._begin("import", late=partial(self._queue_imports, clients))
        answers = tuple(self._import(each, self._boot) for each in clients)
        if None in answers:
            await self._steps.wait_for_import()
        return answers

    async def activate_clients(self, clients: Sequence[ActivateIkeSa]) -> tuple[Answer, ...]:
        await self._begin("activate", late=lambda daemon: daemon.submit(lambda: self._activate(clients)))
        return self._activate(clients)

    def _activate(self, clients: Sequence[ActivateIkeSa]) -> tuple[Answer, ...]:
        answers: list[Answer] = []
        for activation in clients:
            known = self._settled(activation.client)
            if (
                known
                and known.session.is_rekeying_ike_sa
                and not activation.is_outdated(known.state.ike_sa.spis)
            ):
                answers.append(IkeDaemonError(UNINTERRUPTIBLE))
                continue
            answers.append(IkeDaemonError(_NOT_HELD) if known is None else None)
            if known and (known.session.is_passive or not activation.is_outdated(known.state.ike_sa.spis)):
                known.session.activate(activation.message_id_initiator)
                known.told = known.state
        return tuple(answers)

    async def expect_requests(self, requests: Sequence[ExpectRequest]) -> tuple[Answer, ...]:
        await self._begin("expect request")
        answers: list[Answer] = []
        for request in requests:
            known = self._settled(request.client)
            answers.append(IkeDaemonError(_NOT_HELD) if known is None else None)
            if known is not None and not known.session.is_rekeying_ike_sa:
                known.session.expect(
                    request.message_id,
                    is_repeated=request.is_repeated,
                    undelivered_spi=request.undelivered_spi,
                )
        return tuple(answers)

    async def forget_clients(self, clients: Sequence[ClientId]) -> tuple[Answer, ...]:
        await self._begin("forget", late=lambda daemon: daemon.submit(lambda: self._forget(clients)))
        return self._forget(clients)

    def _forget(self, clients: Sequence[ClientId]) -> tuple[Answer, ...]:
        answers: list[Answer] = []
        for known in map(self._settled, clients):
            answers.append(ClientNotHeldError(_NOT_HELD) if known is None else None)
            if known is not None:
                self._drop(known)
        return tuple(answers)

    def may_install(self, client: ClientId) -> bool:
        return self._is_behind

    async def discard_imports(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Only confirm: each late import is followed by its deletion."""
        return (IkeDaemonUnavailableError(_STALLED) if self._is_behind else None,) * len(clients)

    async def discard_unknown_imports(self) -> None:
        if self._is_behind:
            raise IkeDaemonUnavailableError(_STALLED)
        self._drop_unfinished_imports()

    async def adopt_clients(self, clients: Sequence[ImportClient]) -> tuple[ClientId, ...]:
        await self._begin("adopt")
        daemon, held = self._host.ike_daemon, []
        for each in clients:
            known = None if daemon is None else daemon.find_by_ike_sas(each.state)
            if known is None:
                self._report_if_deleted(each)
                continue
            if self._is_unfinished_import(known):
                if not each.carries_traffic:
                    continue
                known.session.activate(each.state.ike_sa.message_id_initiator)
            held.append(each.client)
            children = (*each.state.children, *(known.told.children if known.told else ()))
            known.old_keys = frozenset(child.outbound_spi for child in children).union(known.old_keys or ())
            known.client, known.told, known.follower = each.client, each.state, self._boot
            known.untold_spis -= {child.inbound_spi for child in each.state.children}
            if known.state != each.state:
                self._changed_unseen.append(known)
        self._drop_unfinished_imports()
        if daemon is not None:
            self.report_unrecorded()
        return tuple(held)

    def _report_if_deleted(self, absent: ImportClient) -> None:
        for known in self._host.deleted_unseen if self._host.ike_daemon else ():
            if known.session.knows(absent.state.ike_sa.spis) and self._host.process is not None:
                self._host.deleted_unseen.remove(known)
                self._host.process.feed(self._as_read(known, absent.client))
                return

    def report_unrecorded(self) -> None:
        """Report the rest of the backlog's deletions. Only a running IKE daemon's backlog can be read."""
        while self._host.deleted_unseen and self._host.process is not None:
            known = self._host.deleted_unseen.pop(0)
            states, event = filter(None, (known.told, known.state)), self._as_read(known, known.client)
            ike_sas = tuple(dict.fromkeys(state.ike_sa.spis for state in states))
            self._host.process.feed(TerminationsFound(ike_sas, event.how, event.age_ns))

    def _as_read(self, known: DaemonSession, client: ClientId) -> ClientDeleted:
        assert known.deleted is not None
        return replace(known.deleted, client=client, age_ns=self._host.clock.now_ns - known.deleted_ns)

    def terminate(self, client: ClientId) -> None:
        if (known := self._find(client)) is not None and self._host.ike_daemon and not self._is_behind:
            self._host.ike_daemon.terminate(known)

    def report_after_adoption(self) -> None:
        """Report what changed while gossipsa was down, and the clients of which it found no record."""
        changed, self._changed_unseen = self._changed_unseen, []
        self._host.read_backlog = self.report_unrecorded
        daemon = self._host.ike_daemon
        if daemon is None:
            return
        for known in changed:
            if known in daemon:
                self._host.client_changed(known)
        for known in tuple(daemon):
            if known.follower != self._boot and not known.session.is_passive:
                daemon.resynchronise(known, follower=self._boot)

    async def keep_addresses(self, addresses: Sequence[IpAddress]) -> None:
        """Simulated IKE daemons have no pools."""

    async def rekey_child(self, client: ClientId, child: ChildSa) -> None:
        (await self._for_rekey(client)).session.rekey_child(child.outbound_spi)

    async def delete_child(self, client: ClientId, child: ChildSa) -> None:
        (await self._for_rekey(client)).session.delete_child(child.outbound_spi)

    async def deleting_children(self, clients: Sequence[ClientId]) -> set[ClientId]:
        if self._host.ike_daemon is None or self._is_behind:
            raise IkeDaemonUnavailableError(_STALLED if self._is_behind else _DOWN)
        return {each for each in clients if (known := self._find(each)) and known.session.is_deleting_child}

    async def networks_behind(self, clients: Sequence[ClientId]) -> dict[ClientId, list[IpAddress]]:
        if self._host.ike_daemon is None or self._is_behind:
            raise IkeDaemonUnavailableError(_STALLED if self._is_behind else _DOWN)
        found = {each: known.state.children for each in clients if (known := self._find(each))}
        return {
            client: [each.start for child in children for each in child.remote_selectors]
            for client, children in found.items()
        }

    def forget_child(self, client: ClientId, child: ChildSa) -> None:
        """Do nothing: a simulated IKE daemon deletes both SAs of a rekeyed CHILD_SA together."""

    async def rekey_unknown_children(self, client: ClientId) -> None:
        (await self._for_rekey(client)).rekey_untold()

    async def rekey_ike_sa(self, client: ClientId) -> None:
        (await self._for_rekey(client)).session.rekey_ike()

    @property
    def _boot(self) -> BootId:
        assert self._host.process is not None
        return self._host.process.boot

    def _is_unfinished_import(self, known: DaemonSession) -> bool:
        return known.session.is_passive and known.follower != self._boot

    @property
    def _is_behind(self) -> bool:
        return self._host.ike_daemon is not None and self._host.ike_daemon.is_behind

    def _drop_unfinished_imports(self) -> None:
        for known in tuple(self._host.ike_daemon or ()):
            if self._is_unfinished_import(known):
                self._drop(known)

    def _queue_imports(self, clients: Sequence[ImportClient], daemon: SimulatedIkeDaemon) -> None:
        """Let imports run late, with traffic. They are deleted again only if this instance still runs."""
        host, process, boot = self._host, self._host.process, self._boot

        def run_late(each: ImportClient) -> None:
            host.note("late import")
            self._import(each, boot)
            if host.step_faults.send_traffic is not None:
                host.step_faults.send_traffic(each.state)

        for each in clients:
            daemon.submit(partial(run_late, each))
        daemon.submit(lambda: host.process is process and self._forget([each.client for each in clients]))

    def _import(self, each: ImportClient, boot: BootId) -> Answer:
        host, daemon = self._host, self._host.ike_daemon
        if daemon is None:
            return IkeDaemonUnavailableError(_DOWN)
        if (present := daemon.find_by_ike_sas(each.state)) is not None:
            # An import begins by deleting what the IKE daemon has of the same IKE_SAs.
            self._drop(present)
        known = daemon.import_client(each.client, each.state, is_passive=True, follower=boot)
        state = each.state
        if each.with_decoy_keys:
            state = with_decoy_keys(state, self._decoy_random.randbytes)
            host.kernel.note_decoys(client_sas(state))
        answers = ask_kernel(host, Operation.ADD_SAS, host.kernel.add_sas, client_sas(state))
        if each.with_decoy_keys and any(answers):
            # Like charon, this also deletes an SA that was in the way.
            self._drop(known)
        return next((IkeDaemonError(str(answer)) for answer in answers if answer is not None), None)

    def _drop(self, known: DaemonSession) -> None:
        """Delete a session with its SAs and policies, without notifying the client."""
        assert self._host.ike_daemon is not None
        self._host.kernel.delete_sas([sa.id for sa in client_sas(known.state)])
        self._host.ike_daemon.forget(known)

    def _find(self, client: ClientId) -> DaemonSession | None:
        daemon = self._host.ike_daemon
        return None if daemon is None else daemon.find(client)

    def _settled(self, client: ClientId) -> DaemonSession | None:
        if (known := self._find(client)) is not None:
            self._host.complete_deletion(known)
        return self._find(client)

    async def _for_rekey(self, client: ClientId) -> DaemonSession:
        await self._begin("rekey")
        if (known := self._find(client)) is None:
            raise IkeDaemonError(_NOT_HELD)
        return known

    async def _begin(self, request: str, *, late: Callable[[SimulatedIkeDaemon], None] | None = None) -> None:
        """Take a step. It fails if the daemon is stalled, and `late` then queues what was already sent."""
        if not await self._steps.begin(request):
            raise IkeDaemonUnavailableError(f"{request}: injected failure")
        if (daemon := self._host.ike_daemon) is not None and daemon.is_behind:
            if late is not None:
                late(daemon)
            raise IkeDaemonUnavailableError(_STALLED)
