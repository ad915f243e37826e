"""Checks systemd-networkd's settings, the limits of charon's unit, and ESP offload."""

import os
from collections.abc import Iterable, Iterator, Mapping

import trio

from gossipsa.backends.addresses.devices import HostDevices, device_name
from gossipsa.backends.addresses.route import DEVICE
from gossipsa.backends.kernel.xfrm.codec.offload_modules import built_in_modules
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.drop_ins import DropIn
from gossipsa.daemon.doctor.key_memory import check_key_memory
from gossipsa.daemon.doctor.networkd import Networkd, read_networkd
from gossipsa.errors import KernelError
from gossipsa.findings import Check, Outcome, named, not_checked, warning
from gossipsa.identifiers import IpAddress, IpNetwork

_ANSWER_WAIT_S = 5.0
type _ByLink = dict[str, list[IpAddress | IpNetwork]]


def check_precautions(
    configuration: Configuration, settings: Mapping[str, str], offload_modules: Iterable[str]
) -> Iterator[Outcome]:
    """`settings` are those of strongswan.conf. Blocks."""
    for each in missing_precautions(configuration, settings, offload_modules):
        yield each.finding if isinstance(each, DropIn) else each


def missing_precautions(
    configuration: Configuration, settings: Mapping[str, str], offload_modules: Iterable[str]
) -> Iterator[DropIn | Outcome]:
    """Like `check_precautions`, with the drop-ins that are missing in the place of their warnings."""
    if configuration.xfrm is None:
        return
    yield from _check_offload(offload_modules)
    if configuration.charon is not None:
        yield from check_key_memory()
    try:
        if (networkd := read_networkd()) is not None:
            yield from _check_routes(networkd, settings)
            yield from _check_addresses(networkd, trio.run(_addresses_by_link, configuration))
    except (OSError, KernelError) as error:
        yield not_checked(
            Check.ADDRESSES,
            Check.KERNEL,
            reason=f"cannot tell whether systemd-networkd would delete routes and addresses: {error}",
            remedy="networkd still uses a file that is gone: run `networkctl reload`, and check again"
            if isinstance(error, FileNotFoundError)
            else "run the command as root, or compare its settings with docs/client-routes.md",
        )


def _check_offload(modules: Iterable[str]) -> Iterator[Outcome]:
    lists = (f"/lib/modules/{os.uname().release}/modules.builtin", "/proc/kallsyms")
    if not any(os.access(each, os.R_OK) for each in lists):
        reason = f"cannot tell whether the kernel has ESP offload: {' and '.join(lists)} are unreadable"
        yield not_checked(Check.KERNEL, reason=reason, remedy="see docs/internals/known-races.md")
        return
    for module in modules:
        yield warning(
            Check.KERNEL,
            f"with the kernel module {module}, the segments of a large packet from a virtual machine can be "
            "encrypted with the same sequence number, and gossipsa cannot see some drops of clients' packets",
            "it is built into this kernel: boot one that has it as a module, or not at all"
            if module in built_in_modules()
            else f"add `install {module} /bin/false` to a file in /etc/modprobe.d/, and run "
            f"`modprobe -r {module}`. If the module is in use, reboot",
        )


def _check_routes(networkd: Networkd, settings: Mapping[str, str]) -> Iterator[DropIn]:
    """Rules and the routes of guards belong to no link, so networkd deletes them for any of its links."""
    needed = {}
    if networkd.deletes_routes:
        needed["ManageForeignRoutes=no"] = "gossipsa's routes"
    installs_routes = is_enabled(settings.get("charon.install_routes"), default=True)
    if networkd.deletes_rules and installs_routes and settings.get("charon.routing_table") != "0":
        needed["ManageForeignRoutingPolicyRules=no"] = "charon's routing rule"
    if needed:
        cause = f"systemd-networkd deletes {' and '.join(needed.values())} when it restarts"
        yield DropIn("networkd.conf", ("[Network]", *needed), Check.KERNEL, cause)


def _check_addresses(networkd: Networkd, addresses: _ByLink) -> Iterator[DropIn]:
    for name, link in networkd.links.items():
        # gossipsa's IPv6 addresses are deprecated, which makes them dynamic ones for networkd.
        for version, kind in ((4, "static"), (6, "dynamic")):
            lost = [str(each) for each in addresses.get(name, ()) if each.version == version]
            if lost and link.keeps not in (kind, "yes"):
                value = "static" if (version, link.keeps) == (4, "no") else "yes"
                is_harmless = value == "static" or link.keeps == "dynamic"
                yield DropIn(
                    f"network/{link.file.name}",
                    ("[Network]", f"KeepConfiguration={value}"),
                    Check.ADDRESSES,
                    f"systemd-networkd deletes {named(lost)} from {name} when it restarts",
                    side_effect="" if is_harmless else f"{name} would keep an expired DHCP lease",
                )


async def _addresses_by_link(configuration: Configuration) -> _ByLink:
    """The floating addresses that this gateway may hold, and the networks of `takes`."""
    method, service = configuration.address_backend, configuration.gateway.addresses
    fixed = {"route": method.interface or DEVICE, "command": method.interface or "lo"}.get(method.by)
    found: _ByLink = {}
    with RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_WAIT_S) as kernel:
        host = await HostDevices.read(kernel)
        for member in (each for first in service.named for each in method.group_of(first).members):
            # networkd keeps link-local IPv6 addresses.
            if member.address.version == 4 or not member.address.is_link_local:
                found.setdefault(fixed or await host.device_of(member), []).append(member.address)
    for network in (each for each in service.takes if each.num_addresses > 1):
        within = (it for it in host.addresses if it.address in network or network[0] in it.network)
        configured = fixed or method.interface
        for link in {configured} if configured else {device_name(each.interface) for each in within}:
            found.setdefault(link, []).append(network)
    return found
