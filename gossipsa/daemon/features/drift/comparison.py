"""Compares inventories, and allows for what properly differs between hosts, sites and roles. No IO."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address
from itertools import combinations
from typing import NamedTuple

from gossipsa.daemon.doctor.comparison import pool_bounds
from gossipsa.daemon.features.drift.inventory import (
    AUTHORITY,
    CONNECTION,
    CRL,
    PLUGIN,
    POOL,
    SECRET,
    Inventory,
    Settings,
    values,
)
from gossipsa.findings import Check, NotChecked, named, not_checked
from gossipsa.status import Difference

_CHECKS = {
    CONNECTION: Check.CONNECTIONS,
    POOL: Check.POOLS,
    PLUGIN: Check.POOLS,
    AUTHORITY: Check.CERTIFICATES,
    CRL: Check.CERTIFICATES,
    SECRET: Check.SECRETS,
}
_SHARED_KEY, _PUBLIC_KEY = "pre-shared key", "public key"
_WITH_CERTIFICATE = frozenset({_PUBLIC_KEY, "any", "EAP", "EAP_TLS", "EAP_TTLS", "EAP_PEAP", "EAP_DYNAMIC"})
_BY_HAND = "compare that yourself"


class _Place(NamedTuple):
    """Where gateways differ. Without a setting, some of them lack the whole item."""

    kind: str
    name: str
    setting: str = ""
    in_files: bool = False

    def settings(self, inventory: Inventory) -> Settings | None:
        return _items(inventory, self.kind, in_files=self.in_files).get(self.name)


def differences(gateways: Mapping[str, Inventory], *, is_complete: bool = True) -> list[Difference]:
    """Each difference once, with all the gateways between which it matters.

    Args:
        is_complete: `gateways` has every live gateway.
    """
    having = Counter(name for each in gateways.values() for name in _connections(each))
    lone = {name for name, count in having.items() if count == 1 and is_complete}
    found: dict[_Place, dict[str, Inventory]] = {}
    for pair in combinations(gateways.items(), 2):
        for place in _Pair(pair[0][1], pair[1][1], lone).places():
            found.setdefault(place, {}).update(pair)
    places = sorted(found, key=lambda it: (list(_CHECKS).index(it.kind), it))
    return [_described(place, dict(sorted(found[place].items()))) for place in places]


def gaps(gateways: Mapping[str, Inventory], *, own: str) -> Iterator[NotChecked]:
    """What `differences` could not compare."""
    ours = gateways[own].sources
    for name, each in sorted(gateways.items()):
        for kind, reason in each.gaps[:8]:
            check = _CHECKS.get(kind, Check.CONNECTIONS)
            yield not_checked(check, reason=reason, remedy=_BY_HAND, gateway=name)
        if ours and each.sources not in (ours, ()):
            reason = f"it uses {' and '.join(each.sources)}, but {own} uses {' and '.join(ours)}"
            yield uncompared(name, reason, remedy="compare proposals, pools and secrets yourself")


def uncompared(gateway: str, reason: str, *, remedy: str = "") -> NotChecked:
    return not_checked(*dict.fromkeys(_CHECKS.values()), reason=reason, remedy=remedy, gateway=gateway)


class _Pair:
    """Two gateways, and the rules for what must be equal on them.

    Args:
        lone: the connections that only one gateway of the mesh has, and that therefore lack a standby.
    """

    def __init__(self, one: Inventory, other: Inventory, lone: set[str]) -> None:
        self._both = one, other
        self._addresses = set(one.addresses) & set(other.addresses)
        self._share_site = one.site == other.site
        self._share_pools = bool(self._addresses) and self._share_site and one.zone == other.zone
        self._share_format = one.sources == other.sources != ()
        self._hosts = [set(each.own) for each in self._both]
        self._identities = [_host_values(each) for each in self._both]
        first, second = _connections(one), _connections(other)
        either = first | second
        self._common = {
            name: each
            for name, each in either.items()
            if not _is_shunt(each)
            and not self._is_ignored(_Place(CONNECTION, name))
            and (
                (name in first and name in second)
                or self._served(each)
                or (name in lone and one.addresses == other.addresses and each.get("version") != ("IKEv1",))
            )
        }
        """The connections that both need. The others belong to a role that only one of them has."""
        self._have_roles = any(not _is_shunt(either[name]) for name in either.keys() - self._common.keys())
        self._peers: dict[str, set[str]] = {}
        """The identities that the common connections accept, by method. `*` stands for any pattern."""
        for each in self._common.values():
            for end in ("remote", "remote-2"):
                for method in each.get(f"{end}.auth", ()):
                    ids = ("*" if "*" in it or it == "%any" else it for it in each.get(f"{end}.id", ()))
                    self._peers.setdefault(method, set()).update(ids)
        self._pools = {
            pool
            for each in self._both
            for name, settings in _items(each, CONNECTION, in_files=True).items()
            if name in self._common
            for pool in settings.get("pools", ())
        }

    def places(self) -> Iterator[_Place]:
        loaded = set(self._places(in_files=False))
        yield from loaded
        if self._share_format:
            yield from (it for it in self._places(in_files=True) if it._replace(in_files=False) not in loaded)

    def _places(self, *, in_files: bool) -> Iterator[_Place]:
        for kind in _CHECKS:
            first, second = (_items(each, kind, in_files=in_files) for each in self._both)
            for name in first.keys() | second.keys():
                one, other = first.get(name), second.get(name)
                if one == other or not self._matters(kind, name):
                    continue
                if one is None or other is None:
                    settings = [""] if kind != POOL or self._share_pools else []
                else:
                    # A missing child or authentication round is one difference, not one for each setting.
                    keys = one.keys() & other.keys() if kind == CONNECTION else one.keys() | other.keys()
                    settings = [key for key in keys if self._differs(kind, key, one, other)]
                places = (_Place(kind, name, setting, in_files) for setting in settings)
                yield from (place for place in places if not self._is_ignored(place))

    def _matters(self, kind: str, name: str) -> bool:
        """True if an item concerns the clients of a common connection."""
        if kind == CONNECTION:
            return name in self._common
        first, second = (_items(each, kind, in_files=True).get(name, {}) for each in self._both)
        written = first or second
        if kind in (AUTHORITY, CRL):
            # charon also lists the authorities that clients have sent. They are in no file.
            if not written or not _WITH_CERTIFICATE.isdisjoint(self._peers):
                return bool(written)
            # If no client has a certificate, an intermediate authority is that of the gateway's own.
            return not self._have_roles and written.get("role") != ("intermediate",)
        if kind != PLUGIN and len({each.sources for each in self._both} - {()}) > 1:
            # VICI lists neither the pools of ipsec.conf nor the secrets of ipsec.secrets.
            return False
        if not self._have_roles:
            return True
        if kind != SECRET:
            return name in self._pools if kind == POOL else bool(self._pools)
        if not name.startswith("ike"):
            return bool(self._peers.keys() - {_SHARED_KEY, _PUBLIC_KEY})
        peers = self._peers.get(_SHARED_KEY, set())
        ids = [each.removeprefix("@") for each in written.get("id", ())]
        return bool(peers) and (not ids or not peers.isdisjoint(("*", *ids)))

    def _differs(self, kind: str, key: str, one: Settings, other: Settings) -> bool:
        first, second = set(one.get(key, ())), set(other.get(key, ()))
        only = first - second, second - first
        hosts = self._identities if kind == SECRET else self._hosts
        if len(only[0]) == len(only[1]) and only[0] <= hosts[0] and only[1] <= hosts[1]:
            # Each gateway names its own address or identity in the same place.
            return False
        if key == "local_addrs":
            # Clients only move with the service addresses, so other addresses may differ.
            return self._served(one) != self._served(other)
        if key.startswith("local") and key.endswith(".certs"):
            # Each gateway may have its own certificate for the same identity.
            return False
        if key.startswith("local") and key.endswith(".id"):
            # A client of a service address expects the same identity from every holder.
            return bool(self._served(one))
        if key in ("pools", "addrs"):
            if self._share_pools:
                return True
            # Other sites have pools of their own, but a partial overlap would lease addresses twice.
            return bool(self._addresses) and _overlap(first, second)
        if kind == POOL and one.get("addrs") == other.get("addrs"):
            # The clients of one pool need the same attributes, wherever they log in.
            return True
        if kind in (POOL, PLUGIN) or key == "dns":
            # Each site may have its own DNS and DHCP servers.
            return self._share_site
        return True

    def _served(self, connection: Settings) -> set[str]:
        """The common service addresses at which a connection accepts clients."""
        listed = connection.get("local_addrs") or ("%any",)
        return {address for address in self._addresses if any(_accepts(each, address) for each in listed)}

    def _is_ignored(self, place: _Place) -> bool:
        return any(each.ignores(place.kind, place.name, place.setting) for each in self._both)


def _items(inventory: Inventory, kind: str, *, in_files: bool = False) -> dict[str, Settings]:
    return (inventory.files if in_files else inventory.loaded).get(kind, {})


def _connections(inventory: Inventory) -> dict[str, Settings]:
    loaded, written = _items(inventory, CONNECTION), _items(inventory, CONNECTION, in_files=True)
    # charon may load a `conn` of ipsec.conf as a child of an earlier one.
    parents = {child: each for each in loaded.values() for child in each.get("children", ())}
    return {name: parents.get(name, each) for name, each in written.items()} | loaded


def _host_values(inventory: Inventory) -> set[str]:
    """A secret may name the gateway's identity beside the peer's."""
    return set(inventory.own).union(
        *(it.get("local.id", ()) for it in _items(inventory, CONNECTION).values())
    )


def _is_shunt(connection: Settings) -> bool:
    modes = {each for key, each in connection.items() if key.endswith(".mode")}
    return bool(modes) and modes <= {("PASS",), ("DROP",)}


def _accepts(entry: str, address: str) -> bool:
    """Match one entry of `local_addrs`. A host name may stand for any address."""
    bounds = pool_bounds(entry)
    return bounds is None or bounds[1] in (ip_address(0), ip_address("::")) or _overlap([entry], [address])


def _overlap(first: Iterable[str], second: Iterable[str]) -> bool:
    return any(
        one[0].version == other[0].version and int(one[0]) <= int(other[1]) and int(other[0]) <= int(one[1])
        for one in filter(None, map(pool_bounds, first))
        for other in filter(None, map(pool_bounds, second))
    )


def _described(place: _Place, gateways: Mapping[str, Inventory]) -> Difference:
    having = {name: it for name, each in gateways.items() if (it := place.settings(each)) is not None}
    lacking = tuple(name for name in gateways if name not in having)
    if not place.setting:
        where = "in the files" if place.in_files else "loaded"
        detail = f"is {where} on {named(having)}, but not on {named(lacking)}"
    else:
        groups: dict[tuple[str, ...], list[str]] = {}
        whole = {name: settings.get(place.setting, ()) for name, settings in having.items()}
        shared = set.intersection(*map(set, whole.values()))
        foreign = {name: values(set(it) - shared - set(gateways[name].own)) for name, it in whole.items()}
        # Each host's own address is no news, unless it is the only difference.
        for name, listed in (foreign if len(set(foreign.values())) > 1 else whole).items():
            groups.setdefault(listed, []).append(name)
        # A misplaced quote or line break can put a secret into any setting of its section.
        versions = " versus ".join(map(named, groups.values())) if place.kind == SECRET else _versions(groups)
        detail = f"differs{' in the files' * place.in_files} ({versions})"
    return Difference(
        check=_CHECKS[place.kind],
        item=f"{place.kind} {place.name}{place.setting and ': '}{place.setting}"[:256],
        gateways=tuple(gateways),
        detail=detail[:512],
        lacking=lacking,
    )


def _versions(groups: Mapping[tuple[str, ...], Sequence[str]]) -> str:
    shared = set.intersection(*map(set, groups))
    return "; ".join(
        f"{named(extra)} only on {named(names)}"
        for listed, names in groups.items()
        if (extra := [each for each in listed if each not in shared])
    )
