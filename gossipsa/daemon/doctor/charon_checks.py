"""Checks charon's release, plugins, settings, connections and credentials. No IO."""

import re
from collections.abc import Collection, Iterator, Mapping
from datetime import datetime
from ipaddress import ip_address

from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.backends.strongswan.settings import HA_PORT, IKE_SA_TABLE_SIZE, CharonSettings
from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.daemon.doctor.login_checks import check_logins
from gossipsa.daemon.doctor.pool_checks import check_ha_pools, check_pools
from gossipsa.daemon.doctor.remedies import RESTART_CHARON, RUN_INIT, reload_command
from gossipsa.daemon.finding_codes import Code
from gossipsa.findings import Check, Finding, named, problem, warning
from gossipsa.identifiers import IpAddress

OLDEST_CHARON = (5, 9, 2)
"""The first version with VICI's event `ike-update`."""
_FIRST_TO_REKEY = (5, 5, 2)
_CRASHES_ON_HALF_OPEN = (6, 0, 1)
_HA = "charon.plugins.ha"
_IKE_SAS_A_ROW = 500
"""With this many IKE_SAs in a row of charon's table, a lookup costs as much as a takeover."""


def check_charon(
    charon: CharonFacts,
    ours: CharonSettings,
    settings: Mapping[str, str] | None,
    *,
    now: datetime,
    own_addresses: Collection[IpAddress] = (),
    has_selinux: bool = False,
    ignored: Collection[str] = (),
) -> Iterator[Finding]:
    """Check a running charon.

    Args:
        ours: what gossipsa is configured to expect of it.
        settings: of strongswan.conf, by dotted names; None skips the checks that need them.
        now: by the local clock, in UTC.
        own_addresses: of this host.
        has_selinux: SELinux is enforcing.
        ignored: the setting `[drift] ignore`.
    """
    yield from _check_software(charon)
    if not charon.has_ha:
        yield problem(
            Check.CHARON,
            "charon runs without its plugin `ha`, so gossipsa sees no clients and none can fail over",
            _ha_remedy(charon, settings or {}, has_selinux=has_selinux),
            code=Code.NO_HA_PLUGIN,
        )
    if settings is not None:
        if charon.has_ha:
            yield from _check_ha(ours, settings, own_addresses)
            yield from check_ha_pools(ours, settings)
        yield from _check_table(charon, settings)
    yield from _check_connections(charon)
    yield from _check_secrets(charon)
    yield from check_logins(charon, now, ignored=ignored)
    yield from check_pools(charon, reserves_leases=ours.reserve_leases)
    yield from check_known_crash(charon)


def check_known_crash(charon: CharonFacts) -> Iterator[Finding]:
    """Warn of the release that crashes when an HA segment with a half-open IKE_SA changes its state.

    The fault is in a log message, but no log level avoids it: charon formats every such message for the
    vici plugin.
    """
    if _version_numbers(charon.version) == _CRASHES_ON_HALF_OPEN:
        yield warning(
            Check.CHARON,
            "strongSwan 6.0.1 can crash if the gateway itself starts to connect at the moment of a takeover, "
            "or if it starts with `ha` pools while gossipsa is down",
            f"install strongSwan 6.0.2 or later when you can. Until then, keep {_HA}.segment_count at 16",
        )


def _check_software(charon: CharonFacts) -> Iterator[Finding]:
    version = _version_numbers(charon.version)
    if version < OLDEST_CHARON:
        lack = (
            "cannot rekey the CHILD_SAs of clients that failed over"
            if version < _FIRST_TO_REKEY
            else "does not report when a client changes its address, so such a client does not fail over"
        )
        yield problem(Check.CHARON, f"strongSwan {charon.version} {lack}", "upgrade it to 5.9.2 or later")
    if "kernel-libipsec" in charon.plugins:
        yield problem(
            Check.CHARON,
            "charon handles ESP in user space (plugin kernel-libipsec), so no client can fail over: gossipsa "
            "needs the SAs in the kernel",
            "set charon.plugins.kernel-libipsec.load = no, or remove the plugin from charon.load, and "
            f"{RESTART_CHARON}",
        )


def _ha_remedy(charon: CharonFacts, settings: Mapping[str, str], *, has_selinux: bool) -> str:
    if not settings.get(f"{_HA}.local") or not settings.get(f"{_HA}.remote"):
        return f"{RUN_INIT} to write the plugin's settings, and {RESTART_CHARON}"
    if f"{_HA}.local" in charon.changed_settings:
        return f"charon has not read its new settings yet: {RESTART_CHARON}"
    if is_enabled(settings.get("charon.load_modular"), default=False):
        if not is_enabled(settings.get(f"{_HA}.load"), default=True):
            return f"set {_HA}.load = yes in strongswan.conf, and {RESTART_CHARON}"
    elif "ha" not in settings.get("charon.load", "ha").replace("!", " ").split():
        return f"add `ha` to the list charon.load in strongswan.conf, and {RESTART_CHARON}"
    selinux = f"let SELinux allow its port (`semanage port -a -t ipsecnat_port_t -p udp {HA_PORT}`), "
    return (
        f"install the plugin (Debian: libcharon-extra-plugins), {selinux if has_selinux else ''}and "
        f"{RESTART_CHARON}. If it is installed, charon's log says why it was not loaded"
    )


def _check_ha(
    ours: CharonSettings, settings: Mapping[str, str], own_addresses: Collection[IpAddress]
) -> Iterator[Finding]:
    remote = settings.get(f"{_HA}.remote", "")
    if _is_elsewhere(remote, own_addresses):
        yield problem(
            Check.CHARON,
            f"charon's plugin `ha` synchronises with another node ({_HA}.remote is {remote}). The plugin "
            "supports only one peer, so gossipsa sees no clients",
            f"gossipsa replaces that cluster: {RUN_INIT}, which explains the migration",
        )
        return
    expected = {
        "segment_count": (str(ours.segment_count), "1", "ike.segment_count"),
        "local": (str(ours.ha_remote.address), "", "ike.ha_remote"),
        "remote": (str(ours.ha_local.address), "", "ike.ha_local"),
        "buflen": (str(ours.ha_message_bytes_max), "2048", "ike.ha_message_bytes_max"),
    }
    for name, (wanted, default, key) in expected.items():
        has = settings.get(f"{_HA}.{name}") or default
        if has and has != wanted:
            yield problem(
                Check.CHARON,
                f"{_HA}.{name} is {has}, but {key} in gossipsa.toml is {wanted}",
                "set the same value in both files, and restart the daemon whose file you changed",
            )
    if is_enabled(settings.get(f"{_HA}.fifo_interface"), default=True):
        yield warning(
            Check.CHARON,
            f"{_HA}.fifo_interface is on: a program that writes to the FIFO can deactivate charon's clients",
            f"set fifo_interface = no in strongswan.conf, and {RESTART_CHARON}",
        )


def _is_elsewhere(text: str, own_addresses: Collection[IpAddress]) -> bool:
    try:
        address = ip_address(text)
    except ValueError:
        return False
    return not address.is_loopback and address not in own_addresses


def _check_table(charon: CharonFacts, settings: Mapping[str, str]) -> Iterator[Finding]:
    rows = settings.get("charon.ikesa_table_size", "1")
    if rows.isdecimal() and charon.ike_sas >= _IKE_SAS_A_ROW * max(1, int(rows)):
        yield warning(
            Check.CHARON,
            f"charon.ikesa_table_size is {rows}: charon searches hundreds of IKE_SAs for each client that "
            "fails over",
            f"set ikesa_table_size = {IKE_SA_TABLE_SIZE} in strongswan.conf, and {RESTART_CHARON}",
        )


def _check_connections(charon: CharonFacts) -> Iterator[Finding]:
    if not charon.connections:
        yield problem(
            Check.CONNECTIONS,
            "charon has no connection loaded: no client can connect or fail over to it",
            "run `ipsec reload` if you use ipsec.conf, or `swanctl --load-all`"
            if "stroke" in charon.plugins
            else "run `swanctl --load-all`",
        )
    for name, connection in sorted(charon.connections.items()):
        if connection.listed.ike_version == "IKEv1" and not connection.is_shunt:
            setting = "keyexchange=ikev2" if charon.is_from_ipsec_conf(name) else "version = 2"
            yield warning(
                Check.CONNECTIONS,
                f"connection {name!r} is for IKEv1: its clients cannot fail over",
                f"set `{setting}` if the clients support IKEv2",
            )
        if not connection.listed.children:
            yield warning(
                Check.CONNECTIONS,
                f"connection {name!r} has no child, so it carries no traffic",
                "add one under `children`",
            )
    pools = [pool for pool in charon.all_pools if pool.size > 1]
    leasing = {name for pool in pools for name in pool.connections}
    reauthenticating = sorted(
        name for name, each in charon.connections.items() if each.reauth_s and name in leasing
    )
    if reauthenticating:
        setting = "reauth=no" if charon.is_from_ipsec_conf(reauthenticating[0]) else "reauth_time = 0"
        yield warning(
            Check.CONNECTIONS,
            f"{named(reauthenticating)}: clients must reauthenticate. After a failover they then get a "
            "virtual IP from the new gateway's pool, which ends their open connections",
            f"set `{setting}` to rekey instead, and run `{reload_command(charon, reauthenticating[0])}`",
        )


def _check_secrets(charon: CharonFacts) -> Iterator[Finding]:
    # VICI does not list the keys of ipsec.secrets, but marks the certificates that they belong to.
    may_have_shared_key = charon.shared_keys or charon.configuration.secrets_file is not None
    has_private_key = charon.private_keys or any(each.has_private_key for each in charon.certificates)
    keyless = {each.subject for each in charon.certificates}
    keyless -= {each.subject for each in charon.certificates if each.has_private_key}
    for name, connection in sorted(charon.connections.items()):
        is_stroke = charon.is_from_ipsec_conf(name)
        if connection.needs_shared_key and not may_have_shared_key:
            yield problem(
                Check.SECRETS,
                f"connection {name!r} needs a preshared key, and charon has none loaded",
                "add it to ipsec.secrets, and run `ipsec rereadsecrets`"
                if is_stroke
                else "add it to `secrets` in swanctl.conf, and run `swanctl --load-creds`",
            )
        if connection.needs_passwords and not (may_have_shared_key or "sql" in charon.plugins):
            yield warning(
                Check.SECRETS,
                f"connection {name!r} checks passwords, and charon has none loaded, so no user can log in",
                "add the accounts to `secrets` in swanctl.conf, and run `swanctl --load-creds`",
            )
        is_mismatched = connection.local_certificates and keyless.issuperset(connection.local_certificates)
        if connection.needs_private_key and (is_mismatched or not has_private_key):
            lack = "that matches it" if has_private_key else "loaded"
            yield problem(
                Check.SECRETS,
                f"connection {name!r} uses a certificate, and charon has no private key {lack}: logins fail",
                "name the key file in ipsec.secrets, and run `ipsec rereadsecrets`"
                if is_stroke
                else "put the key into swanctl's directory `private`, and run `swanctl --load-creds`",
            )


def _version_numbers(version: str) -> tuple[int, ...]:
    """The numbers of a version such as 6.0.1 or 5.9.8rc1. An unreadable version counts as new enough."""
    numbers = re.match(r"(\d+)\.(\d+)\.(\d+)", version)
    return OLDEST_CHARON if numbers is None else tuple(map(int, numbers.groups()))
