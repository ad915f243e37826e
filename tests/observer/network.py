"""Observers among themselves, on a virtual clock: no gateway, no socket."""

import time
from collections.abc import Callable, Iterable
from random import Random

from examples.observer.identity import Acquaintances, Keys
from examples.observer.introductions import Endpoint
from examples.observer.kinds import State
from examples.observer.observer import TICK_S, Observer
from gossipsa.wire.codec import encode
from gossipsa.wire.gateway_keys import GatewayKeys
from gossipsa.wire.trust import TrustList
from tests.authorities import DAY_S, TRUST, identity_of


def acquaintances(name: str, trust: TrustList = TRUST) -> Acquaintances:
    """What a member of this name has in its files."""
    seed, now_s = name.encode().ljust(32, b"."), int(time.time())
    keys = GatewayKeys.from_seed(seed)
    identity = identity_of(name, keys=keys, not_before_s=now_s - DAY_S, not_after_s=now_s + DAY_S)
    return Acquaintances(Keys(seed), encode(identity), encode(trust))


class Network:
    """Carries everything at once.

    Args:
        passes: whether a packet arrives, by whom it was sent, its destination, and its way.
    """

    def __init__(self, passes: Callable[[Endpoint, Endpoint, int], bool] = lambda *_: True) -> None:
        self.passes = passes
        self.random = Random(0)
        self.now_s = 100.0
        self.hosts: dict[Endpoint, Observer] = {}

    def start(self, name: str, *, trust: TrustList = TRUST, place: Endpoint | None = None) -> Observer:
        """A member at an address of its own, which is told of the first one."""
        own = place or Endpoint(f"192.0.2.{1 + len(self.hosts)}", 7946)
        seeds = list(self.hosts)[:1]
        host = Observer(acquaintances(name, trust), own=own, seeds=seeds, draw=self.random.randbytes)
        self.hosts[own] = host
        return host

    def kill(self, host: Observer) -> None:
        self.hosts = {place: each for place, each in self.hosts.items() if each is not host}

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds / TICK_S)):
            self.now_s += TICK_S
            for host in [host for host in self.hosts.values() if not host.end_reason]:
                host.tick(self.now_s)
            self.carry()

    def carry(self) -> None:
        """Until there is silence."""
        while any(host.outgoing for host in self.hosts.values()):
            for source, host in tuple(self.hosts.items()):
                while host.outgoing:
                    place, way, packet = host.outgoing.popleft()
                    if place in self.hosts and self.passes(source, place, way):
                        self.hosts[place].hear(packet, source if way == 3 else None, self.now_s)


def seen(host: Observer) -> dict[str, str]:
    return {member.words.member: State.word(member.state) for member in host.members}


def all_see(hosts: Iterable[Observer], states: dict[str, str]) -> bool:
    """True if each believes this of the others."""
    return all(seen(host) | {host.name: states[host.name]} == states for host in hosts)
