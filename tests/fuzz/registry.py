"""All targets, by name; and what looks like a decoder and is none."""

from functools import cache

from tests.fuzz import (
    client_targets,
    conntrack_targets,
    daemon_targets,
    enrolment_targets,
    feature_targets,
    guard_targets,
    ike_targets,
    mesh_targets,
    neighbour_targets,
    radius_targets,
    routing_targets,
    setup_targets,
    ticket_targets,
    track_targets,
    trust_targets,
    verify_targets,
)
from tests.fuzz.target import Target


@cache
def all_targets() -> dict[str, Target]:
    found: dict[str, Target] = {}
    for module in (
        mesh_targets,
        trust_targets,
        ike_targets,
        daemon_targets,
        enrolment_targets,
        setup_targets,
        feature_targets,
        guard_targets,
        track_targets,
        neighbour_targets,
        routing_targets,
        conntrack_targets,
        verify_targets,
        radius_targets,
        client_targets,
        ticket_targets,
    ):
        for target in module.targets():
            assert target.name not in found, target.name
            found[target.name] = target
    return found


NOT_DECODERS = {
    "gossipsa.daemon.features.guards.network_guards:load_state": "calls `decode_saved`, which has a target",
    "gossipsa.daemon.features.history.ledger:read": "calls `decode`, which has a target",
    "gossipsa.backends.kernel.xfrm.upkeep.notifications:Notifications.read": "only the kernel sends these",
    "gossipsa.daemon.features.radius.session_file:read_state": "calls `decode_state`, which has a target",
    "gossipsa.daemon.doctor.charon_facts:read_charon": "reads by the VICI codec, which has targets",
    "gossipsa.cli.authority.issuing:read_own_trust_list": "calls `read_trust_list`, which has a target",
    "gossipsa.ipsec.cipher_suite:CipherSuite.open": "decodes nothing",
    "gossipsa.backends.memory.sad:MemorySad.open_inbound": "only looks an SA up",
    "gossipsa.backends.kernel.xfrm.codec.uapi:unpack_address": "takes 16 bytes that a struct has cut out",
    "gossipsa.backends.kernel.xfrm.codec.uapi:StructField.decode_from": "used by tests to read back",
    "gossipsa.backends.kernel.xfrm.codec.uapi:ReplayStateEsnField.decode_from": "used by tests to read back",
    "gossipsa.backends.kernel.xfrm.codec.uapi:_AlgorithmField.decode_from": "used by tests to read back",
    "gossipsa.daemon.doctor.charon_facts:parse_certificate": "the parser is that of `cryptography`",
    **{
        f"gossipsa.core.failover.{name}": "leaves the bytes to `open_message` or `is_authentic`"
        for name in (
            "repair.unserved_clients:UnservedClients.hear_request",
            "repair.stuck_exchanges:StuckExchanges.hear_request",
            "ownership.quiet_clients:QuietClients.hear_request",
            "ends.stalled_deletions:StalledDeletions.hear_response",
        )
    },
    "gossipsa.core.addresses.paths:PathProbes.hear": "looks at a message as `ike-sign-of-life` does",
    "gossipsa.wire.handshake:read_greeting": "passes its bytes to the decoder of `Greeting`, which is fuzzed",
    "gossipsa.core.failover.state.redirect:Redirect.hear": "opens by `open_message`, and never raises",
    "gossipsa.core.failover.hot_standby.bursts:Burst.hear": "passes the message to `Redirect.hear`",
}
"""Functions that the search finds, with the reason why no target runs them."""
