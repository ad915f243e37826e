"""Runs an owner's drills: one for each of its pools, child configurations and standbys."""

import math
import os
import random
import secrets
import socket
import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass

import trio
from msgspec.structs import replace

from gossipsa.core.model.inputs import Input
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.daemon.clients.ike_probe import IkeProber
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.features.drills.diagnosis import Evidence, diagnose
from gossipsa.daemon.features.drills.exchange import SILENT, Exchange
from gossipsa.daemon.features.drills.messages import (
    NETWORKS_MAX,
    Answer,
    Carry,
    Finish,
    Objection,
    Prefix,
    Ready,
    Refusal,
    Request,
    Seen,
    Watch,
)
from gossipsa.daemon.features.drills.packets import TOKENS
from gossipsa.daemon.features.drills.pools import Child, DrillPool
from gossipsa.daemon.features.drills.results import DrillCode
from gossipsa.daemon.features.drills.settings import DrillSettings, target_text
from gossipsa.daemon.features.drills.synthetic_client import LARGE_S, Replies, SyntheticClient
from gossipsa.daemon.features.drills.tunnel import KEY_BYTES
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.identifiers import Endpoint, GatewayName, IpAddress, Secret
from gossipsa.status import DrillResult

RUN_S = 40.0
"""Drills that have not started after this time are reported as not checked."""

_SET_UP_S = 12.0
"""The part of a drill's lifetime that is left for the exchanges before and after its packets."""
_LAST_WORD_S = 1.0
_RETRY_S = (0.3, 1.5)
_PORTS = range(49_152, 61_000)
_FIRST_GENERATION = 2
"""That of a client's route after its first failover."""
_PROBES, _WAIT_S = 4, 0.5


@dataclass(frozen=True, slots=True, kw_only=True)
class Standby:
    """A gateway that may take over this gateway's clients."""

    boot: bytes
    addresses: tuple[IpAddress, ...]
    """Its public IKE addresses."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Drill:
    subject: DrillResult
    child: Child
    targets: tuple[Endpoint, ...]


class Drills:
    """One run of drills. They run in parallel as far as there are addresses for them.

    Args:
        standbys: all of them watch for replies.
        only: the standbys to test, if not all.
        is_obsolete: ends the run after the drills that are in progress.
        probe_port: where a standby's charon must answer a liveness probe; 0 for no such test.
    """

    def __init__(
        self,
        name: GatewayName,
        exchange: Exchange,
        *,
        gateway: GatewaySettings,
        settings: DrillSettings,
        standbys: Mapping[GatewayName, Standby],
        only: Collection[GatewayName] | None = None,
        is_obsolete: Callable[[], bool] = lambda: False,
        probe_port: int = 0,
    ) -> None:
        self._probe_port = probe_port
        self._tested = sorted(standbys.keys() if only is None else standbys.keys() & only)
        self._is_obsolete = is_obsolete
        self._name = name
        self._exchange = exchange
        self._gateway = gateway
        self._settings = settings
        self._standbys = standbys
        self._results: list[DrillResult] = []
        self._answers_ike: dict[Endpoint, bool] = {}
        self._asking: defaultdict[Endpoint, trio.Lock] = defaultdict(trio.Lock)
        self._end_s = trio.current_time() + RUN_S

    async def run(self, pools: Sequence[DrillPool]) -> list[DrillResult]:
        """Return at least one result for each standby."""
        if not pools:
            cause = f"{self._name} has no pool of virtual IPs"
            self._skip("", cause, "name an unused client address in `[verify] addresses`")
        async with trio.open_nursery() as nursery:
            for pool in pools:
                drills = list(self._plan(pool))
                for index, address in enumerate(pool.reserved):
                    nursery.start_soon(self._run_in_turn, address, drills[index :: len(pool.reserved)])
        return sorted(self._results, key=lambda each: (each.standby, each.pool, each.targets))

    def _skip(self, pool: str, cause: str, remedy: str) -> None:
        self._results += (
            DrillResult(
                owner=self._name,
                standby=name,
                pool=pool,
                cause=cause,
                remedy=remedy,
                code=DrillCode.UNTESTABLE,
            )
            for name in self._tested
        )

    def _plan(self, pool: DrillPool) -> Iterator[_Drill]:
        """A target is tested only through a child whose real clients could send to it."""
        if not pool.reserved:
            cause = f"the pool {pool.name} has no address that charon never leases"
            self._skip(pool.name, cause, "name an address that no client gets in `[verify] addresses`")
            return
        by_child: dict[Child, list[Endpoint]] = {}
        for target in self._settings.targets:
            for child in pool.children if target.address.version == pool.reserved[0].version else ():
                if any(target.address in network for network in child.networks):
                    by_child.setdefault(child, []).append(target)
                    break
        if not by_child:
            cause = f"no target is inside the local traffic selectors of the clients in {pool.name}"
            self._skip(pool.name, cause, "add a target that these clients can reach")
        for child, targets in by_child.items():
            for name in self._tested:
                subject = DrillResult(
                    owner=self._name, standby=name, pool=pool.name, targets=tuple(map(target_text, targets))
                )
                yield _Drill(subject=subject, child=child, targets=tuple(targets))

    async def _run_in_turn(self, address: IpAddress, drills: Sequence[_Drill]) -> None:
        # As after a real move, each route has a lower metric than the one that routers may still have.
        for generation, drill in enumerate(drills, start=_FIRST_GENERATION):
            subject = replace(drill.subject, address=str(address))
            result = replace(subject, cause="the drills before it took too long", remedy="name fewer targets")
            is_busy = True
            while is_busy and trio.current_time() < self._end_s and not self._is_obsolete():
                result, is_busy = await self._attempt(drill, subject, address, generation)
                await trio.sleep(random.uniform(*_RETRY_S) if is_busy else 0)
            self._results.append(result)

    async def _attempt(
        self, drill: _Drill, subject: DrillResult, address: IpAddress, generation: int
    ) -> tuple[DrillResult, bool]:
        """Returns the result, and whether a gateway was only busy."""
        name = GatewayName(subject.standby)
        paths = [
            (local, public, theirs)
            for local, public in zip(
                self._gateway.local_ike_addresses, self._gateway.ike_addresses, strict=True
            )
            for theirs in self._standbys[name].addresses
            if theirs.version == public.version
        ]
        if not paths:
            return replace(subject, cause=f"{name} and {self._name} have no IP version in common"), False
        local, public, theirs = min(paths, key=lambda path: path[0].version)
        try:
            with trio.socket.socket(
                socket.AF_INET if local.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM
            ) as udp:
                await _bind(udp, local, address)
                carry = self._carry(drill, address, Endpoint(public, udp.getsockname()[1]), generation)
                result, is_busy = await self._drill(subject, carry, udp, theirs)
            if result.outcome == "works" and self._probe_port:
                result = await self._with_logins(result, Endpoint(theirs, self._probe_port))
            return result, is_busy
        except OSError as error:
            return replace(
                subject, cause=f"{self._name} cannot send from {local} to {theirs}: {error}"
            ), False

    async def _with_logins(self, result: DrillResult, endpoint: Endpoint) -> DrillResult:
        """One test serves all drills through a standby."""
        async with self._asking[endpoint]:
            if endpoint not in self._answers_ike:
                self._answers_ike[endpoint] = await answers_ike(endpoint)
        if self._answers_ike[endpoint]:
            return replace(result, answers_ike=True)
        note = f"not checked: new logins, because {result.standby} does not answer IKE at {endpoint}"
        return replace(result, answers_ike=False, notes=(*result.notes, note))

    def _carry(self, drill: _Drill, address: IpAddress, client: Endpoint, generation: int) -> Carry:
        networks = [each for each in drill.child.networks if each.version == address.version]
        networks.sort(key=lambda each: not any(target.address in each for target in drill.targets))
        return Carry(
            token=secrets.choice(TOKENS),
            address=address,
            lifetime_s=math.ceil(self._settings.timeout_s + LARGE_S + _SET_UP_S),
            key=Secret(os.urandom(KEY_BYTES)),
            connection=drill.child.connection,
            child=drill.child.name,
            networks=tuple(
                Prefix(address=each[0], length=each.prefixlen)
                for each in list(dict.fromkeys(networks))[:NETWORKS_MAX]
            ),
            targets=drill.targets,
            client=client,
            generation=generation,
        )

    async def _drill(
        self, subject: DrillResult, carry: Carry, udp: trio.socket.SocketType, theirs: IpAddress
    ) -> tuple[DrillResult, bool]:
        name = GatewayName(subject.standby)
        ready = await self._exchange.ask(name, carry)
        if not isinstance(ready, Ready):
            if ready is SILENT:
                # The standby may only be slow.
                await self._exchange.ask(name, Finish(token=carry.token), within_s=_LAST_WORD_S)
            return _refused(subject, name, ready)
        endpoint, replies = Endpoint(theirs, ready.port), Replies()
        others = [self._name, *(each for each in self._standbys if each != name)]
        watch = Watch(
            token=carry.token,
            address=carry.address,
            lifetime_s=carry.lifetime_s,
            links=ready.links,
            relay_to=name if ready.accepts_relay else "",
        )
        watching = await self._ask_all(others, watch)
        # Replies may go to any gateway, and one that does not block them would forward them unencrypted.
        missing = [each for each, it in watching.items() if not isinstance(it, Ready)]
        try:
            if not missing:
                await udp.connect((str(theirs), ready.port))
                # In a thread, because the first use loads the cipher library.
                client = await trio.to_thread.run_sync(
                    lambda: SyntheticClient(
                        udp, token=carry.token, key=carry.key, address=carry.address, targets=carry.targets
                    )
                )
                replies = await client.probe(
                    timeout_s=self._settings.timeout_s,
                    packet_bytes=self._settings.packet_bytes,
                    with_flows=ready.sees_flows,
                )
        finally:
            present = [
                name,
                *(each for each, it in watching.items() if not isinstance(it, Refusal) or it is SILENT),
            ]
            seen = await self._ask_all(present, Finish(token=carry.token))
        if missing:
            return _refused(subject, missing[0], watching[missing[0]])
        if not isinstance(seen[name], Seen):
            return _refused(subject, name, seen[name])
        evidence = Evidence(
            subject=subject,
            address=carry.address,
            targets=carry.targets,
            standby_endpoint=endpoint,
            has_service_addresses=ready.has_service_addresses,
            has_updown=ready.has_updown,
            accepts_relay=ready.accepts_relay,
            replies=replies,
            sightings={each: it.sightings for each, it in seen.items() if isinstance(it, Seen)},
        )
        return diagnose(evidence), False

    async def _ask_all(self, names: Sequence[GatewayName], request: Request) -> dict[GatewayName, Answer]:
        answers: dict[GatewayName, Answer] = {}

        async def ask(name: GatewayName) -> None:
            answers[name] = await self._exchange.ask(name, request)

        async with trio.open_nursery() as nursery:
            for name in names:
                nursery.start_soon(ask, name)
        return answers


async def _bind(udp: trio.socket.SocketType, local: IpAddress, address: IpAddress) -> None:
    """Repeated drills use the same port if they can, because a firewall may limit new flows."""
    try:
        await udp.bind((str(local), _PORTS[zlib.crc32(address.packed) % len(_PORTS)]))
    except OSError:
        await udp.bind((str(local), 0))


def _refused(subject: DrillResult, gateway: str, answer: Answer) -> tuple[DrillResult, bool]:
    if not isinstance(answer, Refusal):
        return replace(subject, cause=f"{gateway} gave an invalid answer"), False
    if answer.objection is Objection.CANNOT_CARRY:
        cause, remedy = f"{gateway} cannot install the client: {answer.cause}", "run `gossipsa doctor` there"
        failed = replace(subject, outcome="failed", step="install", dropped_by=gateway)
        return replace(failed, cause=cause, remedy=remedy), False
    result = replace(subject, cause=f"{gateway} {answer.cause}", remedy=answer.remedy)
    return result, answer.objection is Objection.BUSY


async def answers_ike(endpoint: Endpoint) -> bool:
    """Test that charon answers where logins begin, by probes that create no IKE_SA. Raises OSError."""
    send, answers = trio.open_memory_channel[Input](0)
    is_answered = False
    prober = IkeProber(port=endpoint.port, entropy=os.urandom, clock_ns=monotonic_ns, counts=Counts())
    with closing(prober):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(prober.run, send)
            for _ in range(_PROBES):
                prober.ask(GatewayName(""), endpoint.address)
                with trio.move_on_after(_WAIT_S):
                    await answers.receive()
                    is_answered = True
                    break
            nursery.cancel_scope.cancel()
    return is_answered
