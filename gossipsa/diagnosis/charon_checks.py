"""Judges a charon by what it says and by strongswan.conf. No IO."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from datetime import datetime, timedelta

from gossipsa.diagnosis.charon_facts import CharonFacts, Pool
from gossipsa.diagnosis.examination import Check, Finding, problem, warning
from gossipsa.strongswan.settings import IKE_SA_TABLE_SIZE, CharonSettings

OLDEST_CHARON = (5, 5, 2)
_HA = "charon.plugins.ha"
_IKE_SAS_A_ROW = 500
"""Of charon's table: with so many, to find one costs as much as to take it over."""
_SOON = timedelta(days=30)
_RESTART = "restart charon at an hour that suits its clients: a restart ends their connections"


def check_charon(
    charon: CharonFacts, ours: CharonSettings, settings: Mapping[str, str], *, now: datetime
) -> Iterator[Finding]:
    """What is wrong with a charon that answers.

    Args:
        ours: what gossipsa is configured to expect of it.
        settings: of strongswan.conf, by dotted names.
        now: by the local clock, in UTC.
    """
    if _release(charon.version) < OLDEST_CHARON:
        yield problem(
            Check.CHARON,
            f"strongSwan {charon.version} cannot rekey the CHILD_SAs of clients that were taken over",
            "upgrade it to 5.5.2 or later",
        )
    yield from _check_ha(charon, ours, settings)
    yield from _check_table(charon, settings)
    yield from _check_connections(charon)
    yield from _check_certificates(charon, now)
    for pool in charon.full_pools:
        yield problem(
            Check.POOLS,
            f"pool {pool!r} has no address left: whoever connects gets INTERNAL_ADDRESS_FAILURE",
            "enlarge it in swanctl.conf, and swanctl --load-pools",
        )


def check_routes(pools: Mapping[str, Pool], *, unreachable: Collection[str]) -> Iterator[Finding]:
    """Whether what is sent to clients gets as far as their policies.

    Args:
        unreachable: first addresses of pools to which the host has no route.
    """
    for name, pool in sorted(pools.items()):
        if pool.base in unreachable:
            yield problem(
                Check.POOLS,
                f"the host has no route to pool {name!r}: what is sent to clients is dropped before it is "
                "encrypted, since charon makes no routes (install_routes = no)",
                f"ip route add NETWORK dev INTERFACE, with the network around {pool.base} and the interface "
                "that leads to clients",
            )


def _check_ha(charon: CharonFacts, ours: CharonSettings, settings: Mapping[str, str]) -> Iterator[Finding]:
    if not charon.has_ha:
        yield problem(
            Check.CHARON,
            "charon runs without its plugin `ha`, and tells gossipsa of no client",
            "install it (Debian: libcharon-extra-plugins), give it the settings that `gossipsa init "
            "--dry-run` "
            f"shows, and {_RESTART}",
        )
        return
    expected = {
        "segment_count": (str(ours.segment_count), "1", "ike.segment_count"),
        "local": (str(ours.ha_remote.address), "", "ike.ha_remote"),
        "remote": (str(ours.ha_local.address), "", "ike.ha_local"),
        "buflen": (str(ours.ha_message_bytes_max), "2048", "ike.ha_message_bytes_max"),
    }
    for name, (wanted, default, key) in expected.items():
        has = settings.get(f"{_HA}.{name}", default)
        if has and has != wanted:
            yield problem(
                Check.CHARON,
                f"{_HA}.{name} is {has}, and {key} of gossipsa.toml says {wanted}",
                f"write the same in both; restart gossipsa for the one, charon for the other ({_RESTART})",
            )
    if settings.get(f"{_HA}.fifo_interface", "yes") != "no":
        yield warning(
            Check.CHARON,
            f"{_HA}.fifo_interface is on: any program that writes there takes clients from charon",
            f"fifo_interface = no in strongswan.conf, and {_RESTART}",
        )
    leased = {value for name, value in settings.items() if name.startswith(f"{_HA}.pools.")}
    kept = set(map(str, ours.address_pools))
    if leased - kept:
        yield problem(
            Check.POOLS,
            f"charon leases from {', '.join(sorted(leased - kept))}, which gossipsa does not know: the pool "
            "stays "
            "shut",
            "name the same networks in ike.address_pools of gossipsa.toml, and restart gossipsa",
        )


def _check_table(charon: CharonFacts, settings: Mapping[str, str]) -> Iterator[Finding]:
    rows = settings.get("charon.ikesa_table_size", "1")
    if rows.isdecimal() and charon.ike_sas >= _IKE_SAS_A_ROW * max(1, int(rows)):
        yield warning(
            Check.CHARON,
            f"charon.ikesa_table_size is {rows}: charon looks through hundreds of IKE_SAs for each client "
            "that is taken over",
            f"ikesa_table_size = {IKE_SA_TABLE_SIZE} in strongswan.conf, and {_RESTART}",
        )


def _check_connections(charon: CharonFacts) -> Iterator[Finding]:
    if not charon.connections:
        yield problem(
            Check.CONNECTIONS,
            "charon has no connection loaded: no client can connect, and none can be taken over",
            "swanctl --load-all",
        )
    for name, connection in sorted(charon.connections.items()):
        if connection.listed.ike_version == "IKEv1":
            yield warning(
                Check.CONNECTIONS,
                f"connection {name!r} is for IKEv1: its clients cannot be moved",
                "version = 2, where the clients can do that",
            )
        if not connection.listed.children:
            yield warning(
                Check.CONNECTIONS,
                f"connection {name!r} has no child: nothing passes",
                "add one under `children`",
            )
        if connection.needs_shared_key and not charon.shared_keys:
            yield problem(
                Check.SECRETS,
                f"connection {name!r} needs a preshared key, and charon has none loaded",
                "look at `secrets` in swanctl.conf, and swanctl --load-creds",
            )
        has_private_key = charon.private_keys or any(each.has_private_key for each in charon.certificates)
        if connection.needs_private_key and not has_private_key:
            yield problem(
                Check.SECRETS,
                f"connection {name!r} shows a certificate, and charon has no private key loaded",
                "put the key where swanctl looks for it (/etc/swanctl/private), and swanctl --load-creds",
            )


def _check_certificates(charon: CharonFacts, now: datetime) -> Iterator[Finding]:
    for certificate in charon.certificates:
        if certificate.ends is None or certificate.ends - now > _SOON:
            continue
        has_ended = certificate.ends <= now
        whose = "of this gateway" if certificate.has_private_key else "of an authority or a peer"
        yield (problem if has_ended else warning)(
            Check.CERTIFICATES,
            f"certificate {certificate.subject!r} {whose} "
            f"{'ended' if has_ended else 'ends'} {certificate.ends:%Y-%m-%d}: clients refuse it then",
            "have it renewed on every gateway, and swanctl --load-creds",
        )


def _release(version: str) -> tuple[int, ...]:
    """Of such as 6.0.1 or 5.9.8rc1; an unreadable one counts as new."""
    numbers = version.partition("-")[0].split(".")
    try:
        return tuple(int("".join(filter(str.isdecimal, number[:3])) or "0") for number in numbers[:3])
    except ValueError:
        return OLDEST_CHARON
