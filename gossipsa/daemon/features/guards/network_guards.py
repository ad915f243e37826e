"""Guards the traffic between clients that first connected to the same gateway.

Such traffic never left that gateway. Once the clients are spread over several gateways, a packet for a client
that is served elsewhere matches no IPsec policy, and the default route would send it out unencrypted. So each
gateway learns the client networks of the gateways whose records it holds. From the first move on, it has the
kernel keep traffic within those networks off the default route (`GuardTables`).
"""

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from pathlib import Path

import trio

from gossipsa.backends.guards.cover import cover
from gossipsa.backends.guards.home_networks import HomeNetworks
from gossipsa.backends.kernel.backend import Kernel
from gossipsa.backends.kernel.prefix import Prefix, host_prefix, prefix_of
from gossipsa.backends.reconciler.client_parts import client_networks
from gossipsa.config_files.input_files import RECORDS_BYTES_MAX, file_bytes
from gossipsa.core.model.effects import HeardFromGateway, NoteClientNetworks, Report
from gossipsa.core.model.inputs import Input, SayToGateway
from gossipsa.core.model.questions import AnswerGateway, AskGateway, Question
from gossipsa.daemon.features.guards.exchange import Exchange
from gossipsa.daemon.features.guards.formats import decode_answer, decode_saved, encode_answer, encode_saved
from gossipsa.daemon.features.task import Topic
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, GatewayName, IpNetwork
from gossipsa.ipsec.security_association import ClientState
from gossipsa.key_files import replace_file

STATE_FILE = "client-networks"
TOPIC = "networks"
QUESTION_NUMBER = 2**64 - 1
"""All questions have this number, because each is answered again whenever its networks change."""
MESSAGES = Topic(TOPIC, numbers=range(QUESTION_NUMBER, QUESTION_NUMBER + 1))
HOMES_MAX = 128
SOURCES_MAX = 64
"""Per home gateway and address family. Each is a routing rule, and the kernel tries rules one by one."""

_UNKNOWN_HOME = GatewayName("")
"""Stands in for the home of a client that brought its own record in a ticket."""
_BOOT_ID_FILE = Path("/proc/sys/kernel/random/boot_id")
_GATHER_S = 0.2
_RETRY_S = 60.0
_POOLS_FRESH_S = 60.0
_SAVE_INTERVAL_S = 1.0
_SAVE_RETRY_S = 30.0

logger = logging.getLogger(__name__)


class NetworkGuards:
    """Collects client networks, exchanges them with other gateways, stores them and applies them.

    Args:
        name: of this gateway.
        directory: the state directory.
        read_pools: returns the IKE daemon's pools, or None if it cannot be queried.
        live_peers: see `Inspection.live_peers`.
        tell: passes an input to the core.
    """

    def __init__(
        self,
        name: GatewayName,
        kernel: Kernel,
        *,
        directory: Path,
        read_pools: Callable[[], Awaitable[Iterable[IpNetwork] | None]],
        live_peers: Callable[[], Iterable[GatewayName]],
        tell: Callable[[Input], Awaitable[None]],
        report: Callable[[Report], None],
        boot_id_file: Path = _BOOT_ID_FILE,
    ) -> None:
        self._name = name
        self._kernel = kernel
        self._file = directory / STATE_FILE
        self._read_pools = read_pools
        self._live_peers = live_peers
        self._tell = tell
        self._report = report
        self._exchange = Exchange()
        self._boot_id = _read_boot_id(boot_id_file)
        self._homes, self._served_in = load_state(self._file)
        self._own = self._homes.setdefault(name, HomeNetworks())
        if self._own.published is None:
            self._own.publish(())
        if self._served_in not in ("", self._boot_id):
            # The host has rebooted, so its clients may have failed over.
            self._own.guard()
        self._applied: dict[GatewayName, tuple[int, dict[int, KernelError]]] = {}
        """The version that the kernel has of each home, and its refusals by address width."""
        self._applying = trio.Lock()
        self._changed = trio.Event()
        self._unsaved = trio.Event()
        self._pools_wanted = trio.Event()

    def note(self, effect: NoteClientNetworks) -> None:
        """Learn from a client's record. Never blocks."""
        name = effect.home or effect.owner.gateway
        home = self._home(name)
        before = home.version
        is_new = home.add(client_networks(effect.state))
        if name != effect.owner.gateway and self._name in (name, effect.owner.gateway):
            home.guard()
        if effect.owner.gateway != self._name:
            self._exchange.want(effect.owner.gateway, effect.owner.boot, name)
            self._changed.set()
        elif name == self._name and (is_new or self._served_in != self._boot_id):
            self._served_in = self._boot_id
            self._unsaved.set()
            self._pools_wanted.set()
        if home.version != before:
            self._note_change()

    def hear(self, heard: HeardFromGateway) -> bool:
        """Take a message from another gateway. Returns False if it is for another module. Never blocks."""
        message = heard.message
        if not isinstance(message, AskGateway | AnswerGateway) or not MESSAGES.includes(message):
            return False
        if isinstance(message, AskGateway):
            if message.subject in self._homes:
                self._exchange.asked(heard.sender, GatewayName(message.subject))
                self._changed.set()
            return True
        try:
            name, networks = decode_answer(message.answer)
        except ValueError:
            return True
        if self._exchange.answered(heard.sender, name, now_s=trio.current_time()) and name != self._name:
            home = self._home(name)
            before = home.version
            # Only the home gateway itself can withdraw a network.
            home.publish(networks if heard.sender == name else (*networks, *(home.published or ())))
            if home.version != before:
                self._note_change()
        return True

    def is_own(self, state: ClientState) -> bool:
        """Tell whether a client's networks belong to this gateway."""
        return any(map(self._own.covers, client_networks(state)))

    def guards_own(self, state: ClientState) -> bool:
        """Like `is_own`, once one of this gateway's clients has moved or the host has rebooted."""
        return self._own.is_guarded and self.is_own(state)

    def lessor_of(self, state: ClientState) -> GatewayName | None:
        """Return the other gateway from whose pool a client has its virtual IP, if one is known."""
        for address in map(host_prefix, state.ike_sa.virtual_addresses):
            if not self._own.publishes(address):
                for name, home in self._homes.items():
                    if home.is_guarded and name not in (self._name, _UNKNOWN_HOME) and home.covers(address):
                        return name
        return None

    async def guard_arriving(self, states: Mapping[ClientId, ClientState]) -> dict[ClientId, str]:
        """Guard the networks of clients that move here. A client with a reason must not be installed."""
        return await self.guard_networks({client: client_networks(each) for client, each in states.items()})

    async def guard_networks(self, of_clients: Mapping[ClientId, Iterable[Prefix]]) -> dict[ClientId, str]:
        """Like `guard_arriving`, for a caller that has the clients' networks."""
        networks = {each for of_client in of_clients.values() for each in of_client}
        by_home = {name: own for name, home in self._homes.items() if (own := home.covered(networks))}
        if unknown := networks.difference(*by_home.values()):
            self._home(_UNKNOWN_HOME).add(unknown)
            self._note_change()
            by_home.setdefault(_UNKNOWN_HOME, set()).update(unknown)
        refused: dict[ClientId, str] = {}
        for name, own in by_home.items():
            for width, error in (await self._guard(name)).items():
                for client, of_client in of_clients.items():
                    if any(each.width == width and each in own for each in of_client):
                        refused[client] = f"the client's traffic could leave unencrypted: {error}"
        return refused

    async def guard_own(self) -> None:
        """Guard this gateway's own client networks, because one of its clients moves away."""
        await self._guard(self._name)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Restore the stored guards, report readiness, and work until cancelled."""
        await self._apply_all()
        async with trio.open_nursery() as nursery:
            for task in (self._follow_changes, self._retry, self._follow_pools, self._save):
                nursery.start_soon(task)
            task_status.started()

    def _home(self, name: GatewayName) -> HomeNetworks:
        if name not in self._homes:
            if len(self._homes) >= HOMES_MAX:
                # Guards that are forgotten here stay in the kernel until the next reboot.
                others = (each for each in self._homes if each != self._name)
                oldest = min(others, key=lambda each: self._homes[each].is_guarded)
                del self._homes[oldest]
                self._applied.pop(oldest, None)
            self._homes[name] = HomeNetworks()
        return self._homes[name]

    def _note_change(self) -> None:
        self._changed.set()
        self._unsaved.set()

    async def _guard(self, name: GatewayName) -> dict[int, KernelError]:
        home = self._home(name)
        if not home.is_guarded:
            home.guard()
            self._note_change()
        return await self._apply(name, again=True)

    async def _apply_all(self, *, again: bool = False) -> None:
        for name in [name for name, home in self._homes.items() if home.is_guarded]:
            await self._apply(name, again=again)

    async def _apply(self, name: GatewayName, *, again: bool) -> dict[int, KernelError]:
        """Bring the kernel up to date. Returns its refusals by address width, which `again` retries."""
        async with self._applying:
            home = self._home(name)
            version, known = self._applied.get(name, (-1, {}))
            if version == home.version and not (again and known):
                return known
            version, networks = home.version, home.networks()
            failures = {}
            for width, ip_version in ((32, 4), (128, 6)):
                destinations = [each for each in networks if each.width == width]
                try:
                    await self._kernel.guard_networks(
                        name,
                        ip_version,
                        sources=_networks(cover(destinations, at_most=SOURCES_MAX)),
                        destinations=_networks(destinations),
                    )
                except KernelError as error:
                    failures[width] = error
                    if width not in known:
                        self._report(Report(event="guard-refused", gateway=name or None, detail=str(error)))
            self._applied[name] = (version, failures)
            return failures

    async def _follow_changes(self) -> None:
        while True:
            with trio.move_on_at(self._exchange.next_question_s):
                await self._changed.wait()
            await trio.sleep(_GATHER_S)
            self._changed = trio.Event()
            await self._apply_all()
            await self._send()

    async def _send(self) -> None:
        questions = self._exchange.take_questions(now_s=trio.current_time())
        answers = self._exchange.take_answers(self._homes)
        if not questions and not answers:
            return
        live = set(self._live_peers())
        self._exchange.keep_subscribers(live)
        encoded = {
            home: encode_answer(home, self._homes[home].networks()) for home in {each[1] for each in answers}
        }
        messages: list[tuple[GatewayName, Question]] = [
            *((to, AskGateway(number=QUESTION_NUMBER, topic=TOPIC, subject=home)) for to, home in questions),
            *((to, AnswerGateway(number=QUESTION_NUMBER, answer=encoded[home])) for to, home in answers),
        ]
        for to, message in messages:
            if to in live:
                await self._tell(SayToGateway(to=to, message=message))

    async def _retry(self) -> None:
        """Repeat the guards that the kernel has refused."""
        while True:
            await trio.sleep(_RETRY_S)
            await self._apply_all(again=True)

    async def _follow_pools(self) -> None:
        """Read the pools when a client has an address outside the known ones, and from then on regularly.

        A removed pool must not stay guarded, because its network may get another use. It goes once two
        readings lack it: a charon that has just started may not have all its pools yet.
        """
        before = self._own.published or frozenset()
        while True:
            if not self._own.published:
                await self._pools_wanted.wait()
            self._pools_wanted = trio.Event()
            pools = await self._read_pools()
            if pools is None:
                self._pools_wanted.set()
            else:
                version, present = self._own.version, frozenset(map(prefix_of, pools))
                self._own.publish(present | before)
                before = present
                if self._own.version != version:
                    self._note_change()
            await trio.sleep(_POOLS_FRESH_S)

    async def _save(self) -> None:
        while True:
            await self._unsaved.wait()
            self._unsaved = trio.Event()
            # Other gateways' networks are learnt again after a restart, unless they are already guarded.
            homes = {name: home for name, home in self._homes.items() if home.is_guarded or home is self._own}
            data = encode_saved(homes, served_in=self._served_in)
            try:
                await trio.to_thread.run_sync(partial(replace_file, self._file, data))
            except OSError as error:
                self._report(Report(event="state-write-failed", detail=f"{self._file}: {error.strerror}"))
                self._unsaved.set()
                await trio.sleep(_SAVE_RETRY_S)
            await trio.sleep(_SAVE_INTERVAL_S)


def _networks(prefixes: Iterable[Prefix]) -> list[IpNetwork]:
    return [prefix.to_network() for prefix in prefixes]


def _read_boot_id(file: Path) -> str:
    try:
        return file.read_text().strip()
    except OSError as error:
        logger.warning(
            "cannot read %s: %s; gossipsa will not detect a reboot of this host", file, error.strerror
        )
        return ""


def load_state(file: Path) -> tuple[dict[GatewayName, HomeNetworks], str]:
    """Read the state file. A missing or damaged file counts as empty."""
    try:
        return decode_saved(file_bytes(file, RECORDS_BYTES_MAX))
    except FileNotFoundError:
        return {}, ""
    except (OSError, ValueError) as error:
        logger.warning(
            "%s: cannot be used: %s; the client networks will be learned again from the mesh", file, error
        )
        return {}, ""
