"""Asks charon for its plugins, updown scripts and SAs, over a VICI connection that no takeover waits for."""

from collections.abc import Collection
from contextlib import closing

import trio

from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import ESTABLISHED, AddressRange, ike_sas_in
from gossipsa.backends.strongswan.vici.vici import ViciCommands, message_of
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.daemon.features.arrivals.updown_calls import Script, scripts_of
from gossipsa.ipsec.security_association import IkeSpis


class CharonQueries:
    """Every method raises IkeDaemonError if charon does not answer."""

    def __init__(self, settings: CharonSettings) -> None:
        self._settings = settings

    async def has_plugin(self, name: str) -> bool:
        with self._connect() as commands:
            plugins = (await commands.request("stats")).get("plugins")
        return isinstance(plugins, list) and name in plugins

    async def scripts(self) -> dict[tuple[str, str], Script]:
        """Return the configured scripts as `scripts_of` does; none if charon lacks the `updown` plugin."""
        if not await self.has_plugin("updown"):
            return {}
        with self._connect() as commands:
            daemon = text(await commands.request("version"), "daemon") or "charon"
        return await trio.to_thread.run_sync(lambda: scripts_of(read_charon_configuration(daemon=daemon)))

    async def established(self, wanted: Collection[IkeSpis]) -> dict[IkeSpis, ViciMessage]:
        """Return charon's listing of those of the wanted IKE_SAs that it serves."""
        found: dict[IkeSpis, ViciMessage] = {}

        def add(body: bytes) -> None:
            message = message_of(body)
            for sa in ike_sas_in(message):
                if sa.spis in wanted and sa.state == ESTABLISHED:
                    found[sa.spis] = subsections(message)[sa.connection]

        with self._connect() as commands:
            await commands.stream("list-sas", "list-sa", {"noblock": "yes"}, add)
        return found

    async def remote_ranges(self) -> list[AddressRange]:
        """Return the remote traffic selectors for which `farp` should answer: IPv4, but not 0.0.0.0/0."""
        found: set[AddressRange | None] = set()

        def add(body: bytes) -> None:
            for sa in ike_sas_in(message_of(body)):
                for child in sa.children:
                    _, remote = child.ranges()
                    found.update(remote)

        with self._connect() as commands:
            await commands.stream("list-sas", "list-sa", {"noblock": "yes"}, add)
        return [each for each in found if each and each.first.version == 4 and not each.first.is_unspecified]

    def _connect(self) -> closing[ViciCommands]:
        return closing(ViciCommands(self._settings.vici_path, timeout_ns=self._settings.command_timeout_ns))
