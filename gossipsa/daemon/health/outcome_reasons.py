"""Reports the clients and addresses that do not work, although every part seems to be in order."""

from collections.abc import Iterator

from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.findings import Check
from gossipsa.plain_text import plural
from gossipsa.status import AddressStatus, GatewayStatus

_PATH = (
    "check that firewalls pass UDP 500 and 4500 to it, also from the other gateways. With a routed address, "
    "check the routing daemon and the provider's prefix filters"
)


def outcome_reasons(status: GatewayStatus) -> Iterator[Reason]:
    """What a gateway has observed itself."""
    for symptom, count in status.not_served.items():
        cause = f"{plural(count, 'client is', 'clients are')} not served ({symptom})"
        remedy = (
            "`gossipsa clients` there names them; see docs/troubleshooting.md. A drain may help meanwhile"
        )
        yield reason(Condition.CLIENTS_NOT_SERVED, Check.CLIENTS, status.name, cause, remedy)
    for conflict in status.address_conflicts:
        remedy = "remove the address from that host, or stop its proxy ARP"
        yield reason(Condition.CHECK_PROBLEM, Check.ADDRESSES, status.name, conflict, remedy)


def reach_reasons(each: AddressStatus) -> Iterator[Reason]:
    """The results of the probes of an address whose holder is up."""
    if each.reach == "silent":
        cause = (
            f"holds the service address {each.address}, but that has stopped answering other gateways' "
            "probes, and no client's packet arrives; the fault may be here or on those gateways"
        )
        yield reason(Condition.ADDRESS_NOT_SERVED, Check.ADDRESSES, each.holder, cause, _PATH)
    elif each.reach == "doubted":
        cause = (
            f"probes of the service address {each.address} fail, although other packets for it arrive; the "
            "fault may be here or on the gateways that probe it"
        )
        remedy = "allow UDP ports 500 and 4500 on all gateways, also between them and that address"
        yield reason(Condition.PATH_BLOCKED, Check.ADDRESSES, each.holder, cause, remedy)
    for name in each.unreached_at:
        cause = f"the service address {each.address} could not be reached when this gateway last held it"
        remedy = f"{_PATH}. Then test it with `gossipsa addresses move {each.address} --to {name}`"
        yield reason(Condition.CHECK_WARNING, Check.ADDRESSES, name, cause, remedy)
