"""Watches the links that carry this gateway's IKE addresses and address groups, and those in `[track]`."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from itertools import count

import trio

from gossipsa.backends.addresses.devices import HostDevices, has_device
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.core.model.inputs import Input, UplinkChecked
from gossipsa.core.model.uplink import FAILURES_FOR_DOWN
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.features.tracking.link_check import INTERVAL_S, LinkCheck
from gossipsa.daemon.features.tracking.service_links import HostLinks
from gossipsa.errors import KernelError

_ANSWER_WAIT_S = 5.0
_ROUNDS_PER_SURVEY = 100
_ROUNDS_PER_SURVEY_AFTER_FAILURE = 10
"""A router may be silent because it has been replaced, and a link that returns gets its routes late."""


class LinkWatch:
    """Finds the links and checks them in rounds. Close it after use.

    Args:
        configuration: returns the configuration in effect.

    Raises:
        KernelError: netlink is not available.
    """

    def __init__(self, configuration: Callable[[], Configuration]) -> None:
        self._configuration = configuration
        self._kernel = RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_WAIT_S)
        self._outer: set[str] = set()
        """The links over which clients arrive. Together they are the uplink."""
        self._last: dict[object, set[str]] = {}
        """The links that were last found for each address or network."""
        self._checks: dict[str, LinkCheck] = {}

    def close(self) -> None:
        self._kernel.close()
        for check in self._checks.values():
            check.set_routers(())

    @property
    def problems(self) -> dict[str, str]:
        """Each link's problem, or an empty string."""
        return {name: check.problem for name, check in self._checks.items()}

    @property
    def uplink_problem(self) -> str:
        """Why the uplink is down, or an empty string."""
        return "; ".join(
            f"{name}: {why}" for name, why in self.problems.items() if why and name in self._outer
        )

    async def check_first(self) -> None:
        """Find the links, and get a result for each."""
        await self._survey()
        for _ in range(FAILURES_FOR_DOWN):
            await self._check(self._checks)

    async def run(
        self, tell: Callable[[Input], Awaitable[None]], note: Callable[[Mapping[str, str]], Awaitable[None]]
    ) -> None:
        """Check until cancelled. In each round, `tell` gets the uplink's result and `note` all problems."""
        surveyed, failed_in = self._configuration(), -_ROUNDS_PER_SURVEY
        await note(self.problems)
        for number in count(1):
            due_s = trio.current_time() + INTERVAL_S
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._check, self._checks.keys() - self._outer)
                if self._outer:
                    await self._check(self._outer)
                    checks = [self._checks[name] for name in self._outer]
                    works = not any(each.failures for each in checks)
                    await tell(
                        UplinkChecked(works=works, has_bounced=any(each.has_bounced for each in checks))
                    )
            await note(self.problems)
            if any(self.problems.values()):
                failed_in = number
            is_calm = number - failed_in > _ROUNDS_PER_SURVEY
            period = _ROUNDS_PER_SURVEY if is_calm else _ROUNDS_PER_SURVEY_AFTER_FAILURE
            if number % period == 0 or self._configuration() is not surveyed:
                surveyed = self._configuration()
                await self._survey()
            await trio.sleep_until(due_s)

    async def _check(self, names: Iterable[str]) -> None:
        async with trio.open_nursery() as nursery:
            for name in names:
                nursery.start_soon(self._checks[name].run, self._kernel)

    async def _survey(self) -> None:
        with suppress(KernelError):
            host, configuration = await HostLinks.read(self._kernel), self._configuration()
            self._outer, inner = await self._needed_links(host, configuration)
            names = sorted({*self._outer, *inner, *configuration.track.interfaces})
            for name in self._checks.keys() - names:
                self._checks.pop(name).set_routers(())
            for name in names:
                check = self._checks.setdefault(name, LinkCheck(name))
                check.set_routers(host.routers(name) if configuration.track.probe_routers else ())

    async def _needed_links(self, host: HostLinks, configuration: Configuration) -> tuple[set[str], set[str]]:
        """The links over which clients arrive, and the other links of the address groups."""
        service, method = configuration.gateway.addresses, configuration.address_backend
        ike = configuration.gateway.local_ike_addresses
        own = {name for each in ike for name in self._links(each, host.having((each,)))}
        outer: set[str] = set()
        inner: set[str] = set()
        if method.by != "lan" or not service.has_any:
            return own, inner
        devices = await HostDevices.read(self._kernel)
        for group in map(method.group_of, service.named):
            for member in group.members:
                links = outer if member is group.members[0] else inner
                links |= self._links(member, [await devices.device_of(member)])
        for network in (each for each in service.takes if each.num_addresses > 1):
            outer |= self._links(
                network, [method.interface] if method.interface else devices.carrying(network)
            )
        # A device that was never here makes one group incomplete. It must not drain the whole gateway.
        known = {name for name in outer | inner if name in self._checks or has_device(name)}
        return outer & known or outer or own, inner & known

    def _links(self, key: object, found: Iterable[str]) -> set[str]:
        """Network managers remove the addresses and routes of a link that is down. It is still needed."""
        self._last[key] = set(found) - {"", "lo"} or self._last.get(key, set())
        return self._last[key]
