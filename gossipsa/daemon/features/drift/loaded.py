"""Lists what charon has loaded, with the names of swanctl.conf, and alike for all strongSwan versions.

Source: strongSwan, src/libcharon/plugins/vici (vici_query.c, vici_cred.c, vici_attribute.c).
"""

from contextlib import suppress
from typing import NamedTuple

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration
from gossipsa.backends.strongswan.files.pool_listing import Pool, list_pools
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.vici import ViciCommands, message_of
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.daemon.features.drift.certificates import describe_authority
from gossipsa.daemon.features.drift.inventory import (
    AUTHORITY,
    CONNECTION,
    POOL,
    SECRET,
    Items,
    Settings,
    encodable,
    values,
)
from gossipsa.daemon.features.drift.narrowing import with_numbers

OWN_PREFIX = "gossipsa-"
"""Marks the connections and secrets that gossipsa loads itself."""
_OF_CONNECTION = ("version", "local_addrs", "remote_addrs", "unique", "ppk_id", "ppk_required")
_OF_REMOTE = ("eap_id", "xauth_id", "ca_id", "revocation", "groups", "cert_policy", "cacerts")


class Listing(NamedTuple):
    """charon's answers, without what changes as clients come and go."""

    daemon: str
    connections: list[bytes]
    authorities: list[bytes]
    secrets: tuple[str, ...]
    pools: dict[str, Pool]


async def read_listing(settings: CharonSettings) -> Listing:
    """Raises IkeDaemonError."""
    commands = ViciCommands(settings.vici_path, timeout_ns=settings.command_timeout_ns)
    connections: list[bytes] = []
    authorities: list[bytes] = []
    try:
        daemon = text(await commands.request("version"), "daemon") or "charon"
        await commands.stream("list-conns", "list-conn", {}, connections.append)
        await commands.stream("list-certs", "list-cert", {"type": "X509", "flag": "CA"}, authorities.append)
        secrets = _value(await commands.request("get-shared"), "keys")
        pools = {
            name: Pool(base=text(each, "base"), size=int(text(each, "size") or 0))
            for name, each in subsections(await commands.request("get-pools")).items()
        }
    finally:
        commands.close()
    return Listing(daemon, connections, sorted(authorities), secrets, pools)


def loaded_items(listing: Listing, files: CharonConfiguration) -> Items:
    authorities: dict[str, Settings] = {}
    for body in listing.authorities:
        # The same failure is reported for the authority's file.
        with suppress(ValueError):
            authorities |= describe_authority(text(message_of(body), "data").encode(errors="surrogateescape"))
    return {
        CONNECTION: {
            encodable(name): _connection(section)
            for body in listing.connections
            for name, section in subsections(message_of(body)).items()
            if not name.startswith(OWN_PREFIX)
        },
        POOL: {
            encodable(pool.name): {"addrs": (str(pool),)}
            for pool in list_pools(files, loaded=listing.pools)
            if pool.name in listing.pools
        },
        SECRET: {name: {} for name in listing.secrets if not name.startswith(OWN_PREFIX)},
        AUTHORITY: authorities,
    }


def _connection(section: ViciMessage) -> Settings:
    rounds = subsections(section)
    children = subsections(rounds.pop("children", {}))
    rounds = {name: each for name, each in rounds.items() if name.startswith(("local-", "remote-"))}
    settings = {key: _value(section, key) for key in _OF_CONNECTION}
    settings |= {"children": values(children), "authentication": values(rounds)}
    for name, each in rounds.items():
        end = name.removesuffix("-1")
        settings[f"{end}.auth"] = _value(each, "eap-type") or _value(each, "class")
        for key in ("id", "certs", *(_OF_REMOTE if name.startswith("remote") else ())):
            settings[f"{end}.{key}"] = _value(each, key)
        settings[f"{end}.id"] = settings[f"{end}.id"] or ("%any",)
    for name, each in children.items():
        settings[f"{encodable(name)}.mode"] = _value(each, "mode")
        for end in ("local", "remote"):
            settings[f"{encodable(name)}.{end}_ts"] = values(map(with_numbers, _value(each, f"{end}-ts")))
    return settings


def _value(section: ViciMessage, key: str) -> tuple[str, ...]:
    found = section.get(key, "")
    return values([found] if isinstance(found, str) else found)
