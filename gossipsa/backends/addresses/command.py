"""Moves service addresses with an operator's program, for example one that calls a cloud API.

The program is run without a shell, as `COMMAND... take ADDRESS EPOCH` or `COMMAND... leave ADDRESS`. Exit
status 0 means success. Otherwise its standard error is reported as the reason. gossipsa itself adds the
address to an interface and removes it.
"""

from __future__ import annotations

from collections.abc import Iterable

import trio

from gossipsa.backends.addresses.host import HostAddresses, PlacedAddress, interface_index
from gossipsa.backends.programs import run_program
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import Epoch, IpAddress

LOOPBACK = "lo"
_FIRST_PAUSE_S = 0.5
_LONGEST_PAUSE_S = 10.0


class CommandFailedError(GossipsaError):
    """The operator's program failed. The text includes the end of its standard error."""


class CommandBackend:
    """The `AddressBackend` for `by = "command"`.

    Args:
        command: the program and its first arguments.
        timeout_s: the time after which a run is killed.
        attempts: the maximum number of runs for one operation.
    """

    announced_after_s: tuple[float, ...] = ()

    def __init__(
        self,
        host: HostAddresses,
        *,
        interface: str,
        command: tuple[str, ...],
        timeout_s: float,
        attempts: int,
    ) -> None:
        self._host = host
        self._interface = interface or LOOPBACK
        self._command = command
        self._timeout_s = timeout_s
        self._attempts = attempts

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        async with self._host.adding(address, interface_index(self._interface), epoch):
            await self._run("take", str(address), str(epoch.counter))

    async def leave(self, address: IpAddress) -> None:
        await self._run("leave", str(address))
        await self._host.remove(address)

    async def announce(self, address: IpAddress) -> None:
        """Do nothing: announcing the address is the program's job."""

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        return await self._host.among(candidates)

    async def _run(self, *arguments: str) -> None:
        """Run the program, retrying with backoff. Raises CommandFailedError after the last attempt."""
        pause_s = _FIRST_PAUSE_S
        for attempt in range(1, self._attempts + 1):
            reason = await run_program((*self._command, *arguments), timeout_s=self._timeout_s)
            if reason is None:
                return
            if attempt == self._attempts:
                raise CommandFailedError(f"{self._command[0]} {' '.join(arguments)}: {reason}")
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)
