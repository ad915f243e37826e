"""Follows charon's unique IDs of IKE_SAs, which its RADIUS packets carry as NAS-Port, and ends IKE_SAs."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple

import trio

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import ike_sas_in
from gossipsa.backends.strongswan.vici.vici import ViciCommands, ViciConnection, message_of
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.daemon.features.radius.observer import put_bounded
from gossipsa.errors import IkeDaemonError
from gossipsa.ipsec.security_association import IkeSpis

IKE_SAS_MAX = 262_144
"""Bounds the table, because charon raises no event for an IKE_SA that has moved away."""
_RECONNECT_S = 0.1


class CharonSa(NamedTuple):
    unique_id: int
    spis: IkeSpis
    user: bytes
    """The client's EAP identity, or else its IKE identity."""
    reauth_at_s: float | None
    """When the client must reauthenticate, on trio's clock."""


class CharonSas:
    """The IKE_SAs of the running charon.

    Args:
        connected: called with the daemon's name, `charon` or `charon-systemd`, after each connection.
    """

    def __init__(self, settings: CharonSettings, *, connected: Callable[[str], None]) -> None:
        self._settings = settings
        self._connected = connected
        self._commands = ViciCommands(settings.vici_path, timeout_ns=settings.command_timeout_ns)
        self.by_id: dict[int, CharonSa] = {}
        self.by_spis: dict[IkeSpis, CharonSa] = {}

    async def run(self) -> None:
        """Follow charon, across its restarts, until cancelled."""
        while True:
            with suppress(IkeDaemonError):
                await self._follow()
            await trio.sleep(_RECONNECT_S)

    async def terminate(self, is_forced: Mapping[IkeSpis, bool]) -> None:
        """Have charon delete IKE_SAs, without waiting for the clients. Raises CharonUnavailableError.

        Args:
            is_forced: for each IKE_SA, whether to delete it even if the client does not respond.
        """
        if not is_forced.keys() <= self.by_spis.keys():
            # charon raises no event for an imported IKE_SA.
            await self._list()
        for spis, force in is_forced.items():
            # The ID is looked up again for a forced attempt, in case the client was imported again.
            if (sa := self.by_spis.pop(spis, None)) is not None:
                arguments = {"ike-id": str(sa.unique_id), "timeout": "-1", "force": "yes" if force else "no"}
                with suppress(CharonRefusedError):
                    await self._commands.request("terminate", arguments)

    async def _follow(self) -> None:
        path, timeout_ns = self._settings.vici_path, self._settings.command_timeout_ns
        events = await ViciConnection.connect(path, timeout_ns=timeout_ns)
        try:
            await events.register(("ike-updown", "ike-rekey"))
            await self._list()
            self._connected(text(await self._commands.request("version"), "daemon"))
            while True:
                self._take_event(*await events.next_event())
        finally:
            events.close()
            self._commands.close()
            self.by_id.clear()
            self.by_spis.clear()

    async def _list(self) -> None:
        await self._commands.stream("list-sas", "list-sa", {}, lambda body: self._add(message_of(body)))

    def _take_event(self, name: str, message: ViciMessage) -> None:
        if name == "ike-rekey":
            for section in subsections(message).values():
                self._remove({"": section.get("old", {})})
                self._add({"": section.get("new", {})})
        elif text(message, "up") == "yes":
            self._add(message)
        else:
            self._remove(message)

    def _add(self, message: ViciMessage) -> None:
        for listed in ike_sas_in(message):
            section = subsections(message)[listed.connection]
            user = text(section, "remote-eap-id") or text(section, "remote-id")
            reauth = text(section, "reauth-time")
            sa = CharonSa(
                int(listed.unique_id),
                listed.spis,
                user.encode(errors="surrogateescape"),
                trio.current_time() + int(reauth) if reauth else None,
            )
            put_bounded(self.by_id, sa.unique_id, sa, IKE_SAS_MAX)
            put_bounded(self.by_spis, sa.spis, sa, IKE_SAS_MAX)

    def _remove(self, message: ViciMessage) -> None:
        for listed in ike_sas_in(message):
            self.by_id.pop(int(listed.unique_id), None)
            self.by_spis.pop(listed.spis, None)
