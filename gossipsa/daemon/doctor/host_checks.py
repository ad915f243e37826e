"""Checks the host's clock, addresses, ports and kernel against gossipsa's configuration. No IO."""

from collections.abc import Iterator, Mapping

from gossipsa.backends.ha_guard.protection import Protection, describe_foreign
from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.daemon.config import IKE_NAT_PORT, IKE_PORT, Configuration
from gossipsa.daemon.doctor.host_facts import HostFacts
from gossipsa.daemon.doctor.remedies import RESTART_CHARON
from gossipsa.findings import Check, Finding, Outcome, named, not_checked, problem, warning
from gossipsa.identifiers import Endpoint

_SMALLEST_MTU = 1280
"""The minimum of IPv6, for which the mesh's packets are sized."""
_ROAM_EVENTS = "charon.plugins.kernel-netlink.roam_events"


def check_host(host: HostFacts, configuration: Configuration, *, is_running: bool) -> Iterator[Finding]:
    """Check the host. `host.not_checked` lists the checks whose facts are missing.

    Args:
        is_running: the daemon answers, and so holds its own ports.
    """
    if not host.is_clock_set:
        yield warning(
            Check.CLOCK,
            "the clock is not synchronised (NTP): if it drifts far, mesh identities appear expired or not "
            "yet valid",
            "run systemd-timesyncd, chrony or ntpd",
        )
    if host.addresses and configuration.xfrm is not None:
        yield from _check_addresses(host, configuration)
    if host.knows(Check.PORTS):
        yield from _check_ports(host, configuration, is_running=is_running)
    if configuration.xfrm is not None:
        yield from _check_kernel(host, configuration)


def ike_ports(settings: Mapping[str, str]) -> tuple[int, int]:
    """charon's port and its NAT traversal port. 0 means that charon picks one at random."""
    plain, nat = settings.get("charon.port", ""), settings.get("charon.port_nat_t", "")
    return int(plain) if plain.isdecimal() else IKE_PORT, int(nat) if nat.isdecimal() else IKE_NAT_PORT


def check_charon_on_host(
    host: HostFacts, configuration: Configuration, settings: Mapping[str, str]
) -> Iterator[Finding]:
    """Check the ports of a running charon, its routing table, and its settings for service addresses."""
    ports = ike_ports(settings)
    if configuration.gateway.ike_port != ports[1]:
        yield problem(
            Check.PORTS,
            f"charon.port_nat_t is {ports[1]}, but ike.port in gossipsa.toml is "
            f"{configuration.gateway.ike_port}: clients that fail over are sent to the wrong port",
            "set the same fixed port in both files, and restart the daemon whose file you changed",
        )
    for port in ports if host.knows(Check.PORTS) else ():
        if port and not any(each.port == port for each in host.udp):
            yield problem(
                Check.PORTS,
                f"charon does not listen on UDP port {port}, so clients cannot reach it there",
                "look in charon's log for the reason, and check charon.port and charon.port_nat_t",
            )
    table = settings.get("charon.routing_table", "220")
    if (
        configuration.xfrm is not None
        and is_enabled(settings.get("charon.install_routes"), default=True)
        and table.isdecimal()
        and int(table) not in (0, configuration.xfrm.ike_routing_table)
    ):
        yield warning(
            Check.CHARON,
            f"charon.routing_table is {table}, but kernel.ike_routing_table is "
            f"{configuration.xfrm.ike_routing_table}: routes that a killed charon leaves behind would send a "
            "moved client's traffic unencrypted",
            f"set ike_routing_table = {table} under [kernel] in gossipsa.toml, and restart gossipsa",
        )
    if configuration.gateway.addresses.has_any and is_enabled(settings.get(_ROAM_EVENTS), default=True):
        yield problem(
            Check.ADDRESSES,
            f"{_ROAM_EVENTS} is on: whenever a service address is added or removed, charon announces other "
            "addresses to its clients, and some lose their connection",
            f"set it to `no` in strongswan.conf, and {RESTART_CHARON}",
        )


def check_ha_link(protection: Protection) -> Iterator[Outcome]:
    """Check that no local user can read or block the keys that charon sends to gossipsa."""
    reason, _, remedy = protection.reason.partition(". ")
    if protection.is_in_force is None:
        yield not_checked(Check.PORTS, reason=reason, remedy=remedy)
    elif not protection.is_in_force:
        # Failover works without the guard, which an unprivileged container cannot attach.
        yield warning(Check.PORTS, reason, remedy)
    for each in protection.foreign:
        cause, _, remedy = describe_foreign(each).partition(". ")
        yield problem(Check.PORTS, cause, remedy)


def _check_addresses(host: HostFacts, configuration: Configuration) -> Iterator[Finding]:
    own = [each.address for each in host.addresses]
    listen = configuration.listen.address
    if not listen.is_unspecified and not host.has(listen):
        yield problem(
            Check.ADDRESSES,
            f"gateway.listen is {listen}, which is not an address of this host",
            f"use one of the host's addresses ({named(map(str, own))}), or bring the interface up",
        )
    for address in configuration.gateway.local_ike_addresses:
        if not host.has(address):
            yield problem(
                Check.ADDRESSES,
                f"IKE address {address} is not on this host, so this gateway cannot take clients over",
                "set ike.addresses to the local address, and ike.public_addresses to the address that "
                "clients use",
            )
    for each in host.addresses:
        mtu = host.mtus.get(each.interface, _SMALLEST_MTU)
        if each.address == listen and mtu < _SMALLEST_MTU:
            yield problem(
                Check.MTU,
                f"{each.interface} has an MTU of {mtu}, and the mesh needs at least {_SMALLEST_MTU}",
                f"run `ip link set {each.interface} mtu {_SMALLEST_MTU}`",
            )


def _check_ports(host: HostFacts, configuration: Configuration, *, is_running: bool) -> Iterator[Finding]:
    if not is_running and _is_taken(host, configuration.listen):
        yield problem(
            Check.PORTS,
            f"gossipsa does not answer, and UDP port {configuration.listen.port} is in use",
            f"`ss -lunp sport = {configuration.listen.port}` shows the program: stop it, or change "
            "gateway.listen",
        )
    charon = configuration.charon
    if charon is not None and not _is_taken(host, charon.ha_local):
        yield problem(
            Check.PORTS,
            f"no process has bound {charon.ha_local}, so charon's messages about its clients are lost",
            "run `systemctl enable --now gossipsa.socket`",
        )


def _check_kernel(host: HostFacts, configuration: Configuration) -> Iterator[Finding]:
    if not host.has_xfrm:
        yield problem(
            Check.KERNEL,
            "this kernel has no IPsec (XFRM)",
            "boot a kernel with CONFIG_XFRM_USER and CONFIG_INET_ESP",
        )
    elif host.esp_refusal:
        yield problem(
            Check.KERNEL,
            f"gossipsa cannot install ESP SAs: {host.esp_refusal}",
            "run `modprobe -a xfrm_user esp4 esp6`. If the modules are missing or blocked in "
            "/etc/modprobe.d/, unblock them or boot a kernel with CONFIG_INET_ESP",
        )
    for version in sorted({each.version for each in configuration.gateway.ike_addresses} - host.forwards):
        name = "net.ipv4.ip_forward" if version == 4 else "net.ipv6.conf.all.forwarding"
        yield warning(
            Check.KERNEL,
            f"IPv{version} forwarding is off: clients reach only this host",
            f"unless that is intended, run `sysctl -w {name}=1` and add the setting to /etc/sysctl.d/",
        )


def _is_taken(host: HostFacts, endpoint: Endpoint) -> bool:
    return any(
        each.port == endpoint.port and (each.address == endpoint.address or each.address.is_unspecified)
        for each in host.udp
    )
