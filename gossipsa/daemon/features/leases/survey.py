"""Follows which pools charon has."""

import math

import trio

from gossipsa.backends.strongswan.exporting.follower import CharonSession
from gossipsa.backends.strongswan.files.charon_configuration import (
    CharonConfiguration,
    Source,
    read_charon_configuration,
)
from gossipsa.backends.strongswan.files.pool_listing import Pool, list_pools
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.daemon.features.leases.ledger import WINDOW, Range

_FILES_FRESH_S = 10.0
_READING_SHARE = 0.005
"""The largest share of time to spend on reading charon's files."""


def range_of(pool: Pool) -> Range:
    assert pool.bounds is not None
    return Range(pool.bounds[0], pool.size)


class Survey:
    """The state at the last `update`.

    Attributes:
        pools: those whose addresses are known, except the fixed address of one user.
        written: the pools of swanctl.conf, which may not be loaded yet.
        expects_pools: the files name a pool in which leases would be reserved.
        is_loaded: charon has all pools that its files name.
        is_empty: charon has neither a connection nor a pool.
    """

    def __init__(self) -> None:
        self.files = CharonConfiguration()
        self.pools: list[Pool] = []
        self.written: dict[str, Pool] = {}
        self.expects_pools = self.is_loaded = self.is_empty = False
        self._seen: object = None
        self._due_s = -math.inf

    async def update(self, session: CharonSession) -> None:
        """Raises IkeDaemonError."""
        listed = subsections(await session.commands.request("get-pools"))
        loaded = {
            name: Pool(base=text(each, "base"), size=_number(each, "size")) for name, each in listed.items()
        }
        connections, began_s = session.connections or {}, trio.current_time()
        if (loaded, connections) == self._seen and began_s < self._due_s:
            return
        daemon = text(await session.commands.request("version"), "daemon") or "charon"
        self.files = await trio.to_thread.run_sync(lambda: read_charon_configuration(daemon=daemon))
        children = {name: each.children for name, each in connections.items()}
        running = self.files.reduced_to(children, has_stroke="stroke" in session.plugins)
        pools, written = list_pools(running, loaded=loaded), list_pools(self.files)
        self.pools = [pool for pool in pools if pool.bounds and pool.size > 1]
        self.written = {pool.name: pool for pool in written if pool.source is Source.SWANCTL}
        self.expects_pools = any(pool.size > 1 and pool.source is not Source.HA for pool in written)
        # `pools` also has those that a connection only names, as between `--load-conns` and `--load-pools`.
        present = {each.name for each in pools} - (self.written.keys() - loaded.keys())
        self.is_loaded = bool(connections) and all(each.name in present for each in written)
        self.is_empty = not connections and not loaded
        self._seen = loaded, connections
        self._due_s = began_s + max(_FILES_FRESH_S, (trio.current_time() - began_s) / _READING_SHARE)

    def is_resized(self, pool: Pool) -> bool:
        """True if swanctl.conf gives the pool other addresses than charon has."""
        written = self.written.get(pool.name, pool)
        return (written.base, min(written.size, WINDOW)) != (pool.base, min(pool.size, WINDOW))

    def is_shadowed(self, pool: Pool) -> bool:
        """True for a pool of the ha plugin whose addresses charon leases from an ordinary pool instead."""
        return pool.source is Source.HA and any(
            each.source is not Source.HA and each.connections and range_of(each).overlap(range_of(pool))
            for each in self.pools
        )


async def count_leases(session: CharonSession, pool: str) -> tuple[int, int] | None:
    """A pool's online and offline leases; None for one of ipsec.conf. Raises IkeDaemonError."""
    listed = subsections(await session.commands.request("get-pools", {"name": pool})).get(pool)
    return None if listed is None else (_number(listed, "online"), _number(listed, "offline"))


def _number(fields: ViciMessage, key: str) -> int:
    return int(value) if (value := text(fields, key)).isdecimal() else 0
