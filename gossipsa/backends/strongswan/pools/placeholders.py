"""Leases and releases addresses in charon's ordinary pools, as a client would.

charon has no command for that, and an import leases nothing. So gossipsa connects to its own charon and asks
for virtual IPs. It then removes them from the IKE_SA, and ends that in the usual way, which also closes its
RADIUS session. The IKE_SA has no CHILD_SA, so no updown script runs.

The connection is loaded only while it is used. It requires a random PPK, because charon would accept any of
the operator's preshared keys that has no identity.
"""

import os
from collections import deque
from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from ipaddress import IPv4Address

import trio

from gossipsa.backends.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.backends.strongswan.exporting.follower import CharonFollower, CharonSession
from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, IkeId, encode_in_each
from gossipsa.backends.strongswan.ha.lease_messages import (
    CONNECTION,
    DELETE_MARKER,
    SPI_PREFIX,
    receipt_messages,
    unmarking_messages,
    with_addresses,
)
from gossipsa.backends.strongswan.vici.sa_listing import ike_sas_in
from gossipsa.backends.strongswan.vici.vici import message_of
from gossipsa.backends.strongswan.vici.vici_codec import ViciArguments, subsections
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import Endpoint, IpAddress, Secret
from gossipsa.ikev2.address_request import MODP_2048, PROPOSALS, X25519, AddressRequest
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import NON_ESP_MARKER
from gossipsa.ikev2.message import peek_header
from gossipsa.ipsec.security_association import Identity

PLACEHOLDER = Identity(2, b"reserved.gossipsa")
BATCH = 128
"""The addresses of one handshake. With IPv6, twice as many would not fit into a RADIUS request."""
_RESPONDER = "leases.gossipsa"
_KEY_TYPES = ("IKE", "PPK")
_WAITS_S = (0.25, 0.75, 1.0)
"""For a response, after each transmission. Imports wait meanwhile."""
_RECEIPT_PAUSES_S = (0, 0.005, 0.02, 0.1, 0.25, 0.5, 1.0)


def placeholder_obstacle(plugins: Collection[str], settings: Mapping[str, str]) -> str:
    """Say why a charon must not be asked for placeholder leases; empty if it may."""
    if "ext-auth" in plugins and settings.get("charon.plugins.ext-auth.script"):
        return "charon would run its ext-auth script for gossipsa's own connection"
    if "whitelist" in plugins and is_enabled(settings.get("charon.plugins.whitelist.enable"), default=False):
        return "charon's whitelist would refuse gossipsa's own connection"
    return ""


class Placeholders:
    """Changes raise IkeDaemonError, and their outcome is then unknown.

    Args:
        endpoints: charon's NAT-T port at addresses of this host. It ignores loopback with `interfaces_use`.
    """

    def __init__(self, follower: CharonFollower, endpoints: Iterable[Endpoint]) -> None:
        self._follower, self._endpoints = follower, deque(endpoints)
        self._session: CharonSession | None = None

    def use(self, session: CharonSession) -> None:
        """Name the charon for which the next changes are meant."""
        self._session = session

    @property
    def session(self) -> CharonSession:
        if self._session is not self._follower.session:
            raise CharonUnavailableError("charon has restarted")
        return self._follower.session

    async def take(self, pool: str, lessee: Identity, *, version: int, count: int) -> list[IpAddress]:
        """Lease up to `BATCH` addresses. charon chooses which."""
        algorithms = subsections(await self.session.commands.request("get-algorithms")).values()
        group = X25519 if any("CURVE_25519" in each for each in algorithms) else MODP_2048
        key, endpoint = Secret(os.urandom(32).hex().encode()), self._endpoints[0]
        request = AddressRequest(
            SPI_PREFIX + os.urandom(1), name=_RESPONDER, key=key, group=group, random=os.urandom
        )
        family = trio.socket.AF_INET if endpoint.address.version == 4 else trio.socket.AF_INET6
        async with self._connection(pool, group), self._keys(key, lessee):
            try:
                with trio.socket.socket(family, trio.socket.SOCK_DGRAM) as link:
                    # This fails for an address of another host.
                    await link.bind((str(endpoint.address), 0))
                    await link.connect((str(endpoint.address), endpoint.port))
                    await _initiate(link, request)
                    asking = request.auth_request(lessee, version=version, count=min(count, BATCH))
                    addresses = request.take_auth_response(await _exchange(link, asking))
            except (OSError, IkeMessageError) as error:
                if not any(request.spis.responder):
                    self._endpoints.rotate(-1)
                raise CharonRefusedError(f"no IKE_SA with charon at {endpoint}: {error}") from None
            await self._send([with_addresses(IkeId(version=2, spis=request.spis, we_initiated=False), ())])
            await self.disconnect()
        return addresses

    async def give(self, pool: str, leases: Mapping[Identity, Sequence[IpAddress]]) -> None:
        """Release addresses. charon ignores those that it has not leased to the identity."""
        async with self._connection(pool, X25519):
            await self._send(
                each
                for lessee, addresses in leases.items()
                for each in unmarking_messages(CONNECTION, addresses, lessee)
            )

    async def disconnect(self) -> None:
        """End gossipsa's IKE_SAs. One of an interrupted `take` releases its addresses."""
        with suppress(CharonRefusedError):
            await self.session.commands.request(
                "terminate", {"ike": CONNECTION, "force": "yes", "timeout": "-1"}
            )

    async def _send(self, messages: Iterable[HaMessage]) -> None:
        """Return once charon has processed the messages.

        An empty receive queue does not show that: on a busy host, the next VICI command can overtake them.
        """
        sender, formats = self._follower.sender, self.session.wire_formats
        receipt = IPv4Address(b"\xff" + os.urandom(3))
        try:
            await sender.send_until_read(encode_in_each([*messages, *receipt_messages(receipt)], formats))
            for pause_s in _RECEIPT_PAUSES_S:
                await trio.sleep(pause_s)
                if receipt in await self._listed_addresses():
                    return
            raise CharonRefusedError("charon has not confirmed a change of its leases")
        finally:
            sender.send_now(encode_in_each([DELETE_MARKER], formats))

    async def _listed_addresses(self) -> set[IpAddress]:
        bodies: list[bytes] = []
        await self.session.commands.stream(
            "list-sas", "list-sa", {"ike": CONNECTION, "noblock": "yes"}, bodies.append
        )
        return {
            each for body in bodies for sa in ike_sas_in(message_of(body)) for each in sa.virtual_addresses
        }

    @asynccontextmanager
    async def _connection(self, pool: str, group: int) -> AsyncIterator[None]:
        here = [str(self._endpoints[0].address)]
        settings: ViciArguments = {
            "version": "2",
            "local_addrs": here,
            "remote_addrs": here,
            "proposals": [PROPOSALS[group]],
            "pools": [pool],
            "unique": "never",
            "rekey_time": "0",
            "send_certreq": "no",
            "ppk_id": _RESPONDER,
            "ppk_required": "yes",
            "local": {"auth": "psk", "id": _RESPONDER},
            "remote": {"auth": "psk"},
        }
        # An activation must not meet the half-open or the passive IKE_SA.
        async with self._follower.changing:
            await self.session.commands.request("load-conn", {CONNECTION: settings})
            try:
                yield
            finally:
                # This fails if a reload has removed the connection, so that charon may have ignored messages.
                await self.session.commands.request("unload-conn", {"name": CONNECTION})

    @asynccontextmanager
    async def _keys(self, key: Secret, lessee: Identity) -> AsyncIterator[None]:
        commands = self.session.commands
        # charon signs with the key that matches both identities best.
        owners = [_RESPONDER, f"{{{lessee.type}}}:#{lessee.data.hex()}"]
        try:
            for kind in _KEY_TYPES:
                shared: ViciArguments = {"type": kind, "data": key.decode(), "owners": owners}
                await commands.request("load-shared", {"id": f"{CONNECTION}-{kind}", **shared})
            yield
        finally:
            for kind in _KEY_TYPES:
                with suppress(IkeDaemonError):
                    await commands.request("unload-shared", {"id": f"{CONNECTION}-{kind}"})


async def _initiate(link: trio.socket.SocketType, request: AddressRequest) -> None:
    for _ in _WAITS_S:
        if request.take_init_response(await _exchange(link, request.init_request())):
            return
    raise IkeMessageError("it accepts no cookie")


async def _exchange(link: trio.socket.SocketType, request: bytes) -> bytes:
    for wait_s in _WAITS_S:
        await link.send(NON_ESP_MARKER + request)
        with trio.move_on_after(wait_s):
            while True:
                response = (await link.recv(65_535)).removeprefix(NON_ESP_MARKER)
                if peek_header(response).exchange == peek_header(request).exchange:
                    return response
    raise TimeoutError("it does not answer")
