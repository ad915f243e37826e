"""A running deployment that can be struck by faults, and observed."""

import contextlib
import dataclasses
import time
from collections.abc import Callable
from pathlib import Path

import msgspec

from gossipsa.daemon.admin.admin_client import ask_daemon
from gossipsa.daemon.config import ADMIN_SOCKET
from gossipsa.daemon.health.summary import State, assess
from gossipsa.errors import GossipsaError
from gossipsa.status import Failover, GatewayStatus
from tests.lab.acceptance.clients import Client
from tests.lab.acceptance.deployment import CHECK
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.manual import Command
from tests.lab.acceptance.matrix.layouts import Layout
from tests.lab.acceptance.network import ip
from tests.lab.acceptance.testbed import Testbed
from tests.lab.acceptance.traffic import Flow, Traffic
from tests.lab.waiting import wait_until

PING_INTERVAL_S = 0.1
HEALTHY, OFF, SILENT = "healthy", "off", "no answer"
RECOVERY_S = 45.0
_CONNECT_S = 10.0


@dataclasses.dataclass(frozen=True)
class Status:
    """What `gossipsa status` says on one gateway."""

    state: str
    text: str = ""
    protected: int = 0
    without_keys: int = 0
    """How many clients are unprotected as `unknown-keys`, if the gateway is otherwise healthy."""


def comes_true(condition: Callable[[], bool], timeout_s: float, *, interval_s: float = 0.2) -> bool:
    with contextlib.suppress(TimeoutError):
        wait_until(condition, timeout_s=timeout_s, what="", interval_s=interval_s)
        return True
    return False


def wait_for_replies(traffic: Traffic, timeout_s: float) -> list[str]:
    """Wait until every flow has a new reply. Returns the flows that have none."""
    since_s = time.time()
    comes_true(lambda: not traffic.silent_since(since_s), timeout_s)
    return traffic.silent_since(since_s)


class Mesh(Testbed):
    def __init__(self, layout: Layout, *, image: Path, package: Path, results: Path) -> None:
        super().__init__(layout, image=image, package=package, results=results)
        self.layout = layout
        self.gateways = self._gateways
        self.switched_nodes = list(layout.gateways)
        """The hosts that a fault of the gateways' switches strikes."""
        self._log_lengths: dict[str, int] = {}
        self._build_network()
        self._set_up()
        self.clients = [self._start_client(user) for user in layout.users]

    def _set_up(self) -> None:
        self._start_without_gossipsa()
        for section in self._sections_before(CHECK):
            self._operator.follow(self._page.pop(section))

    def type(self, gateway: Gateway, command: str) -> None:
        """Raises RuntimeError if the command fails."""
        self._operator.follow([Command(gateway.name, command)])

    def begin_drain(self, gateway: Gateway) -> None:
        """Return as the drain begins. The command's own start and end would take longer than the drain."""
        ask_daemon(gateway.running_path(str(ADMIN_SOCKET)), {"op": "drain"})

    def boot(self, *gateways: Gateway) -> None:
        self._boot(gateways)

    def others(self, gateway: Gateway) -> list[Gateway]:
        return [each for each in self.gateways if each is not gateway]

    def holders(self) -> list[Gateway]:
        """Return the running gateways whose kernel has the service address."""
        address = f" {self.layout.service_address}/"
        return [each for each in self.gateways if each.is_up and address in ip(each.name, "address")]

    def owner(self) -> Gateway:
        return (
            next(iter(self.holders()), self.gateways[0]) if self.layout.service_address else self.gateways[0]
        )

    def start_traffic(self) -> Traffic:
        """Ping in both directions: only the server's own pings continue to reach a gateway in an outage."""
        server = self.layout.server
        back = [Flow(f"server > {each.name}", "server", server, each.address) for each in self.clients]
        return Traffic([*map(self._flow, self.clients), *back], interval_s=PING_INTERVAL_S)

    def admits_newcomer(self, gateway: Gateway) -> bool:
        """Tell whether a new client gets traffic: at the service address, or else at the given gateway."""
        client = self._newcomer(gateway)
        is_served = self._reconnects(client) and self._has_traffic(client)
        client.disconnect()
        return is_served

    def connect_newcomer(self, gateway: Gateway) -> Client:
        """Connect a client whose traffic is not watched."""
        client = self._newcomer(gateway)
        self._connect(client)
        return client

    def statuses(self) -> dict[str, Status]:
        return {gateway.name: _status(gateway) for gateway in self.gateways}

    def report(self, gateway: Gateway) -> GatewayStatus:
        if (status := ask_status(gateway)) is None:
            raise RuntimeError(f"{gateway.name} does not answer")
        return status

    def history(self, gateway: Gateway) -> list[Failover]:
        answer = ask_daemon(gateway.running_path(str(ADMIN_SOCKET)), {"op": "history"})
        return msgspec.convert(answer["entries"], list[Failover])

    def is_ready(self) -> bool:
        """Tell whether all gateways are healthy and routed, and all connected clients protected."""
        statuses = self.statuses().values()
        return (
            all(each.state == HEALTHY for each in statuses)
            and sum(each.protected for each in statuses) >= sum(bool(each.session()) for each in self.clients)
            and all(map(self.layout.is_routed, self.gateways))
            and (not self.layout.service_address or len(self.holders()) == 1)
        )

    def wait_ready(self, timeout_s: float = RECOVERY_S) -> None:
        wait_until(self.is_ready, timeout_s=timeout_s, what="a healthy mesh", interval_s=1)

    def connect_clients(self) -> None:
        for client in self.clients:
            self._connect(client)
        self.wait_ready()

    def keep_new_logs(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        for gateway in self.gateways:
            (directory / f"{gateway.name}.log").write_text(gateway.journal(only_new=True))
        for client in self._clients:
            log = client.log()
            (directory / f"{client.name}.log").write_text(log[self._log_lengths.get(client.name, 0) :])
            self._log_lengths[client.name] = len(log)

    def _newcomer(self, gateway: Gateway) -> Client:
        """Return a client that is not connected, and whose server is the service address or the gateway."""
        raise NotImplementedError

    def _flow(self, client: Client) -> Flow:
        return Flow(f"{client.name} > server", client.name, client.address, self.layout.server)

    def _reconnects(self, client: Client) -> bool:
        return comes_true(lambda: client.connect(timeout_ms=5000), _CONNECT_S, interval_s=1)

    def _has_traffic(self, client: Client) -> bool:
        traffic = Traffic([self._flow(client)], interval_s=PING_INTERVAL_S)
        silent = wait_for_replies(traffic, 3)
        traffic.stop()
        return not silent


def ask_status(gateway: Gateway) -> GatewayStatus | None:
    """Ask from this process: each start of the command would take the lab's processor for seconds."""
    try:
        answer = ask_daemon(gateway.running_path(str(ADMIN_SOCKET)), {"op": "status"}, within_s=2)
    except GossipsaError:
        return None
    return msgspec.convert(answer, GatewayStatus)


def _status(gateway: Gateway) -> Status:
    if not gateway.is_up:
        return Status(OFF)
    if (status := ask_status(gateway)) is None:
        return Status(SILENT)
    health = assess(status)
    others = dict(status.immovable)
    without_keys = others.pop("unknown-keys", 0)
    if without_keys and assess(msgspec.structs.replace(status, immovable=others)).state is not State.HEALTHY:
        without_keys = 0
    reasons = (f"{', '.join(each.gateways)}: {each.cause}" for each in health.reasons)
    return Status(
        msgspec.to_builtins(health.state),
        " | ".join((health.summary, *reasons)),
        health.protected,
        without_keys,
    )
