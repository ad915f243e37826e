"""Keeps the steering rules loaded and their sets filled, and has them tested.

Copies for a service address are limited only while this gateway knows all SPIs there. So each holder sends
the other gateways a digest of its SPIs, which a stopped daemon no longer does.
"""

import math
from contextlib import closing, suppress
from ipaddress import ip_network
from itertools import islice

import trio
from msgspec.structs import replace

from gossipsa.backends.addresses.devices import HostDevices, device_name
from gossipsa.backends.addresses.host import is_floating
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.steering.probes import Probes
from gossipsa.backends.steering.table import SteeringTable
from gossipsa.core.model.effects import HeardFromGateway, Report
from gossipsa.core.model.inputs import SayToGateway, TrackResult, TrackResults
from gossipsa.core.model.questions import AskGateway
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.features.steering.agreement import Vote
from gossipsa.daemon.features.steering.boot import steering_of
from gossipsa.daemon.features.steering.forwarding_check import ForwardingCheck, track_result
from gossipsa.daemon.features.steering.spi_lists import AT_ONCE, SpiLists
from gossipsa.daemon.features.steering.votes import ROUND_S, TOPIC, Votes
from gossipsa.daemon.features.task import Daemon, Task, Topic
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress, IpNetwork
from gossipsa.status import GatewayStatus, SteeringStatus

_TOPIC = "steering"
_PAUSE_S = 0.05
"""Lets changes gather. Meanwhile the packets of new SPIs are copied."""
_AGREED_S = 2.0
"""Digests differ while a copy is in flight, so one agreement counts for this long."""
_TIMEOUT_S = 5.0


class SteeringTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon, self._inspection = daemon, daemon.inspection
        steering = self._steering = steering_of(daemon.configuration())
        keep = daemon.resources.enter_context
        self._table = keep(closing(SteeringTable(steering)))
        self._probes = keep(closing(Probes(steering)))
        self._requests = keep(closing(RequestSocket(NETLINK_ROUTE, timeout_s=_TIMEOUT_S)))
        self._lists, self._check = SpiLists(steering.addresses), ForwardingCheck(steering)
        self._records: dict[ClientId, ClientRecord | None] = {}
        """The changes that the lists do not have yet."""
        self._changed = trio.Event()
        self._loaded: set[IpNetwork] | None = None
        """The neighbours in the rules; None if the rules must be loaded."""
        self._heard: set[str] = set()
        """The digests that have arrived in this round, each as ADDRESS=NUMBER."""
        self._agreed_s: dict[IpAddress, float] = {}
        self._complete: list[IpAddress] = []
        self._restored_s: float | None = None
        self._read_s = -math.inf
        self._told: TrackResult | None = None
        self._votes, self._has_logins, self._overruled = Votes(daemon), False, ""
        self._is_accepted = False
        """Until the other gateways' votes allow this setting, the kernel keeps the rules that it has."""
        self.topics |= {Topic(_TOPIC): self._hear, TOPIC: self._votes.hear}

    async def start(self, nursery: trio.Nursery) -> None:
        self._records = dict.fromkeys(self._inspection.copied_clients())
        self._records |= {each.client: each for each in self._daemon.owned.records()}
        self._inspection.watch_copies(self._note)
        self._daemon.owned.listen(lambda change: self._note(change.client, change.after))
        await self._tell_result()
        nursery.start_soon(self._run)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        steering = SteeringStatus(
            public=str(self._steering.public),
            addresses=tuple(map(str, self._steering.addresses)),
            limited=tuple(map(str, self._complete)),
            has_probes=self._check.has_probes,
            restored_ago_s=round(trio.current_time() - self._restored_s) if self._restored_s else None,
        )
        return replace(status, steering=steering)

    def _note(self, client: ClientId, record: ClientRecord | None) -> None:
        self._records[client] = record
        self._changed.set()

    async def _run(self) -> None:
        due_s = trio.current_time()
        while True:
            with trio.move_on_at(due_s):
                await self._changed.wait()
            self._changed = trio.Event()
            await self._write()
            if trio.current_time() >= due_s:
                due_s = trio.current_time() + ROUND_S
                try:
                    await self._vote()
                    if self._is_accepted:
                        await self._round()
                except (KernelError, OSError) as error:
                    self._check.problem = str(error)
                await self._tell_result()
            await trio.sleep(_PAUSE_S)

    async def _vote(self) -> None:
        self._has_logins = self._has_logins or await self._table.has_logins()
        self._overruled = await self._votes.cast(Vote(self._steering, self._has_logins))
        self._is_accepted |= self._votes.is_complete and not self._overruled

    async def _write(self) -> None:
        for client in list(islice(self._records, AT_ONCE)):
            # A client that has ceased to be owned may have become a copy, or the reverse.
            self._lists.note(client, self._records.pop(client) or self._inspection.record(client))
        changes = self._lists.take_changes(trio.current_time())
        if self._records or self._lists.has_changes:
            self._changed.set()
        try:
            if self._loaded is not None:
                await self._table.write(changes)
        except KernelError as error:
            self._note_damage(error)

    async def _round(self) -> None:
        """Renew the limit on copies, judge the probes, restore the rules, and send probes."""
        inspection = self._inspection
        await self._exchange_digests()
        interface, source, neighbours = await self._survey()
        peers = {each.boot for name in inspection.live_peers() if (each := inspection.instance(name))}
        since_s, self._read_s = self._read_s, trio.current_time()
        # A gateway that this one cannot hear may be behind a filter that stops its probes too.
        arrived = {spi for spi, sender in self._probes.arrived() if sender in peers}
        if self._loaded == neighbours:
            try:
                passed, now_s = await self._table.renew(self._complete), trio.current_time()
                self._check.judge(
                    arrived, passed, since_s=since_s, now_s=now_s, interface=interface, is_alone=not peers
                )
            except KernelError as error:
                self._note_damage(error)
        if self._loaded != neighbours:
            await self._load(neighbours)
        # An interface that is down is a fault of its own, and must not count twice.
        with suppress(OSError):
            if source is not None:
                self._probes.send(interface, source, bytes.fromhex(inspection.boot))

    async def _survey(self) -> tuple[str, IpAddress | None, set[IpNetwork]]:
        """Return the LAN's interface, this host's address there, and where other gateways send from."""
        host, inspection = await HostDevices.read(self._requests), self._inspection
        first = self._steering.addresses[0]
        interface = await host.device_of(
            self._daemon.configuration().address_backend.group_of(first).members[0]
        )
        own = [
            each
            for each in host.addresses
            if first in each.network
            and not is_floating(each.metric)
            and device_name(each.interface) == interface
        ]
        neighbours = {each.network for each in own} | {
            ip_network(address)
            for address in inspection.ike_addresses()
            if address.version == 4 and not any(address in each.network for each in own)
        }
        return interface, own[0].address if own else None, neighbours

    async def _load(self, neighbours: set[IpNetwork]) -> None:
        self._loaded = None
        self._lists.start_again(await self._table.load(neighbours))
        self._loaded = neighbours
        # These may have found no rules.
        list(self._probes.arrived())
        self._changed.set()

    def _note_damage(self, error: KernelError) -> None:
        self._loaded, self._restored_s = None, trio.current_time()
        self._daemon.report(Report(event="steering-restored", detail=str(error)))

    async def _exchange_digests(self) -> None:
        """Send those of the held addresses, and find the addresses whose SPIs are all listed here."""
        inspection, now_s = self._inspection, trio.current_time()
        holders, unlisted = inspection.address_holders(), {it.local for it in inspection.driver.ikev1_peers()}
        own = [
            f"{address}={digest}"
            for address in self._steering.addresses
            if holders.get(address) == inspection.name and inspection.has_settled and address not in unlisted
            if (digest := self._lists.digest(address)) is not None
        ]
        told, self._heard, known = (*own, *self._heard), set(), self._lists.take_digests()
        for address in self._steering.addresses:
            if any(f"{address}={digest}" in told for digest in known):
                self._agreed_s[address] = now_s
        is_filled = not self._lists.has_changes
        self._complete = [it for it, at_s in self._agreed_s.items() if is_filled and now_s - at_s < _AGREED_S]
        message = AskGateway(number=0, topic=_TOPIC, subject=" ".join(own))
        for name in inspection.live_peers() if own else ():
            await self._daemon.tell(SayToGateway(to=name, message=message))

    def _hear(self, heard: HeardFromGateway) -> None:
        assert isinstance(heard.message, AskGateway)
        self._heard.update(heard.message.subject.split())

    async def _tell_result(self) -> None:
        result = track_result(
            f"steering {self._steering.public}",
            self._overruled or self._check.problem,
            up_delay_s=self._daemon.configuration().track.up_delay_s,
        )
        if result != self._told:
            self._told = result
            await self._daemon.track(_TOPIC, TrackResults(results=(result,)))
