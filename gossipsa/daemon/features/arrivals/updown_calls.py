"""Builds the calls of a CHILD_SA's updown script, with the variables that charon would set. No IO.

Source: strongSwan, src/libcharon/plugins/updown/updown_listener.c. The script comes from the local
configuration files, and identities reach it only as environment variables.
"""

from collections.abc import Iterator, Mapping
from ipaddress import ip_address, ip_network
from itertools import product
from typing import NamedTuple

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration, Source
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, text
from gossipsa.ipsec.security_association import ChildSa, IkeSa
from gossipsa.ipsec.traffic_selector import TrafficSelector

_COND_EAP_AUTHENTICATED = 1 << 4
_ICMP_PROTOCOLS = (1, 58)
_TRUE = ("yes", "true", "enabled", "1")


class Script(NamedTuple):
    """The updown settings of a child."""

    command: str
    has_host_access: bool = False

    @property
    def is_stock_firewall(self) -> bool:
        """True for strongSwan's own script, as `leftfirewall=yes` uses it."""
        return self.command.endswith("_updown iptables")


class UpdownCall(NamedTuple):
    """One run of a script, for one pair of traffic selectors."""

    script: Script
    verb_suffix: str
    variables: Mapping[str, str]

    def environment(self, *, is_up: bool) -> dict[str, str]:
        return {**self.variables, "PLUTO_VERB": ("up" if is_up else "down") + self.verb_suffix}


def scripts_of(configuration: CharonConfiguration) -> dict[tuple[str, str], Script]:
    """Return the scripts by connection and child.

    Those of ipsec.conf have the connection "", because charon may list a `conn` under another one's name.
    """
    scripts = {}
    for name, connection in configuration.connections.items():
        for child_name, child in connection.children.items():
            if connection.source is Source.IPSEC_CONF and connection.conn is not None:
                key, access = (
                    ("", child_name),
                    connection.conn.settings.get(f"{connection.local_side}hostaccess"),
                )
            else:
                path = ("connections", name, "children", child_name, "hostaccess")
                key, access = (name, child_name), configuration.swanctl.values.get(path)
            if child.updown:
                scripts[key] = Script(child.updown, (access or "").lower() in _TRUE)
    return scripts


def calls_for(
    script: Script,
    ike_sa: IkeSa,
    child: ChildSa,
    *,
    listed_ike_sa: ViciMessage,
    listed_child: ViciMessage,
    interface: str | None,
) -> Iterator[UpdownCall]:
    """Yield one call for each pair of traffic selectors. The listings are charon's, from `list-sas`."""
    shared = {
        "PLUTO_VERSION": "1.1",
        "PLUTO_CONNECTION": text(listed_child, "name"),
        "PLUTO_INTERFACE": interface or "unknown",
        "PLUTO_REQID": text(listed_child, "reqid"),
        "PLUTO_PROTO": text(listed_child, "protocol").lower(),
        "PLUTO_UNIQUEID": text(listed_ike_sa, "uniqueid"),
        "PLUTO_ME": str(ike_sa.local.address),
        "PLUTO_MY_ID": text(listed_ike_sa, "local-id"),
        "PLUTO_PEER": str(ike_sa.remote.address),
        "PLUTO_PEER_ID": text(listed_ike_sa, "remote-id"),
        **dict(_virtual_ips(listed_ike_sa)),
        **dict(_optional(script, ike_sa, listed_ike_sa, listed_child)),
    }
    for local, remote in product(child.local_selectors, child.remote_selectors):
        if local.start.version != remote.start.version:
            continue
        is_host = local.start == local.end == ike_sa.local.address
        local_port, remote_port = _ports(local, remote)
        variables = shared | {
            "PLUTO_MY_CLIENT": _subnet(local),
            "PLUTO_MY_PORT": local_port,
            "PLUTO_MY_PROTOCOL": str(local.protocol),
            "PLUTO_PEER_CLIENT": _subnet(remote),
            "PLUTO_PEER_PORT": remote_port,
            "PLUTO_PEER_PROTOCOL": str(remote.protocol),
        }
        yield UpdownCall(
            script,
            ("-host" if is_host else "-client") + ("-v6" if local.start.version == 6 else ""),
            {name: value.replace("\0", "?") for name, value in variables.items()},
        )


def _virtual_ips(listed_ike_sa: ViciMessage) -> Iterator[tuple[str, str]]:
    """From the listing, because the record of a new client gets its virtual IPs after its CHILD_SAs."""
    listed = listed_ike_sa.get("remote-vips")
    addresses = [ip_address(each) for each in listed] if isinstance(listed, list) else []
    if addresses:
        yield "PLUTO_PEER_SOURCEIP", str(addresses[0])
    for version in (4, 6):
        for number, address in enumerate((each for each in addresses if each.version == version), start=1):
            yield f"PLUTO_PEER_SOURCEIP{version}_{number}", str(address)


def _optional(
    script: Script, ike_sa: IkeSa, listed_ike_sa: ViciMessage, listed_child: ViciMessage
) -> Iterator[tuple[str, str]]:
    if ike_sa.conditions & _COND_EAP_AUTHENTICATED:
        yield "PLUTO_XAUTH_ID", text(listed_ike_sa, "remote-eap-id") or text(listed_ike_sa, "remote-id")
    for direction in ("in", "out"):
        if mark := text(listed_child, f"mark-{direction}"):
            mask = text(listed_child, f"mark-mask-{direction}") or "ffffffff"
            yield f"PLUTO_MARK_{direction.upper()}", f"{int(mark, 16)}/0x{mask}"
        if interface_id := text(listed_child, f"if-id-{direction}"):
            yield f"PLUTO_IF_ID_{direction.upper()}", str(int(interface_id, 16))
    if text(listed_ike_sa, "nat-any") == "yes":
        yield "PLUTO_UDP_ENC", str(ike_sa.remote.port)
    if "cpi-in" in listed_child:
        yield "PLUTO_IPCOMP", "1"
    if script.has_host_access:
        yield "PLUTO_HOST_ACCESS", "1"


def _subnet(selector: TrafficSelector) -> str:
    """The smallest prefix that contains a selector's range."""
    host_bits = (int(selector.start) ^ int(selector.end)).bit_length()
    return str(ip_network((selector.start.packed, selector.start.max_prefixlen - host_bits), strict=False))


def _ports(local: TrafficSelector, remote: TrafficSelector) -> tuple[str, str]:
    """The local and the remote ports. For ICMP they are the type and the code."""
    if max(local.protocol, remote.protocol) in _ICMP_PROTOCOLS:
        kind, code = divmod(max(local.from_port, remote.from_port), 256)
        return str(kind), str(code)
    return _port_range(local), _port_range(remote)


def _port_range(selector: TrafficSelector) -> str:
    first, last = selector.from_port, selector.to_port
    return str(first) if first == last or (first, last) == (0, 0xFFFF) else f"{first}:{last}"
