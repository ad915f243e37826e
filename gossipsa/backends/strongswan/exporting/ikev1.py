"""Lists charon's IKEv1 peers. They are never replicated, so the client table does not have them."""

import logging
import math

import trio

from gossipsa.backends.strongswan.exporting.client_table import client_id_of
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import ESTABLISHED, ListedIkeSa, ike_sas_in
from gossipsa.backends.strongswan.vici.vici import ViciCommands, message_of
from gossipsa.backends.strongswan.vici.vici_codec import subsections, text
from gossipsa.core.model.ikev1 import Ikev1Peer
from gossipsa.errors import IkeDaemonError

logger = logging.getLogger(__name__)

_INTERVAL_S = 5.0
"""charon sends no `ike-updown` event when it replaces an IKEv1 SA, so the list is also polled."""
_SETTLE_S = 0.1
_LISTING_SHARE = 0.02
"""The largest share of time to spend on listings."""


class Ikev1Peers:
    """Follows the connections on which an IKEv1 SA was seen. Without any, it never queries charon."""

    def __init__(self, settings: CharonSettings) -> None:
        self._settings = settings
        self._seen: set[str] = set()
        self._changed = trio.Event()
        self.peers: tuple[Ikev1Peer, ...] = ()

    def notice(self, sa: ListedIkeSa) -> None:
        """Take an IKE_SA of any version from an event or a listing."""
        if sa.ike_version == "1":
            self._seen.add(sa.connection)
            self._changed.set()

    async def run(self) -> None:
        """Keep `peers` current until cancelled."""
        while True:
            with trio.move_on_after(_INTERVAL_S if self.peers or self._seen else math.inf):
                await self._changed.wait()
            await trio.sleep(_SETTLE_S)
            connections = self._seen | {peer.connection for peer in self.peers}
            self._seen, self._changed = set(), trio.Event()
            began_s = trio.current_time()
            try:
                self.peers = await self._list(connections)
            except IkeDaemonError as error:
                logger.debug("cannot list charon's IKEv1 peers: %s", error)
                self._seen |= connections
            else:
                await trio.sleep((trio.current_time() - began_s) / _LISTING_SHARE)

    async def _list(self, connections: set[str]) -> tuple[Ikev1Peer, ...]:
        peers: list[Ikev1Peer] = []

        def add(body: bytes) -> None:
            message = message_of(body)
            for sa in ike_sas_in(message):
                if sa.ike_version != "1" or sa.state != ESTABLISHED or sa.local is None or sa.remote is None:
                    continue
                section = subsections(message)[sa.connection]
                virtual = section.get("remote-vips")
                peers.append(
                    Ikev1Peer(
                        client=client_id_of(sa.spis),
                        spis=sa.spis,
                        connection=sa.connection,
                        identity=text(section, "remote-xauth-id") or text(section, "remote-id"),
                        local=sa.local.address,
                        remote=sa.remote,
                        virtual_addresses=tuple(virtual) if isinstance(virtual, list) else (),
                        inbound_spis=tuple(child.inbound_spi for child in sa.children),
                    )
                )

        # A connection of its own, so that a long listing does not delay a takeover's commands.
        commands = ViciCommands(self._settings.vici_path, timeout_ns=self._settings.command_timeout_ns)
        try:
            for connection in sorted(connections):
                await commands.stream("list-sas", "list-sa", {"ike": connection}, add)
        finally:
            commands.close()
        return tuple(peers)
