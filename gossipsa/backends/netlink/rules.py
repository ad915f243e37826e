"""Adds, deletes and lists policy routing rules. Each change of a guard lists the rules of all guards."""

import ipaddress
from typing import NamedTuple

from gossipsa.backends.netlink import rtnl
from gossipsa.backends.netlink.framing import NLM_F_CREATE, Buffer, split_payload
from gossipsa.backends.netlink.routes import NO_SUCH_FAMILY, PROTOCOL_KERNEL, RTMSG
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.ip import FAMILIES
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpNetwork

_FRA_SRC, _FRA_IIFNAME, _FRA_PRIORITY = 2, 3, 6
_FRA_SUPPRESS_PREFIXLEN, _FRA_TABLE, _FRA_PROTOCOL = 14, 15, 21
_FR_ACT_TO_TBL = 1
_FIB_RULE_INVERT = 2
_NOT_SUPPRESSED = 2**32 - 1


class Rule(NamedTuple):
    """A policy routing rule that looks up a table."""

    priority: int
    table: int
    source: IpNetwork
    """With prefix length 0 for any source. It also determines the address family."""
    suppress_length: int | None = None
    """Routes with at most this prefix length are ignored."""
    is_local: bool = False
    """Matches only packets that this host sends itself."""
    is_inverted: bool = False
    """Matches the packets that `source` and `is_local` together do not."""


def any_source(version: int) -> IpNetwork:
    """Return 0.0.0.0/0 or ::/0."""
    return ipaddress.ip_network("0.0.0.0/0" if version == 4 else "::/0")


async def list_rules(requests: RequestSocket, version: int) -> list[Rule]:
    """Return the rules of an IP version that have the protocol `kernel`. Raises KernelError."""
    request = rtnl.request("RTM_GETRULE", family=FAMILIES[version])
    try:
        return await requests.dump(request, decode_rule, what="cannot list routing rules")
    except KernelError as error:
        if error.errno in NO_SUCH_FAMILY:
            return []
        raise


def encode_rule(rule: Rule, *, present: bool) -> bytearray:
    """Add or delete a rule. It has the protocol `kernel`, which systemd-networkd does not delete."""
    return rtnl.request(
        "RTM_NEWRULE" if present else "RTM_DELRULE",
        NLM_F_CREATE if present else 0,
        family=FAMILIES[rule.source.version],
        src_len=rule.source.prefixlen,
        action=_FR_ACT_TO_TBL,
        flags=_FIB_RULE_INVERT if rule.is_inverted else 0,
        FRA_PRIORITY=rule.priority,
        FRA_TABLE=rule.table,
        FRA_PROTOCOL=PROTOCOL_KERNEL,
        FRA_SRC=rule.source.network_address if rule.source.prefixlen else None,
        FRA_SUPPRESS_PREFIXLEN=rule.suppress_length,
        FRA_IIFNAME="lo" if rule.is_local else None,
    )


def decode_rule(buffer: Buffer, start: int, end: int) -> Rule | None:
    """Decode a rule. None if its protocol is not `kernel`. Raises NetlinkFormatError."""
    (family, _, source_bits, *_, flags), attributes = split_payload(RTMSG, buffer, start, end)
    if attributes.get(_FRA_PROTOCOL) != bytes([PROTOCOL_KERNEL]) or family not in FAMILIES.values():
        return None
    suppressed = attributes.number(_FRA_SUPPRESS_PREFIXLEN, _NOT_SUPPRESSED)
    return Rule(
        priority=attributes.number(_FRA_PRIORITY),
        table=attributes.number(_FRA_TABLE),
        source=attributes.network(_FRA_SRC, family, source_bits),
        suppress_length=None if suppressed == _NOT_SUPPRESSED else suppressed,
        is_local=attributes.text(_FRA_IIFNAME) == "lo",
        is_inverted=bool(flags & _FIB_RULE_INVERT),
    )
