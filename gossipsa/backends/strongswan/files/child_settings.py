"""Derives from a child's configuration what charon would put into its SAs and policies. No IO.

A setting that is not known here leaves the child to charon, so a newer strongSwan cannot be misread.
Source: strongSwan, vici_config.c, stroke_config.c and ipsec_types.c.
"""

from collections.abc import Mapping

from gossipsa.backends.kernel.buffers import ChildSettings, SaSettings
from gossipsa.backends.kernel.scope import UNIQUE
from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.ipsec.replay_window import WINDOW_PACKETS_MAX

ALL_BITS = 0xFFFF_FFFF
_DERIVED = {"if_id_in", "if_id_out", "set_mark_in", "set_mark_out", "priority", "replay_window"}
_COPIES = {"copy_df", "copy_ecn", "copy_dscp"}
_IN_RECORD = {"esp_proposals", "ah_proposals", "local_ts", "remote_ts", "mode", "ipcomp"}
_OF_CHARON = {"updown", "hostaccess", "inactivity", "start_action", "dpd_action", "close_action"}
_LIFETIMES = {f"{kind}_{unit}" for kind in ("rekey", "life", "rand") for unit in ("time", "bytes", "packets")}
_KNOWN = _DERIVED | _COPIES | _IN_RECORD | _OF_CHARON | _LIFETIMES | {"policies"}
_OFF_BY_DEFAULT = {
    *("mark_in", "mark_out", "mark_in_sa", "reqid", "hw_offload", "tfc_padding", "sha256_96"),
    *("policies_fwd_out", "per_cpu_sas", "icmp"),
}


def child_settings(child: Mapping[str, str], charon: Mapping[str, str]) -> ChildSettings | None:
    """Return None if only charon can install the child.

    Args:
        child: in the words of swanctl.conf.
        charon: the settings of strongswan.conf.
    """
    for key, value in child.items():
        if key not in _KNOWN and (key not in _OFF_BY_DEFAULT or is_enabled(value, default=True)):
            return None
    if not is_enabled(child.get("policies"), default=True) or child.get("mode") == "transport_proxy":
        return None
    try:
        settings = ChildSettings(
            outbound=_sa_settings(child, "out"),
            inbound=_sa_settings(child, "in"),
            window_packets=number(child.get("replay_window") or charon.get("charon.replay_window") or "32"),
            priority=number(child.get("priority", "")),
            copies_df=is_enabled(child.get("copy_df"), default=True),
            copies_ecn=is_enabled(child.get("copy_ecn"), default=True),
            has_ports_in_sas=is_enabled(
                charon.get("charon.plugins.kernel-netlink.set_proto_port_transport_sa"), default=False
            ),
        )
    except ValueError:
        return None
    is_unique = UNIQUE in (settings.outbound.interface_id, settings.inbound.interface_id)
    return settings if 0 < settings.window_packets <= WINDOW_PACKETS_MAX and not is_unique else None


def child_of_conn(conn: Mapping[str, str], updown: str) -> dict[str, str]:
    """Return those keywords of ipsec.conf that shape SAs and policies, in the words of swanctl.conf."""
    child = {
        **{key: conn.get(key) for key in ("reqid", "replay_window", "sha256_96")},
        **{key: conn.get(key, conn.get("mark")) for key in ("mark_in", "mark_out")},
        "mode": conn.get("type"),
        "policies": conn.get("installpolicy"),
        "start_action": conn.get("auto"),
        "tfc_padding": conn.get("tfc"),
        "updown": updown,
    }
    return {key: value for key, value in child.items() if value}


def number(text: str) -> int:
    """Read `%unique`, or a number as C's strtoul does. Raises ValueError."""
    if text.lower() in ("%unique", "%unique-dir"):
        return UNIQUE
    return int(text or "0", 8 if text.isdecimal() and text.startswith("0") else 0) & ALL_BITS


def _sa_settings(child: Mapping[str, str], direction: str) -> SaSettings:
    value, _, bits = child.get(f"set_mark_{direction}", "0/0").partition("/")
    mask = number(bits) if bits else ALL_BITS
    return SaSettings(
        interface_id=number(child.get(f"if_id_{direction}", "")),
        set_mark=(number(value) & mask, mask) if mask else None,
        copies_dscp=child.get("copy_dscp", "out").lower() in ("yes", direction),
    )
