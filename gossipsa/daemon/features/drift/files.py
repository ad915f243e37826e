"""Reads from strongSwan's files what VICI does not list. It opens no private key, and not ipsec.secrets."""

import base64
import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from gossipsa.backends.strongswan.files.charon_configuration import (
    CharonConfiguration,
    ConfiguredConnection,
    Source,
    is_own_address,
    read_charon_configuration,
    split_list,
)
from gossipsa.backends.strongswan.files.configuration_file import (
    find_file,
    find_swanctl_file,
    included_files,
    is_enabled,
    read_settings_file,
)
from gossipsa.backends.strongswan.files.pool_listing import list_pools
from gossipsa.config_files.input_files import file_bytes
from gossipsa.daemon.features.drift.certificates import describe_authority, describe_crl
from gossipsa.daemon.features.drift.inventory import (
    AUTHORITY,
    CONNECTION,
    CRL,
    PLUGIN,
    POOL,
    SECRET,
    Inventory,
    Items,
    Settings,
    encodable,
    values,
)
from gossipsa.daemon.features.drift.loaded import OWN_PREFIX, Listing, loaded_items
from gossipsa.findings import named

_OF_CONNECTION = {"proposals": "default", "send_cert": "ifasked", "aggressive": "no"}
_OF_CHILD = {
    "esp_proposals": "default",
    "ah_proposals": "",
    "sha256_96": "no",
    "hostaccess": "no",
    "local_ts": "dynamic",
    "remote_ts": "dynamic",
}
_OF_CONN = {"ike": "default", "esp": "default", "ah": "", "aggressive": "no", "sha256_96": "no"}
"""The settings of swanctl.conf and ipsec.conf that are compared, with their defaults."""
_SHARED_SECRETS = ("eap", "xauth", "ntlm", "ike", "ppk")
"""The other sections have the passphrases of this host's private keys."""
_HASH_BYTES = 3
"""Enough to notice a changed secret, and too little to identify a strong one."""
_ATTR = "charon.plugins.attr."

type _Sections = dict[str, dict[str, str]]


def take_inventory(gateway: Inventory, listing: Listing, *, mesh: str) -> Inventory:
    """Add charon's listing and its files to what gossipsa knows about the gateway. Blocks."""
    configuration = read_charon_configuration(daemon=listing.daemon)
    loaded = loaded_items(listing, configuration)
    children = {name: each["children"] for name, each in loaded[CONNECTION].items()}
    in_use = configuration.reduced_to(children, has_stroke=True).connections
    sources = {each.source for each in in_use.values()}
    unreadable = dict(configuration.unreadable)
    files = _file_items(configuration, sources, mesh) | _trust(configuration, sources, unreadable)
    # Each gateway has its own ha pools, which hide ordinary pools of the same name.
    ha_pools = {pool.name for pool in list_pools(configuration) if pool.source is Source.HA}
    for items in (loaded, files):
        items[POOL] = {name: each for name, each in items[POOL].items() if name not in ha_pools}
    for each in files[CONNECTION].values():
        each["pools"] = values("an ha pool" if name in ha_pools else name for name in each["pools"])
    # A hash lets its receiver guess a weak secret.
    for name, each in files[SECRET].items():
        if gateway.ignores(SECRET, name, "secret"):
            del each["secret"]
    gaps = [
        (CONNECTION if file in configuration.unreadable else AUTHORITY, f"cannot read {file} ({why})")
        for file, why in unreadable.items()
    ]
    if Source.IPSEC_CONF in sources:
        gaps.append((SECRET, "gossipsa does not read the users and keys of ipsec.secrets"))
    for kind in (CONNECTION, POOL, SECRET):
        if unknown := sorted(loaded[kind].keys() - files[kind].keys()):
            gaps.append((kind, f"{kind} {named(unknown)} is loaded, but no file has its details"))
    return replace(
        gateway,
        loaded=loaded,
        files=files,
        sources=() if configuration.unreadable else values(sources),
        own=values(_own_values(loaded, files)),
        gaps=tuple((kind, encodable(reason)) for kind, reason in gaps),
    )


def _file_items(configuration: CharonConfiguration, sources: set[Source], mesh: str) -> Items:
    swanctl: dict[str, _Sections] = {"connections": {}, "secrets": {}}
    if Source.SWANCTL in sources:
        for path, value in read_settings_file(find_swanctl_file()).values.items():
            if len(path) > 2 and path[0] in swanctl:
                swanctl[path[0]].setdefault(path[1], {})[".".join(path[2:])] = value
    attributes = {
        name.removeprefix(_ATTR).removeprefix("charon."): value
        for name, value in configuration.settings.items()
        if name.startswith((_ATTR, "charon.dns", "charon.nbns")) and name != f"{_ATTR}load"
    }
    return {
        CONNECTION: {
            encodable(name): _connection(each, swanctl["connections"].get(name, {}))
            for name, each in configuration.connections.items()
            if each.source in sources and not name.startswith(OWN_PREFIX)
        },
        POOL: {
            encodable(pool.name): _lists({**pool.attributes, "addrs": str(pool)})
            for pool in list_pools(configuration)
            if pool.source is Source.SWANCTL and pool.source in sources
        },
        PLUGIN: {"attr": _lists(attributes)},
        SECRET: {
            encodable(name): _secret(section, salt=f"{mesh}\0{name}\0")
            for name, section in swanctl["secrets"].items()
            if name.startswith(_SHARED_SECRETS)
        },
    }


def _connection(connection: ConfiguredConnection, section: Mapping[str, str]) -> Settings:
    if connection.conn is None:
        found = _chosen(section, _OF_CONNECTION)
        for child in connection.children:
            chosen = _chosen(section, _OF_CHILD, prefix=f"children.{child}.")
            found |= {f"{child}.{key}": value for key, value in chosen.items()}
    else:
        name, selectors = connection.name, connection.children[connection.name]
        found = _chosen(connection.conn.settings, _OF_CONN) | {
            "dns": ",".join(connection.dns),
            f"{name}.local_ts": ",".join(selectors.local_selectors),
            f"{name}.remote_ts": ",".join(selectors.remote_selectors),
        }
    return _lists(found | {"pools": ",".join(connection.pools)})


def _chosen(section: Mapping[str, str], defaults: Mapping[str, str], *, prefix: str = "") -> dict[str, str]:
    chosen = {}
    for key, default in defaults.items():
        chosen[key] = section.get(prefix + key, "").lower() or default
        if default == "no":
            chosen[key] = "yes" if is_enabled(chosen[key], default=False) else "no"
    return chosen


def _lists(settings: Mapping[str, str]) -> Settings:
    # A value with an unclosed quote runs on into the following sections, which may have secrets.
    return {encodable(key): values(split_list(value.partition("{")[0])) for key, value in settings.items()}


def _secret(section: Mapping[str, str], *, salt: str) -> Settings:
    written = section.get("secret", "")
    secret = written.encode(errors="surrogateescape")
    with suppress(ValueError):
        if written[:2].lower() == "0x":
            secret = bytes.fromhex(written[2:].replace(":", ""))
        elif written[:2].lower() == "0s":
            secret = base64.b64decode(written[2:])
    return {
        "id": values(value for key, value in section.items() if key.startswith("id")),
        "secret": (hashlib.sha256(encodable(salt).encode() + secret).digest()[:_HASH_BYTES].hex(),),
    }


def _trust(configuration: CharonConfiguration, sources: set[Source], unreadable: dict[Path, str]) -> Items:
    authorities: list[Path] = []
    crls: list[Path] = []
    if Source.SWANCTL in sources:
        authorities += included_files(find_swanctl_file(), "x509ca/*", unreadable)
        crls += included_files(find_swanctl_file(), "x509crl/*", unreadable)
        for path, value in configuration.swanctl.values.items():
            if path[-1] in ("cacert", "cacerts") or (path[0], path[-1]) == ("authorities", "file"):
                authorities += [find_swanctl_file().parent / "x509ca" / each for each in split_list(value)]
    if Source.IPSEC_CONF in sources:
        authorities += included_files(find_file(), "ipsec.d/cacerts/*", unreadable)
        crls += included_files(find_file(), "ipsec.d/crls/*", unreadable)
    # With this setting, the directory also has the lists that this gateway has fetched, named by key ID.
    if crls and is_enabled(configuration.settings.get("charon.cache_crls"), default=False):
        crls = [each for each in crls if len(each.stem.removesuffix("_delta")) != 40]
    return {
        AUTHORITY: _described(authorities, describe_authority, unreadable),
        CRL: _described(crls, describe_crl, unreadable),
    }


def _described(
    files: Iterable[Path], describe: Callable[[bytes], dict[str, Settings]], unreadable: dict[Path, str]
) -> dict[str, Settings]:
    found: dict[str, Settings] = {}
    for file in dict.fromkeys(files):
        try:
            for name, settings in ({} if file.is_dir() else describe(file_bytes(file))).items():
                known = found.get(name, {})
                found[name] = {key: values((*each, *known.get(key, ()))) for key, each in settings.items()}
        except (OSError, ValueError) as error:
            unreadable[file] = getattr(error, "strerror", None) or "unknown format"
    return found


def _own_values(*layers: Items) -> Iterator[str]:
    candidates: set[str] = set()
    for items in layers:
        for kind in (CONNECTION, POOL, PLUGIN):
            for settings in items.get(kind, {}).values():
                yield from settings.get("local.certs", ())
                candidates.update(*(each for key, each in settings.items() if "remote" not in key))
    for each in candidates:
        if is_own_address(each.partition("[")[0].removesuffix("/32").removesuffix("/128")):
            yield each
