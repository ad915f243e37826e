"""Says which checks of charon lack the facts that they need. No IO."""

from collections.abc import Iterator

from gossipsa.backends.strongswan.files.charon_configuration import Source
from gossipsa.backends.strongswan.files.configuration_file import STRONGSWAN_CONF_PLACES
from gossipsa.backends.strongswan.files.pool_listing import HA_POOLS
from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.daemon.doctor.pool_checks import pools_in_use
from gossipsa.daemon.doctor.remedies import FILE_OF_INIT, RESTART_CHARON
from gossipsa.findings import Check, NotChecked, named, not_checked


def charon_gaps(charon: CharonFacts) -> Iterator[NotChecked]:
    """What cannot be checked about a running charon, and why."""
    yield from _files(charon)
    external = [pool.name for pool in pools_in_use(charon) if pool.source is Source.EXTERNAL]
    if external:
        yield not_checked(
            Check.POOLS,
            reason=f"a DHCP, RADIUS or database server assigns the addresses of pool {named(external)}",
            remedy="make sure that it never gives one address to two clients, whichever gateways they use",
        )
    secrets = charon.configuration.secrets_file
    if (
        secrets
        and not charon.shared_keys
        and any(one.needs_shared_key for one in charon.connections.values())
    ):
        yield not_checked(
            Check.SECRETS,
            reason=f"charon does not list the preshared keys of {secrets}, and gossipsa never reads it",
        )
    unreadable = sum(each.ends is None for each in charon.certificates)
    if unreadable:
        yield not_checked(
            Check.CERTIFICATES,
            reason=f"{unreadable} of charon's certificates could not be parsed",
            remedy="`swanctl --list-certs` shows when they expire",
        )
    if not charon.algorithms:
        yield not_checked(Check.ALGORITHMS, reason="charon does not list its algorithms")


def _files(charon: CharonFacts) -> Iterator[NotChecked]:
    files = charon.configuration
    if files.unreadable:
        yield not_checked(
            Check.CHARON,
            Check.CONNECTIONS,
            Check.POOLS,
            reason=f"cannot read {named(f'{file} ({why})' for file, why in files.unreadable.items())}",
            remedy="run the command as root, or correct the file",
            required=True,
        )
    if not charon.has_known_settings:
        yield not_checked(
            Check.CHARON,
            Check.PORTS,
            Check.POOLS,
            reason=f"strongswan.conf was not found (tried $STRONGSWAN_CONF, or else "
            f"{', '.join(map(str, STRONGSWAN_CONF_PLACES))})"
            if files.file is None
            else f"charon runs the plugin `ha`, but {files.file} has no settings for it",
            remedy="set STRONGSWAN_CONF to the file that charon reads, in your shell and gossipsa's unit",
            required=True,
        )
    if charon.changed_settings and charon.has_ha:
        changed = sorted({str(files.origins[name]) for name in charon.changed_settings})
        yield not_checked(
            Check.CHARON,
            Check.POOLS,
            reason=f"{named(changed)} changed after charon started, so charon may be using other settings",
            remedy=RESTART_CHARON,
            # An operator's own file may have changed for reasons that do not concern gossipsa.
            required=any(
                name.startswith(HA_POOLS) or files.origins[name].name == FILE_OF_INIT
                for name in charon.changed_settings
            ),
        )
    if charon.unexplained_connections:
        yield not_checked(
            Check.CONNECTIONS,
            Check.POOLS,
            reason=f"connection {named(charon.unexplained_connections)} is in neither swanctl.conf nor "
            "ipsec.conf, so its pools and updown scripts are unknown",
            remedy="if the files are elsewhere, set SWANCTL_DIR, or starter.config_file in strongswan.conf",
            # VICI lists the pools of every other source.
            required="stroke" in charon.plugins,
        )
