"""Reports whether the HA link is protected from local users."""

import os
from dataclasses import dataclass
from ipaddress import IPv4Network

from gossipsa.backends.ha_guard.attachment import is_attached, read_record
from gossipsa.backends.ha_guard.sockets import UdpSocket, udp_sockets
from gossipsa.backends.strongswan.settings import HA_LOCAL, HA_PORT, HA_REMOTE
from gossipsa.identifiers import Endpoint

GUARD_UNIT = "gossipsa-ha-guard.service"
GUARDED_NETWORK = IPv4Network("127.0.0.0/8")


@dataclass(frozen=True, slots=True, kw_only=True)
class Protection:
    """The state of the HA link's protection."""

    is_in_force: bool | None
    """Whether the guard is attached and covers both ends of the link; None if that could not be checked."""
    reason: str
    """Why it is not in force or was not checked, and what to do. Empty if it is in force."""
    foreign: tuple[UdpSocket, ...]
    """Sockets of other users on either end. The guard gives them no data, but they disrupt the link."""

    def problems(self) -> list[str]:
        """Return one message for each thing that is wrong or was not checked."""
        return [*([self.reason] if self.reason else []), *map(describe_foreign, self.foreign)]


def describe_foreign(found: UdpSocket) -> str:
    """Return the message for a socket of another user on the HA link."""
    return (
        f"another user's socket is bound to {found}, which blocks the HA link. Find its process with "
        f"`ss -uanp sport = :{found.local.port}` and stop it, then restart gossipsa.socket and charon"
    )


def inspect_protection(ha_local: Endpoint = HA_LOCAL, ha_remote: Endpoint = HA_REMOTE) -> Protection:
    """Inspect the kernel's state. Never raises. Needs CAP_NET_ADMIN for a definite answer."""
    ends = (ha_local, ha_remote)
    foreign: tuple[UdpSocket, ...] = ()
    try:
        record = read_record()
        trusted = {0, *record.uids} if record else {0, os.geteuid()}
        bound = (each for port in sorted({end.port for end in ends}) for each in udp_sockets(port))
        foreign = tuple(each for each in bound if each.uid not in trusted and any(map(each.covers, ends)))
        is_guarded = record is not None and is_attached(record)
    except OSError as error:
        reason = f"the HA guard was not checked: {error.strerror}. Run `gossipsa ha-guard status` as root"
        return Protection(is_in_force=None, reason=reason, foreign=foreign)
    reason = ""
    outside = [end for end in ends if end.address not in GUARDED_NETWORK or end.port != HA_PORT]
    if outside:
        reason = (
            f"the HA link uses {outside[0]}, but its guard covers only port {HA_PORT} in {GUARDED_NETWORK}, "
            "so local users may read or inject keys. Use the defaults of ike.ha_local and ike.ha_remote"
        )
    elif not is_guarded:
        reason = (
            f"the guard of UDP port {HA_PORT} is not attached, so local users may read or inject keys. Run "
            f"`systemctl enable {GUARD_UNIT}` and `systemctl restart {GUARD_UNIT}`"
        )
    return Protection(is_in_force=not reason, reason=reason, foreign=foreign)
