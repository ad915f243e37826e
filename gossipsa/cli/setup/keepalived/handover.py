"""Decides when keepalived may stop, and starts it again."""

import select
import socket
import struct
import time
from contextlib import ExitStack, suppress
from ipaddress import ip_address

from gossipsa.backends import services
from gossipsa.backends.addresses.groups import Member
from gossipsa.cli.setup.backup import Backup
from gossipsa.cli.setup.host_state import answered_elsewhere, present_addresses
from gossipsa.cli.setup.mesh import Mesh, comes_true
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.cli.setup.terminal import say
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.keepalived import Keepalived, is_moved
from gossipsa.daemon.finding_codes import keepalived_addresses
from gossipsa.errors import GossipsaError

UNIT = "keepalived.service"
_VRRP = 112
_LISTEN_S = 6.0


def is_replaced(survey: HostSurvey, configuration: Configuration) -> bool:
    """True if keepalived is in use for an address that gossipsa moves."""
    keepalived = survey.keepalived
    return keepalived.is_in_use and any(
        is_moved(each.address, configuration) for each in keepalived.addresses
    )


def is_master(survey: HostSurvey, configuration: Configuration) -> bool:
    """True if this host has all of keepalived's groups. If it lacks one, another keepalived is alive."""
    return all(
        map(survey.has_address, filter(survey.keepalived.manages, configuration.address_backend.groups))
    )


def why_not_stop(survey: HostSurvey, configuration: Configuration, mesh: Mesh) -> str | None:
    """Why keepalived must keep running for now, with the remedy; None if it can be stopped."""
    addresses = {str(each.address) for each in survey.keepalived.addresses}
    are_others_done = mesh.others and all(
        each.name in mesh.examinations
        and not any(
            addresses & keepalived_addresses(finding) for finding in mesh.examinations[each.name].findings
        )
        for each in mesh.others
    )
    if is_master(survey, configuration) and not are_others_done:
        return (
            "this host is keepalived's MASTER, and a BACKUP would take its addresses without the clients. "
            "Set up the other gateways first, or disable keepalived there"
        )
    return None


def has_other_master(keepalived: Keepalived) -> bool:
    """True if keepalived on another host has one of the addresses."""
    return bool(answered_elsewhere(_members(keepalived))) and _is_advertised(keepalived)


def would_collide(keepalived: Keepalived) -> bool:
    """True if another host has one of the addresses without VRRP, so that keepalived would take it too."""
    return bool(answered_elsewhere(_members(keepalived))) and not _is_advertised(keepalived)


def restore(keepalived: Keepalived, backup: Backup) -> None:
    """Start keepalived, and wait until some host has its addresses. Raises GossipsaError."""
    services.unmask(UNIT)
    services.restart(UNIT)
    if backup.record.keepalived_was_enabled:
        services.enable(UNIT)
    backup.note(replaced_keepalived=False, keepalived_was_enabled=True)

    def are_held() -> bool:
        present = present_addresses()
        absent = [each for each in _members(keepalived) if each.address not in present]
        return answered_elsewhere(absent) == absent

    if not comes_true(are_held):
        raise GossipsaError(f"keepalived was started, but lacks its addresses. See `journalctl -u {UNIT}`")
    say("keepalived manages its addresses again.")


def _members(keepalived: Keepalived) -> list[Member]:
    return [Member.bare(each.address, each.interface) for each in keepalived.addresses]


def _is_advertised(keepalived: Keepalived) -> bool:
    """Listen for a VRRP advertisement that lists one of the addresses (RFC 5798 section 5)."""
    with ExitStack() as stack:
        listeners = []
        for family, protocol in (
            (socket.AF_INET, _VRRP),
            (socket.AF_INET, socket.IPPROTO_AH),
            (socket.AF_INET6, _VRRP),
        ):
            with suppress(OSError):
                listeners.append(stack.enter_context(socket.socket(family, socket.SOCK_RAW, protocol)))
                for device in {words[-1] for _, words in keepalived.statements() if words[0] == "interface"}:
                    _join_vrrp_group(listeners[-1], socket.if_nametoindex(device))
        deadline_s = time.monotonic() + _LISTEN_S
        while (left_s := deadline_s - time.monotonic()) > 0:
            for listener in select.select(listeners, [], [], left_s)[0]:
                packet = listener.recv(4_096)
                if any(each.address.packed in packet for each in keepalived.addresses):
                    return True
    return False


def _join_vrrp_group(listener: socket.socket, device: int) -> None:
    if listener.family == socket.AF_INET:
        request = struct.pack("4s4xi", ip_address("224.0.0.18").packed, device)
        listener.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, request)
    else:
        request = struct.pack("16si", ip_address("ff02::12").packed, device)
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, request)
