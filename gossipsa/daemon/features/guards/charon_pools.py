"""Reads the networks from which charon leases virtual IPs."""

from __future__ import annotations

from dataclasses import replace

import trio

from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.files.pool_listing import Pool, list_pools
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.vici import ViciCommands
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import IpNetwork


async def read_pools(settings: CharonSettings | None) -> list[IpNetwork] | None:
    """Return the pools of all sources, or None if charon does not answer."""
    if settings is None:
        return []
    commands = ViciCommands(settings.vici_path, timeout_ns=settings.command_timeout_ns)
    try:
        daemon = text(await commands.request("version"), "daemon") or "charon"
        loaded = subsections(await commands.request("get-pools"))
    except IkeDaemonError:
        return None
    finally:
        commands.close()
    files = await trio.to_thread.run_sync(lambda: read_charon_configuration(daemon=daemon))
    pools = (*list_pools(files, loaded={}), *map(_loaded_pool, loaded.values()))
    return [*settings.address_pools, *(network for pool in pools for network in pool.networks)]


def _loaded_pool(fields: ViciMessage) -> Pool:
    size = text(fields, "size")
    pool = Pool(base=text(fields, "base"), size=int(size) if size.isdecimal() else 0)
    if pool.bounds is None or (pool.size + 2).bit_count() != 1:
        return pool
    # VICI leaves out a network's first and last address. With them, one prefix describes the pool.
    length = pool.bounds[0].max_prefixlen - (pool.size + 1).bit_length()
    return replace(pool, addresses=f"{pool.base}/{length}")
