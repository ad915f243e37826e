"""Moves service addresses with an operator's program, for example one that calls a cloud API.

The program is run without a shell, as `COMMAND... take ADDRESS EPOCH` or `COMMAND... leave ADDRESS`. Exit
status 0 means success. Otherwise its standard error is reported as the reason. gossipsa itself adds the
address to an interface and removes it.

A `take` that exits with status 199 has moved the address but not, for example, one of its routes. The address
then stays, and `COMMAND... finish ADDRESS EPOCH` is run until it succeeds. Repeating `take` instead could
take the address back from a later holder that this gateway has not heard of.
"""

from collections.abc import Iterable
from functools import partial

import trio

from gossipsa.backends.addresses.host import HostAddresses, PlacedAddress, interface_index
from gossipsa.backends.addresses.unfinished import UnfinishedMoves
from gossipsa.backends.programs import is_exit_status, run_program
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import Epoch, IpAddress

LOOPBACK = "lo"
_UNFINISHED = 199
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
        unfinished: runs `finish`. Without it, an unfinished move stays as it is.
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
        unfinished: UnfinishedMoves | None = None,
    ) -> None:
        self._unfinished = unfinished or UnfinishedMoves(lambda _: None)
        self._host = host
        self._interface = interface or LOOPBACK
        self._command = command
        self._timeout_s = timeout_s
        self._attempts = attempts

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        arguments = (str(address), str(epoch.counter))
        async with self._host.adding(address, interface_index(self._interface), epoch):
            problem = await self._run("take", *arguments)
        if problem is None:
            self._unfinished.discard(address)
        else:
            self._unfinished.add(address, problem, partial(self._run_once, "finish", *arguments))

    async def leave(self, address: IpAddress) -> None:
        self._unfinished.discard(address)
        await self._run("leave", str(address))
        await self._host.remove(address)

    async def announce(self, address: IpAddress) -> None:
        """Do nothing: announcing the address is the program's job."""

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        return await self._host.among(candidates)

    async def _run_once(self, *arguments: str) -> str | None:
        return await run_program((*self._command, *arguments), timeout_s=self._timeout_s)

    async def _run(self, *arguments: str) -> str | None:
        """Run the program, retrying with backoff. Returns what a `take` has left unfinished, if anything.

        Raises:
            CommandFailedError: the last attempt has failed.
        """
        pause_s = _FIRST_PAUSE_S
        for attempt in range(1, self._attempts + 1):
            reason = await self._run_once(*arguments)
            if reason is None or (arguments[0] == "take" and is_exit_status(reason, _UNFINISHED)):
                return reason
            if attempt < self._attempts:
                await trio.sleep(pause_s)
                pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)
        raise CommandFailedError(f"{self._command[0]} {' '.join(arguments)}: {reason}")
