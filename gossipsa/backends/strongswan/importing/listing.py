"""Queries charon's SAs, connections and statistics over VICI."""

import math
from contextlib import closing

import trio

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.ha.lease_messages import CONNECTION
from gossipsa.backends.strongswan.importing.stand_ins import PREFIX
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import (
    Connections,
    ListedConnection,
    ListedIkeSa,
    connections_in,
    ike_sas_in,
)
from gossipsa.backends.strongswan.vici.vici import ViciCommands, message_of
from gossipsa.backends.strongswan.vici.vici_codec import subsections, text
from gossipsa.ipsec.security_association import IkeSpis

# A unique ID that matches no SA: charon counts up from 1 and never reaches it.
_NO_UNIQUE_ID = str(2**32 - 1)
_CONNECTING = "CONNECTING"
_LONG_FOR_S = 5.0
"""How long a large count is trusted. Each group of an import would otherwise wait for it without traffic."""


class CharonListing:
    """Queries the state of one charon process.

    Every method raises CharonUnavailableError if that process has exited.
    """

    def __init__(self, commands: ViciCommands, *, listing_sas_max: int) -> None:
        self._commands = commands
        self._listing_sas_max = listing_sas_max
        self._long_until_s = -math.inf
        self._connections: dict[bytes, dict[str, ListedConnection]] = {}
        """Cache of decoded connections, by raw message. They rarely change and are slow to decode.
        """

    async def ike_sas(
        self, *, connection: str | None = None, unique_id: str | None = None
    ) -> dict[IkeSpis, ListedIkeSa]:
        """List all IKE_SAs, those of one connection, or one. Waits for IKE_SAs that charon is working on.

        This is expensive with many clients, because charon queries the kernel for each CHILD_SA.
        """
        found: dict[IkeSpis, ListedIkeSa] = {}

        def add(body: bytes) -> None:
            found.update((sa.spis, sa) for sa in ike_sas_in(message_of(body)) if sa.connection != CONNECTION)

        arguments = {} if connection is None else {"ike": connection}
        if unique_id is not None:
            arguments["ike-id"] = unique_id
        await self._commands.stream("list-sas", "list-sa", arguments, add)
        return found

    async def half_open(self, *, connection: str | None = None) -> list[ListedIkeSa]:
        """List the IKE_SAs that are being set up. Omitting CHILD_SAs spares charon its kernel queries."""
        found: list[ListedIkeSa] = []

        def add(body: bytes) -> None:
            # Decoding is the slowest part of a long listing.
            if _CONNECTING.encode() in body:
                found.extend(sa for sa in ike_sas_in(message_of(body)) if sa.state == _CONNECTING)

        arguments = {"child-id": _NO_UNIQUE_ID} | ({} if connection is None else {"ike": connection})
        await self._commands.stream("list-sas", "list-sa", arguments, add)
        return found

    async def settle(self) -> None:
        """Wait until charon has finished its current work on each IKE_SA, without listing any."""
        await self._commands.stream("list-sas", "list-sa", {"ike-id": _NO_UNIQUE_ID}, lambda _: None)

    async def ike_sa_count(self) -> int:
        """Count all IKE_SAs, including half-open ones."""
        stats = subsections(await self._commands.request("stats"))
        count = text(stats.get("ikesas", {}), "total")
        return int(count) if count.isdecimal() else 0

    async def half_open_count(self) -> int:
        """Count IKE_SAs that are being set up."""
        stats = subsections(await self._commands.request("stats"))
        count = text(stats.get("ikesas", {}), "half-open")
        return int(count) if count.isdecimal() else 0

    async def established_count(self) -> int:
        """Count the IKE_SAs that are not half-open."""
        counts = subsections(await self._commands.request("stats")).get("ikesas", {})
        total, half_open = text(counts, "total"), text(counts, "half-open")
        return int(total) - int(half_open) if total.isdecimal() and half_open.isdecimal() else 0

    async def started_at(self) -> str:
        """Return charon's start time as it reports it, with a resolution of one second."""
        stats = subsections(await self._commands.request("stats"))
        return text(stats.get("uptime", {}), "since")

    async def plugins(self) -> tuple[str, ...]:
        """Return the names of the plugins that charon has loaded."""
        plugins = (await self._commands.request("stats")).get("plugins")
        return tuple(plugins) if isinstance(plugins, list | tuple) else ()

    async def is_short(self) -> bool:
        """True if charon has so few IKE_SAs that listing all of them is cheap."""
        if trio.current_time() < self._long_until_s:
            return False
        if await self.ike_sa_count() <= self._listing_sas_max:
            return True
        self._long_until_s = trio.current_time() + _LONG_FOR_S
        return False

    async def algorithms(self) -> frozenset[str]:
        """Return the names of charon's encryption, integrity and PRF algorithms; empty if not reported."""
        try:
            kinds = subsections(await self._commands.request("get-algorithms"))
        except CharonRefusedError:
            return frozenset()
        return frozenset(
            name for kind in ("encryption", "aead", "integrity", "prf") for name in kinds.get(kind, {})
        )

    async def connections(self) -> Connections:
        """List the connections that charon has loaded, without gossipsa's own."""
        before, now = self._connections, dict[bytes, dict[str, ListedConnection]]()

        def add(body: bytes) -> None:
            known = before.get(body)
            now[body] = dict(connections_in(message_of(body))) if known is None else known

        await self._commands.stream("list-conns", "list-conn", {}, add)
        self._connections = now
        return {
            name: connection
            for listed in now.values()
            for name, connection in listed.items()
            if not name.startswith((PREFIX, CONNECTION))
        }


async def list_aside(
    settings: CharonSettings, *, connection: str | None = None
) -> dict[IkeSpis, ListedIkeSa]:
    """Like `CharonListing.ike_sas`, on a VICI connection of its own, so that no import queues behind it."""
    with closing(ViciCommands(settings.vici_path, timeout_ns=settings.command_timeout_ns)) as commands:
        return await CharonListing(commands, listing_sas_max=0).ike_sas(connection=connection)
