"""Finds stateful firewalls and NAT whose state a failover would lose. No IO."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from gossipsa.daemon.doctor.firewall_rules import FirewallHook
from gossipsa.daemon.features.conntrack.nat_rules import Fate, fate_of, is_taken
from gossipsa.findings import Check, Finding, GatewayDigest, named, warning

_STATE_WORDS = frozenset({"--ctstate", "--state", "--ctstatus", "ct"})
_LOSSES = {
    Fate.FIXED_SOURCE: (
        "translates clients to an address that stays on this gateway, so those connections break in a "
        "failover",
        "use SNAT to an address that `nat` under [addresses] moves with the service address",
    ),
    Fate.FIXED_IKE_ADDRESS: (
        "leads tunnels through an address that stays on this gateway, so they stall or end in a failover",
        "change only the port of the service address, as with `-j DNAT --to-destination :4500`",
    ),
    Fate.OTHER_DESTINATION: (
        "translates the destination of clients' connections. Those are not replicated, and may stall after a "
        "failover until the client sends",
        "let clients connect to the real address, or to one that moves with the service address",
    ),
    Fate.UNNAMED_NETWORK: (
        "translates connections into a tunnel whose remote selector is all addresses. Those are not "
        "replicated, and may stall after a failover until this side sends",
        "name the peer's networks in `remote_ts`",
    ),
}
"""The cause and the remedy."""
_SEE = "see docs/client-routes.md"


def check_tracking_events(events: int | None) -> Iterator[Finding]:
    """Check net.netfilter.nf_conntrack_events; None if the kernel tracks no connections."""
    if events == 0:
        yield warning(
            Check.KERNEL,
            "net.netfilter.nf_conntrack_events is 0, so new connections are replicated only when gossipsa "
            "next lists them, at least 10 s later",
            "set it to 1, with sysctl and in /etc/sysctl.d",
        )


def compare_nat(gateways: Mapping[str, GatewayDigest], *, own: str) -> Iterator[Finding]:
    """Report the gateways that may hold a service address, but would not take the same NAT addresses."""
    for home, digest in sorted(gateways.items()):
        for address in digest.service_addresses:
            for name, other in sorted(gateways.items()):
                if is_taken(address, other) and other.nat.get(address, ()) != digest.nat.get(address, ()):
                    yield warning(
                        Check.ADDRESSES,
                        f"its NAT addresses for service address {address} differ from those of {home}, so "
                        "translated connections break when the address moves",
                        "use the same `nat` under [addresses] on both gateways",
                        gateway="" if name == own else name,
                    )


def check_connections(
    hooks: Iterable[FirewallHook],
    gateways: Mapping[str, GatewayDigest],
    *,
    own: str,
    catch_all_links: Collection[str] = (),
) -> Iterator[Finding]:
    """Report this host's rules that depend on state which would not reach a client's next owner.

    Args:
        catch_all_links: the interfaces of tunnels whose remote selector is all addresses.
    """
    without = [
        name
        for name, digest in sorted(gateways.items())
        if not digest.replicates_connections and (name == own or digest.charon_version)
    ]
    for hook in hooks:
        where = f"chain {hook.chain} ({hook.program})"
        by_fate: dict[Fate, list[str]] = {}
        for rule in hook.rules():
            if hook.is_nat:
                fate = fate_of(rule, gateways, own=own, catch_all_links=catch_all_links)
            else:
                fate = Fate.REPLICATED if rule.conditions & _STATE_WORDS else Fate.UNRELATED
            by_fate.setdefault(fate, []).append(f"`{rule.text}`")
        if without and (rules := by_fate.get(Fate.REPLICATED)):
            yield warning(
                Check.FIREWALL,
                f"{where} {'applies NAT' if hook.is_nat else 'filters by connection state'}, but "
                f"connections are not replicated by {named(without)}: open connections can break in a "
                f"failover to or from there: {named(rules)}",
                f"remove `replicate = false` under [connections] there; {_SEE}",
            )
        for fate, (cause, remedy) in _LOSSES.items():
            if rules := by_fate.get(fate):
                yield warning(Check.FIREWALL, f"{where} {cause}: {named(rules)}", f"{remedy}; {_SEE}")
