"""One line for the cost of a stop, and one for an entry of the failover history."""

from collections.abc import Mapping

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.plain_text import plain, plural
from gossipsa.status import Failover, StopCost

_REASONS = {
    "no-standby": "no standby is in service",
    "no-drain": "no drain",
    "no-copy": "their standby has no copy yet",
    "redirect-unproven": "not known to follow a redirect",
    "arriving": "still being taken over",
}


def describe_stop(cost: StopCost) -> str:
    """`safe` or `NOT SAFE`, followed by the losses and then by the moves."""
    parts = [cost.obstacle] if cost.obstacle and not cost.safe else []
    if cost.faults:
        more = f" (and {plural(len(cost.faults) - 1, 'further fault')})" if cost.faults[1:] else ""
        parts.append(f"{cost.faults[0]}{more}")
    for counts, fate in ((cost.lost, "would be disconnected"), (cost.at_risk, "may lose service")):
        if counts:
            parts.append(f"{plural(sum(counts.values()), 'client')} {fate} ({_reasons(counts)})")
    parts += [f"{address} would go down" for address, to in cost.addresses.items() if not to]
    parts += [f"only a part of the group of {address} would move" for address in cost.incomplete]
    for name in sorted(cost.targets):
        what = [plural(cost.moved[name], "client")] if name in cost.moved else []
        what += [address for address, to in cost.addresses.items() if to == name]
        parts.append(f"{' and '.join(what)} would move to {name}")
    text = "; ".join(parts) or "it has no clients and no service address"
    return plain(f"{'safe' if cost.safe else 'NOT SAFE'}: {text}")


def unchecked_lines(cost: StopCost) -> list[str]:
    """What a stop that is called safe may still cost."""
    return [plain(f"Not checked: {each}.") for each in cost.not_checked]


def _reasons(counts: Mapping[str, int]) -> str:
    return ", ".join(
        (f"{count}: " if len(counts) > 1 else "") + (_REASONS.get(word) or IneligibleReason.of(word).summary)
        for word, count in counts.items()
    )


def describe_failover(entry: Failover) -> str:
    """The cause and the result, without the time."""
    clients = (plural(entry.moved, "client"),) if entry.moved or not entry.addresses else ()
    what = " and ".join((*clients, *entry.addresses))
    where = f" to {', '.join(entry.to)} in {entry.duration_s:.1f} s" if entry.to else ""
    unconfirmed = f", {entry.unconfirmed} unconfirmed" if entry.unconfirmed else ""
    lost = f"{count_lost(entry)} lost" if entry.lost or entry.lost_is_complete else "number lost unknown"
    return plain(f"{entry.gateway}: {entry.cause}; {what} moved{where}, {lost}{unconfirmed}")


def count_lost(entry: Failover) -> str:
    """The number of lost clients, as far as it is known."""
    if entry.lost_is_complete:
        return str(entry.lost)
    return f"at least {entry.lost}" if entry.lost else "unknown"
