"""Works out, from where the gateways saw a drill's packets, at which step one was lost and why. No IO."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from socket import IPPROTO_UDP

from msgspec.structs import replace

from gossipsa.daemon.features.drills.forwarding import Obstacle
from gossipsa.daemon.features.drills.messages import Sighting, Stage
from gossipsa.daemon.features.drills.packets import Probe, flow_probes
from gossipsa.daemon.features.drills.results import DrillCode
from gossipsa.daemon.features.drills.settings import PING, target_text, targets_text
from gossipsa.daemon.features.drills.synthetic_client import Replies
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.status import DrillPacket, DrillResult

_INSIDE = ("forward", "forward-reply", "reverse-path")
"""The steps that fail inside the standby, whatever the state of the target."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """Everything that is known about one drill."""

    subject: DrillResult
    """Names the owner, the standby and the pool."""
    address: IpAddress
    targets: Sequence[Endpoint]
    standby_endpoint: Endpoint
    has_service_addresses: bool
    has_updown: bool = False
    accepts_relay: bool = False
    replies: Replies
    sightings: Mapping[str, Sequence[Sighting]]
    """By gateway."""

    def seen(self, stage: Stage, probe: Probe, *, by: str = "") -> Sighting | None:
        """What the standby, or another gateway, saw of a probe."""
        target = 0 if stage in (Stage.ESP_IN, Stage.ESP_OUT) else probe.target
        wanted = (stage, target, probe.is_large, probe.flow)
        sightings = self.sightings.get(by or self.subject.standby, ())
        return next(
            (each for each in sightings if (each.stage, each.target, each.is_large, each.flow) == wanted),
            None,
        )

    def seen_elsewhere(self, stage: Stage, probe: Probe) -> Iterator[tuple[str, Sighting]]:
        """What the other gateways saw of a probe."""
        for name in sorted(self.sightings.keys() - {self.subject.standby}):
            if sighting := self.seen(stage, probe, by=name):
                yield name, sighting


def diagnose(evidence: Evidence) -> DrillResult:
    """Return the result of a drill. It works only if every probe was answered."""
    targets = list(enumerate(evidence.targets))
    probes = [Probe(index) for index, _ in targets]
    probes += [Probe(index, is_large=True) for index, target in targets if target.port == PING]
    answered, packets = evidence.replies.answered, tuple(_packets(evidence))
    missing = [
        it for it in probes if it not in answered and (not it.is_large or Probe(it.target) in answered)
    ]
    missing = [each for each in missing if not _floating_source(evidence, each)]
    # A target that is switched off must not hide a fault on the way to another one.
    lost = min(missing, key=lambda each: _lacks_only_reply(evidence, each), default=None)
    if lost is None:
        notes, is_passed_on = tuple(_notes(evidence, probes)), bool(_unproven_routes(evidence, probes))
        return replace(
            evidence.subject, outcome="works", notes=notes, passed_on=is_passed_on, packets=packets
        )
    result = _lost_large(evidence, lost) if lost.is_large else _lost(evidence, lost)
    if _lacks_only_reply(evidence, lost):
        result = replace(result, code=DrillCode.NO_REPLY)
    if result.step in _INSIDE:
        result = replace(result, dropped_by=result.standby)
    if evidence.has_updown and result.step in ("forward", "forward-reply", "nat"):
        cause = f"{result.cause}. The child's updown script may permit that for real clients only"
        result = replace(result, outcome="not-checked", cause=cause, code=DrillCode.UPDOWN)
    return replace(result, target=target_text(evidence.targets[lost.target]), packets=packets)


def _floating_source(evidence: Evidence, probe: Probe) -> IpAddress | None:
    """The NAT address at whose holder the reply has arrived. In a failover, the standby would hold it."""
    sent = evidence.seen(Stage.REQUEST_OUT, probe)
    has_reply = any(evidence.seen_elsewhere(Stage.REPLY_IN, probe))
    return sent.address if sent and sent.is_floating and has_reply else None


def _lacks_only_reply(evidence: Evidence, probe: Probe) -> bool:
    """True if the packet would be lost in just this way if its target were switched off."""
    if probe.is_large or any(evidence.seen_elsewhere(Stage.REPLY_IN, probe)):
        return False
    request = evidence.seen(Stage.REQUEST_IN, probe)
    lacks_neighbour = request is not None and request.obstacle is Obstacle.NO_NEIGHBOUR
    return lacks_neighbour or _lost(evidence, probe).step in ("target", "nat", "network")


def _packets(evidence: Evidence) -> Iterator[DrillPacket]:
    """Leaves out the packets that the standby did not get, or could not send for want of a neighbour."""
    tunnel = evidence.seen(Stage.ESP_IN, Probe(0))
    named = {Probe(index): target for index, target in enumerate(evidence.targets)}
    for probe, target in (named | flow_probes(evidence.targets)).items():
        request, sent = evidence.seen(Stage.REQUEST_IN, probe), evidence.seen(Stage.REQUEST_OUT, probe)
        is_answered = probe in evidence.replies.answered or (
            not probe.flow and bool(_floating_source(evidence, probe))
        )
        if evidence.has_updown and not (sent or is_answered):
            # The script may open the firewall for real clients.
            continue
        if sent or is_answered or (request and request.obstacle is not Obstacle.NO_NEIGHBOUR):
            yield DrillPacket(
                protocol="ping" if target.port == PING else "UDP" if probe.flow == IPPROTO_UDP else "TCP",
                target=target_text(target),
                link=""
                if not sent
                else "outer"
                if tunnel and sent.interface == tunnel.interface
                else "inner",
                translated=sent is not None and sent.address != evidence.address,
                answered=is_answered,
            )


def _unproven_routes(evidence: Evidence, probes: Sequence[Probe]) -> list[str]:
    """The addresses whose holders passed replies on, without knowing that these follow the address."""
    passed = (each for probe in probes for _, each in evidence.seen_elsewhere(Stage.PASSED_ON, probe))
    return sorted({str(each.address) for each in passed if each.next_hop is None})


def _notes(evidence: Evidence, probes: Sequence[Probe]) -> Iterator[str]:
    subject = evidence.subject
    for address in _unproven_routes(evidence, probes):
        if evidence.accepts_relay:
            yield (
                f"not checked: that `[addresses] command` moves the route to {subject.pool} with {address}, "
                "and rules for replies on the inner interface. That address's holder relayed the replies"
            )
        else:
            yield (
                f"not checked: that routers send {subject.pool} to the linked address {address}, and not to "
                "its holder's own address. The holder passed the replies on to the standby"
            )
    for source in dict.fromkeys(filter(None, (_floating_source(evidence, each) for each in probes))):
        yield f"not checked: the MTU, and rules for replies. They went to the holder of {source}"
    if not any(probe.is_large for probe in probes):
        yield f"not checked: the MTU, because {targets_text(evidence.targets)} is not a ping target"


def _failed(evidence: Evidence, step: str, cause: str, remedy: str) -> DrillResult:
    return replace(evidence.subject, outcome="failed", step=step, cause=cause, remedy=remedy)


def _lost(evidence: Evidence, probe: Probe) -> DrillResult:
    standby, pool, target = evidence.subject.standby, evidence.subject.pool, evidence.targets[probe.target]
    if probe in evidence.replies.refused:
        cause = f"{target}, or a firewall before it, refused the connection"
        return _failed(evidence, "target", cause, f"allow {pool} there, or name a port that is open")
    if evidence.accepts_relay and (result := _lost_relayed(evidence, probe)):
        return result
    if (reply := evidence.seen(Stage.REPLY_IN, probe)) is not None:
        return _lost_reply(evidence, probe, reply)
    if (request := evidence.seen(Stage.REQUEST_IN, probe)) is None:
        return _lost_esp(evidence, probe)
    if (sent := evidence.seen(Stage.REQUEST_OUT, probe)) is not None:
        return _lost_in_network(evidence, probe, sent, outer=request.interface)
    cause = f"{standby} decrypted the request on {request.interface}, but did not forward it"
    remedy = f"allow forwarding from and to {pool} in the firewall of {standby}, as for its own pool"
    return _of_obstacle(evidence, request, target.address) or _failed(evidence, "forward", cause, remedy)


def _lost_relayed(evidence: Evidence, probe: Probe) -> DrillResult | None:
    """A relayed reply arrives on another interface than a real one, so its loss proves no fault."""
    standby, pool = evidence.subject.standby, evidence.subject.pool
    if evidence.seen(Stage.ESP_OUT, probe) and not evidence.replies.received[probe.is_large]:
        return None
    for name, sighting in evidence.seen_elsewhere(Stage.PASSED_ON, probe):
        cause = f"{name} holds {sighting.address} and relayed the reply, but {standby} did not forward it"
        remedy = (
            f"allow forwarding to {pool} in the firewall of {standby}, also from the interface lo, and set "
            "net.ipv4.conf.lo.rp_filter=2 there"
        )
        return replace(_failed(evidence, "forward-reply", cause, remedy), outcome="not-checked")
    return None


def _lost_esp(evidence: Evidence, probe: Probe) -> DrillResult:
    owner, standby, endpoint = evidence.subject.owner, evidence.subject.standby, evidence.standby_endpoint
    arrived = evidence.seen(Stage.ESP_IN, probe)
    remedy = f"allow UDP from {owner} to {endpoint}, and its replies"
    if arrived is None:
        cause = f"the synthetic client's ESP from {owner} did not arrive at {endpoint}"
        return replace(_failed(evidence, "tunnel", cause, remedy), outcome="not-checked")
    cause = f"ESP for {endpoint} arrived on {arrived.interface} of {standby}, but was not decrypted"
    result = _failed(evidence, "tunnel", cause, f"check that charon is running on {standby}, and {remedy}")
    result = replace(result, dropped_by=standby)
    # Real clients may use a service address, for which the firewall may have other rules.
    return replace(result, outcome="not-checked") if evidence.has_service_addresses else result


def _lost_in_network(evidence: Evidence, probe: Probe, sent: Sighting, *, outer: str) -> DrillResult:
    standby, pool, address = evidence.subject.standby, evidence.subject.pool, evidence.address
    announce = f"{standby}'s route to {address}"
    for name, _ in evidence.seen_elsewhere(Stage.PASSED_ON, probe):
        cause = f"{name} holds the linked address and passed the reply on, but {standby} did not receive it"
        remedy = "check that both are on one inner LAN, without a filter for spoofed addresses between them"
        return replace(_failed(evidence, "return-route", cause, remedy), outcome="not-checked")
    for name, reply in evidence.seen_elsewhere(Stage.REPLY_IN, probe):
        if sent.address != address:
            cause = f"{standby} translates the source to {sent.address}, whose replies go to {name}"
            remedy = f"use an address of {standby}, or one that moves: see docs/client-routes.md"
            return _failed(evidence, "nat", cause, remedy)
        if reply.next_hop is not None:
            cause = f"the router sends {pool} to {reply.next_hop}, an address of {name} that does not move"
            return _failed(evidence, "return-route", cause, f"route {pool} to the linked address instead")
        cause = f"the reply went to {name} instead of {standby}: the network does not use {announce}"
        remedy = (
            f"announce the client routes of {standby} with itself as the next hop, and let every route "
            f"filter accept host routes in {pool}. Without a routing protocol, use source NAT, or "
            + (
                "let `[addresses] command` move the route"
                if evidence.accepts_relay
                else "route the pool to a linked address"
            )
        )
        return _failed(evidence, "return-route", cause, remedy)
    target = target_text(evidence.targets[probe.target])
    cause = f"the request left {standby} on {sent.interface} from {sent.address}, and no gateway got a reply"
    if sent.address != address:
        return _failed(evidence, "target", cause, f"check that {target} is up and answers {sent.address}")
    if sent.interface == outer:
        remedy = (
            f"masquerade {pool} on {standby}, as for its own pool. If you use no NAT, check that routers "
            f"follow {announce}, and that {target} is up"
        )
        return _failed(evidence, "nat", cause, remedy)
    remedy = (
        f"check the next hop with which routers learn {announce} (BGP: next hop self), their reverse-path "
        f"filters, any source NAT that {standby} lacks for {pool}, and that {target} is up. If the pool is "
        f"part of a LAN, check that {standby} answers ARP for it"
    )
    return _failed(evidence, "network", cause, remedy)


def _lost_reply(evidence: Evidence, probe: Probe, reply: Sighting) -> DrillResult:
    owner, standby, pool = evidence.subject.owner, evidence.subject.standby, evidence.subject.pool
    if result := _of_obstacle(evidence, reply, evidence.address):
        return result
    if evidence.seen(Stage.ESP_OUT, probe) and not evidence.replies.received[probe.is_large]:
        cause = f"{standby} encrypted the reply, but it did not reach the synthetic client on {owner}"
        remedy = (
            f"allow UDP from {evidence.standby_endpoint} to any port of {owner}, and exempt the gateways' "
            "own packets from source NAT that changes ports, such as `MASQUERADE --random`"
        )
        return replace(_failed(evidence, "tunnel", cause, remedy), outcome="not-checked")
    cause = f"the reply arrived on {reply.interface} of {standby}, but was not sent into the tunnel"
    remedy = f"allow forwarding to {pool} in the firewall of {standby}, and check its reverse-path rules"
    return _failed(evidence, "forward-reply", cause, remedy)


def _of_obstacle(evidence: Evidence, packet: Sighting, destination: IpAddress) -> DrillResult | None:
    standby, interface = evidence.subject.standby, packet.interface
    match packet.obstacle:
        case Obstacle.FORWARDING_OFF:
            setting = "net.ipv4.ip_forward" if destination.version == 4 else "net.ipv6.conf.all.forwarding"
            cause = f"{standby} does not forward IPv{destination.version} packets from {interface}"
            result = _failed(evidence, "routing", cause, f"run `sysctl -w {setting}=1` on {standby}")
            return replace(result, dropped_by=standby)
        case Obstacle.NO_ROUTE:
            cause = f"{standby} has no route to {destination} for packets from {packet.address}"
            return _failed(evidence, "routing", cause, f"correct the routes and routing rules of {standby}")
        case Obstacle.NO_NEIGHBOUR if packet.stage is Stage.REQUEST_IN:
            cause = f"the next hop from {standby} to {destination} does not answer ARP or neighbour discovery"
            return _failed(evidence, "routing", cause, f"check that host, and the link from {standby} to it")
        case Obstacle.REVERSE_PATH:
            cause = (
                f"reverse-path filtering on {standby} drops packets from {packet.address} on {interface}, "
                "because the route back does not use that interface"
            )
            setting = f"net.ipv4.conf.{interface.replace('.', '/')}.rp_filter"
            remedy = f"run `sysctl -w {setting}=2` on {standby}, or make the routes symmetric"
            return _failed(evidence, "reverse-path", cause, remedy)
    return None


def _lost_large(evidence: Evidence, probe: Probe) -> DrillResult:
    owner, standby = evidence.subject.owner, evidence.subject.standby
    if evidence.seen(Stage.REQUEST_IN, probe) is None:
        place = f"on the outer path from {owner} to {standby}"
    elif (sent := evidence.seen(Stage.REQUEST_OUT, probe)) is None:
        place = f"inside {standby}, before they are forwarded"
    elif evidence.seen(Stage.REPLY_IN, probe) is None:
        place = f"between {sent.interface} of {standby} and {evidence.targets[probe.target].address}"
    else:
        place = f"on the outer path from {standby} back to {owner}"
    size = evidence.replies.large_bytes
    cause = f"small packets pass, but packets of {size} bytes are lost {place}, and no ICMP error says so"
    remedy = (
        "give both ends of each link on that path the same MTU, and allow ICMP `fragmentation needed` and "
        "`packet too big`. Or clamp the TCP MSS, and lower `[verify] packet_bytes` to match"
    )
    return _failed(evidence, "mtu", cause, remedy)
