"""Finds what would be lost without keepalived. A keyword that is not listed here counts as lost."""

import re
from collections.abc import Collection

from gossipsa.daemon.doctor.keepalived_conf import Statement
from gossipsa.errors import ConfigurationError

_OF_BOTH = (
    r"notify(_master|_backup|_fault|_stop|_deleted|_priority_changes|_master_rx_lower_pri)?|smtp_alert"
    r"|track_(interface|script|file|process|bfd)"
)
_KNOWN = {
    "": r"global_defs|vrrp_(instance|sync_group|script)|(vrrp_)?track_(file|process|group)|garp_group"
    r"|linkbeat_\w+|interface_up_down_delays|use_pid_dir|child_wait_time|instance",
    "vrrp_sync_group": rf"{_OF_BOTH}|group|global_tracking|sync_group_tracking_weight",
    "vrrp_instance": rf"{_OF_BOTH}|interface|virtual_(ipaddress(_excluded)?|routes|router_id)|state|priority"
    r"|advert_int|(no)?preempt|preempt_delay|use_vmac(_addr)?|use_ipvlan|dont_track_primary|accept|debug"
    r"|authentication|(auth|garp|gna|vmac|unicast|mcast|linkbeat)_\w+|version|native_ipv6|strict_mode"
    r"|check_unicast_src|old_unicast_checksum|v3_checksum_as_v2|skip_check_adv_addr|track_src_ip"
    r"|promote_secondaries|\w+_adverts?|\w*timer_expired\w*|kernel_rx_buf_size|lvs_sync_daemon_interface",
    # All other global settings tune keepalived's own processes and packets.
    "global_defs": r"(?!(startup|shutdown)_script$|\w*notify_fifo).*",
}
"""By block, the keywords that are translated, or that concern only VRRP itself."""
_REMEDIES = {
    "static_": "Move it to this host's network configuration",
    "virtual_rules": "Move them to this host's network configuration; `virtual_routes` can fill their table",
    "virtual_server": "gossipsa is no load balancer. Run that in a keepalived without VRRP instances",
}
_LISTS = ("static_ipaddress", "static_routes", "static_rules", "virtual_rules")
_SHOWN_MAX = 10


class Losses:
    """Collects what cannot be translated.

    Args:
        ignored: keywords whose loss the operator accepts.
    """

    def __init__(self, ignored: Collection[str]) -> None:
        self.warnings: list[str] = []
        self._ignored = ignored
        self._refusals: list[tuple[str, str]] = []

    def refuse(self, keyword: str, where: Statement, why: str) -> None:
        place = f"{where.file}:{where.line}: {keyword}"
        if keyword in self._ignored:
            self.warnings.append(f"{place} ends with keepalived, as you asked.")
        else:
            self._refusals.append((keyword, f"{place}: {why}."))

    def check(self) -> None:
        """Raises ConfigurationError if anything was refused."""
        if shown := self._refusals[:_SHOWN_MAX]:
            options = " ".join(f"--ignore-keepalived {each}" for each in dict(shown))
            raise ConfigurationError(
                "\n  ".join(
                    [
                        "gossipsa cannot replace all that keepalived does here, so nothing was changed:",
                        *(text for _, text in shown),
                        f"If you can do without that, add: {options}",
                    ]
                )
            )


def check_keywords(root: Statement, losses: Losses) -> None:
    for parent in (root, *root.named(*_KNOWN)):
        for each in parent.block:
            is_empty = each.keyword in _LISTS and not each.block
            if not is_empty and not re.fullmatch(_KNOWN[parent.keyword], each.keyword):
                remedies = (text for start, text in _REMEDIES.items() if each.keyword.startswith(start))
                losses.refuse(each.keyword, each, next(remedies, "gossipsa has no equivalent"))
    used = {each.keyword for _, each in root.walk() if each.name not in ("off", "false", "no")}
    if any(each.startswith(("smtp_alert", "enable_snmp", "enable_traps", "enable_dbus")) for each in used):
        losses.warnings.append("keepalived's mail, SNMP and D-Bus reports end. See docs/monitoring.md.")
    if used & {"use_vmac", "use_vmac_addr", "use_ipvlan"}:
        losses.warnings.append(
            "the addresses move from keepalived's own devices to their parents, and get the holder's MAC "
            "address. First adapt firewall rules and static ARP entries that depend on those devices."
        )
