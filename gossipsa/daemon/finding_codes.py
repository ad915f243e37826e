"""The codes by which gossipsa's own logic recognises a finding, so that its wording can change."""

from enum import StrEnum

from gossipsa.findings import NOT_CHECKED_CODE, Finding


class Code(StrEnum):
    """The values of `Finding.code`. Other gateways read them, so a value never changes."""

    NOT_CHECKED = NOT_CHECKED_CODE
    SECOND_MANAGER = "second-manager"
    """gossipsa and keepalived both manage the addresses in `Finding.about`."""
    KEEPALIVED_ADDRESS = "keepalived-address"
    """Only keepalived manages them."""
    UNCERTAIN = "uncertain"
    """It may cost clients their traffic or logins, and no measurement has decided that."""
    DROPPED_BY_ALL = "dropped-by-all"
    """The firewalls of all gateways drop the same packets of a drill, so a move changes nothing."""
    NO_HA_PLUGIN = "no-ha-plugin"
    JOINING = "joining"
    """`gossipsa setup` has yet to restart the charon of a gateway that has joined."""
    CONNTRACK_FULL = "conntrack-full"
    NO_STOP_HOOK = "no-stop-hook"
    NOTIFY_PROGRAM = "notify-program"


def keepalived_addresses(finding: Finding) -> set[str]:
    """Return the addresses that a finding shows keepalived to manage."""
    return set(finding.about if finding.code in (Code.SECOND_MANAGER, Code.KEEPALIVED_ADDRESS) else ())


def acknowledgement(item: str) -> str:
    """The end of the remedy for a difference that may be harmless."""
    return f'If this is intended, add "{item}" to `[drift] ignore`'
