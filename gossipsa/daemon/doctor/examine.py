"""Examines this gateway: gathers the facts and runs the checks on them."""

import os
import time
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime

import trio
from msgspec.structs import replace

from gossipsa.backends.ha_guard.protection import inspect_protection
from gossipsa.backends.kernel.host_addresses import source_address_for
from gossipsa.backends.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.backends.strongswan.files.charon_configuration import Source
from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.backends.strongswan.importing.suitability import integrity_name
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.bird import check_bird
from gossipsa.daemon.doctor.charon_checks import check_charon
from gossipsa.daemon.doctor.charon_coverage import charon_gaps
from gossipsa.daemon.doctor.charon_facts import CharonFacts, addresses_with_clients, find_charon
from gossipsa.daemon.doctor.conntrack_check import check_conntrack
from gossipsa.daemon.doctor.crl_checks import check_crls
from gossipsa.daemon.doctor.firewall_rules import list_firewall
from gossipsa.daemon.doctor.forecast_check import check_forecast
from gossipsa.daemon.doctor.frr import check_frr
from gossipsa.daemon.doctor.host_checks import check_charon_on_host, check_ha_link, check_host, ike_ports
from gossipsa.daemon.doctor.host_facts import HostFacts, read_host
from gossipsa.daemon.doctor.inherited_settings import charon_timers, optional_tables
from gossipsa.daemon.doctor.input_checks import closed_ports, doubtful_ports
from gossipsa.daemon.doctor.interfaces import without_route
from gossipsa.daemon.doctor.keepalived import find_keepalived
from gossipsa.daemon.doctor.keepalived_checks import check_keepalived
from gossipsa.daemon.doctor.login_checks import authority_key_of, authority_of
from gossipsa.daemon.doctor.many_clients_checks import (
    check_policy_hashing,
    check_route_dumps,
    check_route_events,
)
from gossipsa.daemon.doctor.pool_checks import check_routes, pools_in_use
from gossipsa.daemon.doctor.precautions import check_precautions
from gossipsa.daemon.doctor.presented_certificates import with_presented
from gossipsa.daemon.doctor.program_checks import check_address_command, check_updown_scripts
from gossipsa.daemon.doctor.remedies import RUN_INIT
from gossipsa.daemon.doctor.route_checks import INSTALL_ROUTES, check_site_routes
from gossipsa.daemon.doctor.seed_checks import check_seed_names
from gossipsa.daemon.doctor.site_checks import check_sites, marked_children, read_children
from gossipsa.daemon.doctor.spi_ranges import check_spi_range, configured_range
from gossipsa.daemon.doctor.swanctl_checks import check_configured_children
from gossipsa.daemon.features.registry import FEATURES
from gossipsa.errors import ConfigurationError, KernelError, PeerError
from gossipsa.findings import (
    OF_GATEWAY,
    Check,
    ConnectionDigest,
    Examination,
    GatewayDigest,
    Outcome,
    Survey,
    not_checked,
    problem,
    warning,
)
from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.registry import PrfTransform
from gossipsa.ipsec.transforms import EncryptionTransform, IntegrityTransform

_CHARON_ERRORS = (CharonUnavailableError, CharonRefusedError, PeerError)
_OF_CHARON = (Check.CONNECTIONS, Check.SECRETS, Check.CERTIFICATES, Check.POOLS, Check.ALGORITHMS)
_OF_KERNEL = (Check.ADDRESSES, Check.MTU, Check.KERNEL)
_SUPPORTED = frozenset(
    (
        *(each.name for each in EncryptionTransform),
        *map(integrity_name, IntegrityTransform),
        *(f"PRF_{each.name}" for each in PrfTransform),
    )
)
"""charon's names of the algorithms with which a client can fail over."""


def examine(configuration: Configuration, *, is_running: bool) -> Examination:
    """Run every check that needs only this gateway. Blocks for some tenths of a second.

    Args:
        is_running: the daemon of this configuration answers. It would not have started without ESP.
    """
    survey = Survey()
    survey.run((Check.CONFIGURATION,), ())
    if configuration.seed_names:
        survey.add(trio.run(check_seed_names, configuration))
    _examine_identity(configuration, survey)
    host = read_host(
        tries_esp=configuration.xfrm is not None and not is_running,
        expected=(configuration.listen.address, *configuration.gateway.local_ike_addresses),
    )
    mtu = host.mtu_at(configuration.listen.address)
    _examine_host(host, configuration, survey, is_running=is_running)
    charon = _examine_charon(host, configuration, survey)
    if configuration.charon is not None:
        survey.add(
            check_ha_link(inspect_protection(configuration.charon.ha_local, configuration.charon.ha_remote))
        )
        survey.add(_check_keepalived(host, configuration, charon))
    if configuration.xfrm is not None:
        survey.add(check_conntrack())
        survey.add(check_bird())
    settings = charon.configuration.settings if charon else {}
    survey.add(check_precautions(configuration, settings, host.offload_modules))
    survey.add(check_frr(configuration))
    survey.add(check_address_command(configuration))
    service = configuration.gateway.addresses
    digest = GatewayDigest(
        unix_s=time.time(),
        mtu=mtu,
        forwards=None if configuration.xfrm is None else tuple(sorted(host.forwards)),
        probe_port=configuration.ike_probe_port,
        service_addresses=tuple(map(str, service.own)),
        takes=tuple(map(str, service.takes)),
        linked={
            str(address): tuple(sorted(map(str, linked)))
            for address, others in configuration.address_backend.companions.items()
            if (linked := set(others).difference(configuration.address_backend.nat.get(address, ())))
        },
        nat={
            str(address): tuple(sorted(map(str, nat)))
            for address, nat in configuration.address_backend.nat.items()
        },
        ignored=configuration.drift_ignore,
        tables=optional_tables(configuration),
        charon_timers=charon_timers(charon),
    )
    if charon is not None and host.knows(Check.CONNECTIONS):
        children = read_children(charon)
        survey.add(check_sites(children, service))
        digest = replace(digest, marked_children=marked_children(children, host.vti_keys))
    if charon is not None and charon.has_known_settings and configuration.xfrm is not None and service.named:
        digest = _with_input_rules(digest, host, service.named, charon)
    if charon is not None:
        digest = _with_charon(digest, charon, configuration.charon)
    for feature in FEATURES:
        survey.add(feature.check_gateway(configuration, charon))
        digest = feature.add_to_digest(digest, configuration)
    return Examination(
        findings=tuple(survey.findings),
        digest=digest,
        checked=tuple(check.value for check in survey.checked),
        not_checked=tuple(survey.not_checked),
    )


def examine_safely(configuration: Configuration, *, is_running: bool) -> Examination:
    """Like `examine`, for the daemon: an error in a check is reported, and must not end failover."""
    try:
        return examine(configuration, is_running=is_running)
    except Exception as error:
        reason = f"the checks failed with {type(error).__name__}"
        remedy = "run `gossipsa doctor` on that gateway, and report its output as a bug"
        return Examination(
            findings=(),
            digest=GatewayDigest(unix_s=time.time()),
            checked=(),
            not_checked=(not_checked(*OF_GATEWAY, reason=reason, remedy=remedy, required=True),),
        )


def _examine_identity(configuration: Configuration, survey: Survey) -> None:
    try:
        keyring = configuration.keyring(unix_s=int(time.time()))
    except ConfigurationError as error:
        remedy = (
            "join again with the command that `gossipsa setup --invite` prints on another gateway. With an "
            "offline authority, see docs/reference/authority.md"
        )
        survey.run((Check.IDENTITY,), [problem(Check.IDENTITY, str(error), remedy)])
        return
    survey.run((Check.IDENTITY,), ())
    if keyring.calendar.is_implausible:
        cause = "this host's clock is outside the validity period of its mesh identity"
        survey.add([warning(Check.CLOCK, cause, "synchronise the clock with NTP")])


def _examine_host(host: HostFacts, configuration: Configuration, survey: Survey, *, is_running: bool) -> None:
    survey.add(host.not_checked)
    survey.run(
        (Check.CLOCK, Check.PORTS, *_OF_KERNEL), check_host(host, configuration, is_running=is_running)
    )
    if configuration.xfrm is None:
        survey.add([not_checked(*_OF_KERNEL, reason="gossipsa.toml selects the in-memory kernel")])
    elif not host.addresses and host.knows(Check.ADDRESSES):
        survey.add([not_checked(Check.ADDRESSES, Check.MTU, reason="the host has only loopback addresses")])
    elif not host.mtu_at(configuration.listen.address) and host.knows(Check.MTU):
        reason = f"no interface was found for {configuration.listen.address}"
        survey.add([not_checked(Check.MTU, reason=reason)])


def _examine_charon(host: HostFacts, configuration: Configuration, survey: Survey) -> CharonFacts | None:
    if configuration.charon is None:
        survey.add([not_checked(Check.CHARON, *_OF_CHARON, reason="gossipsa.toml selects no IKE daemon")])
        return None
    try:
        charon = find_charon((configuration.charon.vici_path,))
    except _CHARON_ERRORS as error:
        remedy = (
            "start strongSwan, or restart it if its plugin `vici` (Debian: strongswan-swanctl) was installed "
            f"or enabled since it started. If that does not help, {RUN_INIT}, which says what is missing"
        )
        survey.run((Check.CHARON,), [problem(Check.CHARON, f"charon does not answer: {error}", remedy)])
        survey.add([not_checked(Check.PORTS, *_OF_CHARON, reason="charon does not answer", required=True)])
        return None
    settings = charon.configuration.settings if charon.has_known_settings else None
    own = [each.address for each in host.addresses]
    now = datetime.now(UTC).replace(tzinfo=None)
    charon = with_presented(charon, own, now)
    survey.add(charon_gaps(charon))
    survey.run(
        (Check.CHARON, *_OF_CHARON),
        check_charon(
            charon,
            configuration.charon,
            settings,
            now=now,
            own_addresses=own,
            has_selinux=host.has_selinux,
            ignored=configuration.drift_ignore,
        ),
    )
    if host.knows(Check.CONNECTIONS):
        survey.add(check_configured_children(charon.configuration, interface_ids=host.interface_ids))
    survey.add(check_crls(charon, now))
    survey.add(check_updown_scripts(charon.configuration))
    survey.add(check_forecast(charon.configuration, charon.plugins))
    if settings is not None:
        survey.add(check_policy_hashing(settings, ike_sas=charon.ike_sas, kernel=os.uname().release))
        survey.add(check_spi_range(charon))
        survey.add(check_route_dumps(settings, ike_sas=charon.ike_sas))
        survey.add(check_route_events(settings, ike_sas=charon.ike_sas))
        survey.add(check_charon_on_host(host, configuration, settings))
        if not is_enabled(settings.get(INSTALL_ROUTES), default=True):
            survey.add(_check_pool_routes(charon))
            survey.add(check_site_routes(charon, own_addresses=own, source_for=source_address_for))
    return charon


def _check_keepalived(
    host: HostFacts, configuration: Configuration, charon: CharonFacts | None
) -> Iterator[Outcome]:
    keepalived = find_keepalived(host.addresses)
    used: set[IpAddress] = set()
    if charon is not None and keepalived.is_in_use and keepalived.addresses:
        used = {address for each in charon.connections.values() for address in each.listed.local_addresses}
        try:
            used |= trio.run(addresses_with_clients, charon.vici_path)
        except _CHARON_ERRORS as error:
            reason = f"cannot list the addresses that clients connect to: {error}"
            yield not_checked(Check.ADDRESSES, reason=reason, required=True)
    yield from check_keepalived(keepalived, configuration, used_by_clients=used)


def _with_input_rules(
    digest: GatewayDigest, host: HostFacts, addresses: Iterable[IpAddress], charon: CharonFacts
) -> GatewayDigest:
    """Clients are taken to arrive by the link of the default route."""
    links = {each.address.version: each.interface for each in host.addresses if each.has_default_route}
    hooks, failures = list_firewall(is_input=True)
    known = {each: links[each.version] for each in addresses if each.version in links and not failures}
    ports = ike_ports(charon.configuration.settings)
    return replace(
        digest, closed=closed_ports(hooks, known, ports), doubtful=doubtful_ports(hooks, known, ports)
    )


def _check_pool_routes(charon: CharonFacts) -> Iterator[Outcome]:
    pools = pools_in_use(charon)
    try:
        unreachable = without_route([pool.bounds[0] for pool in pools if pool.bounds])
    except KernelError as error:
        yield not_checked(Check.POOLS, reason=f"cannot look up the routes to the pools: {error}")
        return
    yield from check_routes({pool.name: pool for pool in pools}, unreachable=set(map(str, unreachable)))


def _with_charon(digest: GatewayDigest, charon: CharonFacts, ours: CharonSettings | None) -> GatewayDigest:
    pools: dict[str, str] = {}
    reserved: dict[str, str] = {}
    for pool in pools_in_use(charon):
        if pool.bounds is not None:
            name = f"{pool.name} ({pool.source})" if pool.name in pools else pool.name
            pools[name] = str(pool)
            if pool.source is Source.HA or (ours and ours.reserve_leases):
                reserved[name] = "ha" if pool.source is Source.HA else "leases"
    children = (child for each in charon.connections.values() for child in each.listed.children.values())
    selectors = {f"{each.first}-{each.last}" for child in children for each in child.local if each}
    return replace(
        digest,
        charon_version=charon.version,
        connections={
            name: ConnectionDigest(
                ike_version=each.listed.ike_version,
                children={child: about.mode for child, about in each.listed.children.items()},
                local_identity=each.local_identity,
                reauth_s=each.reauth_s,
                authority=authority_of(charon, each),
                authority_key=authority_key_of(charon, each),
            )
            for name, each in charon.connections.items()
        },
        local_selectors=tuple(sorted(selectors)),
        pools=pools,
        reserved_pools=reserved,
        has_updown=any(
            child.updown
            for each in charon.configuration.connections.values()
            for child in each.children.values()
        ),
        algorithms=tuple(sorted(charon.algorithms & _SUPPORTED)),
        ike_ports=ike_ports(charon.configuration.settings) if charon.has_known_settings else (),
        spi_range=configured_range(charon.configuration.settings) if charon.has_known_settings else None,
    )
