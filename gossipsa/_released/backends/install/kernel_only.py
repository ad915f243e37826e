"""Tracks the clients that only the kernel carries, because the IKE daemon has not imported them yet.

An import costs the IKE daemon milliseconds, and installing the same SAs directly costs microseconds. So a
takeover installs SAs directly wherever `DataPaths` can, and `deferred_imports` catches up later. To all other
procedures, such a client looks like one whose IKE daemon has died.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import islice

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.install.backends import Backends, Reasons, without
from gossipsa.backends.install.client_parts import Pair, Sas, block_of, sa_ids, traffic_pairs
from gossipsa.backends.kernel.backend import IkeDatagram, KernelSa, SaId, SetNumbers
from gossipsa.backends.kernel.data_paths import DataPaths, NewDataPath, NotInstalledError, own_sas
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import decode_header
from gossipsa.ipsec.security_association import ClientState, IkeSpis

States = Mapping[ClientId, ClientState]

REQUEST_BYTES_MAX = 8_192
REQUESTS_MAX = 8
"""The limits on the datagrams kept for one client. One request may have several fragments."""


@dataclass(slots=True)
class KernelOnlyClient:
    """A client whose import is pending."""

    state: ClientState
    requests: list[IkeDatagram] = field(default_factory=list)
    """The IKE requests that the IKE daemon has ignored, because it does not know the client."""
    saved: dict[SaId, KernelSa] | None = None
    """The SAs that an unfinished import has deleted. The client stays blocked until an import succeeds."""
    stays_blocked: bool = False
    """True if the client was blocked before its import began."""
    failures: int = 0


class KernelOnlyClients:
    """Installs clients without the IKE daemon, and finds those that an earlier instance installed.

    Args:
        paths: None if the IKE daemon installs every client itself.
    """

    def __init__(self, backends: Backends, paths: DataPaths | None) -> None:
        self._backends = backends
        self.paths = paths
        self._clients: dict[ClientId, KernelOnlyClient] = {}
        self._by_ike_sa: dict[IkeSpis, ClientId] = {}
        self._active: dict[ClientId, None] = {}
        """The clients that have been activated, in that order. Only they may be imported."""
        self._inherited: dict[SaId, int] | None = None
        """By SA that an earlier instance installed and no client has now: its reqid. None until listed."""
        self._inherited_by_pair: dict[Pair, list[SaId]] | None = None
        """Those SAs by their traffic. Some may be gone since. None until the policies are listed."""

    def __len__(self) -> int:
        """The number of clients that are served, but not imported."""
        return len(self._active)

    def __contains__(self, client: object) -> bool:
        return client in self._clients

    def __getitem__(self, client: ClientId) -> KernelOnlyClient:
        return self._clients[client]

    def is_due(self, client: ClientId) -> bool:
        """Tell whether a client is served, but not imported."""
        return client in self._active

    def first_due(self, count: int) -> list[ClientId]:
        """Return the served clients that have waited longest for their import."""
        return list(islice(self._active, count))

    def virtual_addresses(self) -> list[IpAddress]:
        """Return the virtual IPs of all these clients."""
        return [address for each in self._clients.values() for address in each.state.ike_sa.virtual_addresses]

    async def install(self, paths: Mapping[ClientId, NewDataPath]) -> tuple[list[ClientId], Reasons]:
        """Install the blocked clients that do not need the IKE daemon. Return them, and their failures."""
        backends = self._backends
        if self.paths is None:
            return [], {}
        covered = {client: path for client, path in paths.items() if self.paths.covers(path.state)}
        imports = {client: ImportClient(client=client, state=path.state) for client, path in covered.items()}
        # A client that the IKE daemon would refuse later must fail now, so that another standby takes it.
        reasons = await backends.ask_ike(backends.ike.check_clients, imports)
        tried = without(covered, reasons)
        for client, answer in zip(tried, await backends.call(self.paths.add, [*tried.values()]), strict=True):
            if answer is None:
                self._track(client, tried[client].state)
            elif isinstance(answer, NotInstalledError):
                del covered[client]
            else:
                reasons[client] = str(answer)
        return list(covered), reasons

    async def learn(self, states: States) -> None:
        """Examine clients that the IKE daemon has just installed, so that it can be bypassed for others."""
        if self.paths is not None and states:
            try:
                await self.paths.learn(tuple(states.values()))
            except KernelError:
                # The IKE daemon then installs the next clients too.
                return

    def activate(self, client: ClientId, *, message_id_initiator: int) -> None:
        """Make a client due for its import, and set the message ID of the IKE daemon's first request."""
        pending = self._clients[client]
        pending.state = pending.state.with_message_ids(
            initiator=message_id_initiator, responder=pending.state.ike_sa.message_id_responder
        )
        self._active[client] = None

    def forget(self, clients: Iterable[ClientId]) -> None:
        """Stop tracking clients, because they were imported or are being removed."""
        for client in clients:
            if (pending := self._clients.pop(client, None)) is not None:
                self._by_ike_sa.pop(pending.state.ike_sa.spis, None)
                self._active.pop(client, None)
                self._backends.mark_fenced([client])

    def hear(self, datagram: IkeDatagram) -> ClientId | None:
        """Keep a client's IKE request for the IKE daemon. Return the client, if it is to be imported now.

        The request is not authenticated here. A forged one only brings the import forward.
        """
        if not self._clients:
            return None
        try:
            header = decode_header(datagram.data)
        except IkeMessageError:
            return None
        client = None if header.is_response else self._by_ike_sa.get(IkeSpis(header.spi_i, header.spi_r))
        if client is None:
            return None
        requests = self._clients[client].requests
        size = len(datagram.data) + sum(len(each.data) for each in requests)
        if datagram in requests or len(requests) >= REQUESTS_MAX or size > REQUEST_BYTES_MAX:
            return None
        requests.append(datagram)
        return client if client in self._active else None

    # What an earlier instance left

    def adopt(self, states: States, sas: Sas) -> list[ClientId]:
        """Track the unblocked clients whose SAs an earlier instance installed, and return them."""
        inherited = self._inherit(sas)
        found = []
        for client, state in states.items() if inherited else ():
            ids = sa_ids(state)
            if ids and all(sa_id in inherited and sa_id in sas for sa_id in ids):
                for sa_id in ids:
                    del inherited[sa_id]
                self._track(client, state)
                self._active[client] = None
                found.append(client)
        return found

    async def delete_inherited(self, states: States, numbers: Mapping[ClientId, list[SetNumbers]]) -> Reasons:
        """Delete unadopted SAs that are in the way of these blocked clients.

        Args:
            numbers: the clients' new numbers. They are raised to cover what the deleted SAs have received.
        """
        backends = self._backends
        if self.paths is None or not states:
            return {}
        try:
            inherited = self._inherit(await backends.kernel_sas() if self._inherited is None else {})
            ids = {client: [*filter(inherited.__contains__, sa_ids(each))] for client, each in states.items()}
            wanted = [sa_id for of_client in ids.values() for sa_id in of_client]
            if not wanted:
                return {}
            sas = await backends.kernel_sas_of(wanted)
        except KernelError as error:
            return dict.fromkeys(states, str(error))
        for client in states:
            numbers[client][:] = [_covering(change, sas.get(change.id)) for change in numbers[client]]
        reasons = await backends.for_clients(backends.kernel.delete_sas, ids)
        self.note_deleted(sa_id for of_client in without(ids, reasons).values() for sa_id in of_client)
        return reasons

    async def delete_superseded(self, states: States) -> Reasons:
        """Delete unadopted SAs that carry the traffic of these blocked clients under keys that were replaced.

        They would send as soon as the clients' blocks are removed. Call after deleting the current SAs.
        """
        backends, inherited = self._backends, self._inherited
        if self.paths is None or not inherited or not states:
            return {}
        try:
            by_pair = await self._group_inherited(self.paths, inherited)
        except KernelError as error:
            return dict.fromkeys(states, str(error))
        ids = {
            client: [
                each for pair in traffic_pairs(state) for each in by_pair.get(pair, ()) if each in inherited
            ]
            for client, state in states.items()
        }
        ids = {client: list(dict.fromkeys(of_client)) for client, of_client in ids.items() if of_client}
        if not ids:
            return {}
        reasons = await backends.for_clients(backends.with_retries(backends.kernel.delete_sas), ids)
        self.note_deleted(sa_id for of_client in without(ids, reasons).values() for sa_id in of_client)
        return reasons

    def note_deleted(self, ids: Iterable[SaId]) -> None:
        """Note that SAs are gone, so that `delete_unadopted` spares later ones with the same IDs."""
        for sa_id in ids if self._inherited else ():
            assert self._inherited is not None
            self._inherited.pop(sa_id, None)

    async def delete_unadopted(self) -> None:
        """Delete the SAs and policies of an earlier instance's clients for which no record has arrived.

        Raises:
            KernelError: the policies cannot be listed.
        """
        backends = self._backends
        if self.paths is None:
            return
        traffic = dict.fromkeys((each.remote, each.local) for each in await self.paths.own_traffic())
        ids, self._inherited = tuple(self._inherited or ()), self._inherited and {}
        await backends.call(backends.with_retries(backends.kernel.delete_sas), ids)
        unused = [block_of(pair) for pair in traffic if not backends.has_user(pair)]
        await backends.call(backends.with_retries(backends.kernel.delete_unused_policies), unused)

    async def _group_inherited(self, paths: DataPaths, inherited: dict[SaId, int]) -> dict[Pair, list[SaId]]:
        if self._inherited_by_pair is None:
            policies = await paths.own_traffic()
            by_reqid: dict[int, list[SaId]] = {}
            for sa_id, reqid in inherited.items():
                by_reqid.setdefault(reqid, []).append(sa_id)
            self._inherited_by_pair = {
                (each.remote, each.local): by_reqid[each.reqid] for each in policies if each.reqid in by_reqid
            }
        return self._inherited_by_pair

    def _inherit(self, sas: Sas) -> dict[SaId, int]:
        """Return the inherited SAs. The first listing precedes all of this instance's installations."""
        if self._inherited is None:
            self._inherited = {sa.id: sa.reqid for sa in own_sas(sas.values())}
        return self._inherited

    def _track(self, client: ClientId, state: ClientState) -> None:
        self._clients[client] = KernelOnlyClient(state)
        self._by_ike_sa[state.ike_sa.spis] = client


def _covering(change: SetNumbers, sa: KernelSa | None) -> SetNumbers:
    if sa is None or change.received is None or sa.received <= change.received:
        return change
    return SetNumbers(id=change.id, received=sa.received)
