"""Writes the state files in a worker thread, so that a slow or full disk does not block the daemon."""

from collections.abc import Callable
from functools import partial
from pathlib import Path

import trio

from gossipsa.core.model.effects import (
    RememberCalledOwners,
    RememberIdentities,
    RememberMembers,
    RememberPins,
    RememberTrust,
    Report,
)
from gossipsa.core.model.inputs import DrainRequested
from gossipsa.daemon.state.state_files import (
    STOPPED_FILE,
    RememberGateways,
    RememberSites,
    RememberStopped,
    write_drained,
    write_gateways,
    write_identities,
    write_members,
    write_pins,
    write_redirected_owners,
    write_sites,
    write_trust_list,
)
from gossipsa.errors import ConfigurationError

type Remembered = (
    RememberTrust
    | RememberMembers
    | RememberCalledOwners
    | RememberPins
    | RememberGateways
    | RememberStopped
    | RememberSites
    | RememberIdentities
    | DrainRequested
)

_RETRY_S = 30.0
_PATIENCE_S = 5.0
"""How long `keep_now` waits. A healthy disk writes a few bytes much faster."""


class StateKeeper:
    """Writes the newest value of each kind of state, and retries until the write succeeds.

    Args:
        directory: the state directory, created if it is missing.

    Raises:
        ConfigurationError: the directory cannot be created.
    """

    def __init__(
        self, directory: Path, *, report: Callable[[Report], None], retry_s: float = _RETRY_S
    ) -> None:
        self._directory = directory
        self._report = report
        self._retry_s = retry_s
        self._waiting: dict[type, Remembered] = {}
        self._refused: dict[type, tuple[Remembered, str]] = {}
        """For each kind, the last value that could not be written, and the reason."""
        self._changed = trio.Event()
        self._tried = trio.Event()
        try:
            directory.mkdir(mode=0o755, parents=True, exist_ok=True)
        except OSError as error:
            raise ConfigurationError(
                f"gateway.state_directory: cannot create {directory}: {error.strerror}"
            ) from None

    def keep(self, effect: Remembered) -> None:
        """Queue a value, replacing any pending one of the same kind. Never blocks."""
        self._waiting[type(effect)] = effect
        self._changed.set()

    async def keep_now(self, request: DrainRequested) -> str:
        """Queue a value and wait for the write. Returns why it failed, or an empty string on success."""
        self.keep(request)
        with trio.move_on_after(_PATIENCE_S):
            while self._waiting.get(type(request)) is request:
                refused, reason = self._refused.get(type(request), (None, ""))
                if refused is request:
                    return reason
                await self._tried.wait()
            return ""
        return f"{self._directory}: the write timed out"

    async def run(self) -> None:
        """Write until cancelled."""
        while True:
            await self._changed.wait()
            self._changed = trio.Event()
            for effect in tuple(self._waiting.values()):
                try:
                    await trio.to_thread.run_sync(partial(self._write, effect))
                except OSError as error:
                    detail = f"{self._directory}: {error.strerror}"
                    self._refused[type(effect)] = (effect, detail)
                    self._report(Report(event="state-write-failed", detail=detail))
                else:
                    if self._waiting.get(type(effect)) is effect:
                        del self._waiting[type(effect)]
            self._tried.set()
            self._tried = trio.Event()
            if self._waiting:
                with trio.move_on_after(self._retry_s):
                    await self._changed.wait()
                self._changed.set()

    def _write(self, effect: Remembered) -> None:
        match effect:
            case RememberTrust(trust_list=trust_list):
                write_trust_list(self._directory, trust_list)
            case RememberMembers(endpoints=endpoints):
                write_members(self._directory, endpoints)
            case RememberCalledOwners(owners=owners):
                write_redirected_owners(self._directory, owners)
            case RememberGateways(gateways=gateways):
                write_gateways(self._directory, gateways)
            case RememberStopped(gateways=gateways):
                write_gateways(self._directory, gateways, STOPPED_FILE)
            case RememberPins(addresses=addresses):
                write_pins(self._directory, addresses)
            case RememberSites(networks=networks):
                write_sites(self._directory, networks)
            case RememberIdentities(identities=identities):
                write_identities(self._directory, identities)
            case DrainRequested(draining=draining):
                write_drained(self._directory, draining=draining)
