"""The events about gateways, their mesh identities and their messages."""

from gossipsa.daemon.declarations import EventKind

MEMBERSHIP = (
    EventKind(
        "gateway-alive",
        "info",
        "{gateway} is alive",
        "A gateway joined the mesh, or returned after it had failed or left.",
    ),
    EventKind(
        "gateway-suspected",
        "info",
        "{gateway} does not answer and is suspected",
        "A gateway did not answer a probe. It is declared dead unless it refutes the suspicion in time.",
    ),
    EventKind(
        "gateway-refuted",
        "info",
        "{gateway} is alive; the suspicion was refuted",
        "A suspected gateway proved that it is alive.",
    ),
    EventKind(
        "gateway-failed",
        "warning",
        "{gateway} was declared dead",
        "A gateway was declared dead. Its clients fail over unless its IKE daemon still answers liveness "
        "probes.",
        action="Check that host and its network. `gossipsa status` shows whether its clients have a new "
        "owner.",
    ),
    EventKind(
        "gateway-left",
        "info",
        "{gateway} left the mesh",
        "A gateway announced that its daemon is stopping. Its clients stay with its IKE daemon, and fail "
        "over if that stops answering.",
    ),
    EventKind(
        "gateway-restarted",
        "info",
        "gossipsa restarted on {gateway}",
        "A new instance of the daemon is running on a known gateway.",
    ),
    EventKind(
        "gateway-half-dead",
        "warning",
        "{gateway} is only partly reachable",
        "A gateway is alive, but UDP or TCP on the mesh port is blocked in at least one direction. The "
        "detail names the blocked paths.",
        action="Allow the mesh port (7946 by default) for UDP and TCP in both directions, and check the "
        "path MTU.",
    ),
    EventKind(
        "gateway-whole",
        "info",
        "{gateway} is fully reachable again",
        "All paths to a partly reachable gateway work again.",
    ),
    EventKind(
        "gateway-flapping",
        "warning",
        "{gateway} is flapping",
        "A gateway keeps failing and returning, or being suspected. It is now declared dead more slowly.",
        action="Look for packet loss on the path, or for a lack of CPU time on that host. `[swim] profile "
        '= "wan"` tolerates longer stalls.',
    ),
    EventKind(
        "gateway-steady",
        "info",
        "{gateway} is stable again",
        "A flapping gateway has been stable for long enough.",
    ),
    EventKind(
        "gateway-expelled",
        "warning",
        "{gateway} was expelled from the mesh",
        "A gateway's mesh identity has expired or was revoked, so it is no longer a member.",
        action="If that was not intended, issue a new identity for the gateway and restart gossipsa there.",
    ),
    EventKind(
        "mesh-unreachable",
        "warning",
        "cannot reach any other gateway",
        "No other gateway has answered for 30 s. This gateway's clients are unprotected.",
        action="Check `[mesh] seeds` and the firewall rules for the mesh port. Run `gossipsa doctor`.",
    ),
    EventKind(
        "mesh-reached",
        "info",
        "can reach other gateways again",
        "Another gateway answers again after `mesh-unreachable`.",
    ),
    EventKind(
        "mesh-address-changed",
        "info",
        "mesh address changed",
        "The host's address changed, and the other gateways were notified. This happens only if "
        "`[gateway] listen` is a wildcard address.",
    ),
    EventKind(
        "seed-lookup-failed",
        "warning",
        "could not resolve a seed's DNS name",
        "A DNS name in `[mesh] seeds` could not be resolved. gossipsa keeps using the name's last "
        "addresses and the other seeds, and retries.",
        action="Check the name with `getent ahosts NAME`, and check the host's resolver.",
    ),
    EventKind(
        "seed-resolved",
        "info",
        "resolved a seed's DNS name",
        "A DNS name in `[mesh] seeds` was resolved for the first time, to different addresses, or again "
        "after a failure.",
    ),
    EventKind(
        "stalled",
        "info",
        "gossipsa was briefly delayed",
        "A timer of this daemon fired late, because the host was busy or paused. The daemon does not "
        "suspect other gateways for their silence during that time.",
        action="If it is frequent, give the host more CPU time. A long stall gets this gateway declared "
        "dead.",
    ),
    EventKind(
        "name-clash",
        "warning",
        "another host uses this gateway's identity",
        "Two hosts run with the same mesh identity, usually because a machine was cloned. The newer "
        "instance keeps the name.",
        action="Stop gossipsa on one of them, and give that host its own key and identity.",
    ),
    EventKind(
        "name-lost",
        "error",
        "left the mesh: a newer host uses this gateway's identity",
        "A newer host has this gateway's mesh identity, so this gateway left the mesh. It keeps serving "
        "its clients, but they are unprotected.",
        action="Stop gossipsa on the clone and give it its own key and identity. Then restart gossipsa on "
        "the original.",
    ),
)

TRUST = (
    EventKind(
        "identity-ends-soon",
        "warning",
        "mesh identity expires soon",
        "This gateway's mesh identity expires within 30 days.",
        action="Run `gossipsa authority renew`, then `gossipsa renew FILE` on any gateway.",
    ),
    EventKind(
        "gateway-enrolled",
        "info",
        "enrolled with an enrolment key",
        "This gateway admitted a mesh identity that was signed with an enrolment key, and had not stored it "
        "before. The detail names the key.",
    ),
    EventKind("identity-renewed", "info", "mesh identity renewed", "A renewed mesh identity was accepted."),
    EventKind(
        "own-identity-refused",
        "error",
        "left the mesh: its mesh identity is no longer valid",
        "This gateway's mesh identity has expired or was revoked. It is out of the mesh, so its clients "
        "are unprotected and it takes no clients over.",
        action="Check the clock. Issue a new identity, install it, and restart gossipsa.",
    ),
    EventKind(
        "identity-refused",
        "warning",
        "refused a mesh identity",
        "Another host presented a mesh identity that is not valid here. The detail gives the reason: it "
        "has expired or was revoked, is malformed or badly signed (`not genuine`), is from an `other "
        "mesh` or an `unknown authority`, was issued to `another name` or to `our own name`, was "
        "`superseded` by a newer one, or did not fit (`keyring full`). An identity from an enrolment key "
        "is also refused for a name or date `beyond its enrolment key`, if it is new and the `enrolment key "
        "expired`, or if too many gateways have enrolled (`enrolment key used up`).",
        action="If the host should be a member, check both clocks and trust list versions, and issue a "
        "new identity if needed. Otherwise stop gossipsa on that host.",
        is_repeated=True,
    ),
    EventKind(
        "clock-implausible",
        "warning",
        "the clock is outside the validity of the mesh identity",
        "At startup the host's clock was outside the validity period of its own mesh identity. gossipsa "
        "uses the nearest time within that period.",
        action="Synchronise the clock (NTP).",
    ),
    EventKind(
        "trust-list-accepted",
        "info",
        "accepted a new trust list",
        "A newer trust list was accepted from the operator or from another gateway.",
    ),
    EventKind(
        "trust-list-refused",
        "warning",
        "refused a trust list",
        "A trust list was malformed, or was not signed by an authority that the current list trusts.",
        action="Compare `gossipsa authority show` with `gossipsa check`. Create new lists from the newest "
        "one, with a current authority key.",
        is_repeated=True,
    ),
)

MESH_TRAFFIC = (
    EventKind(
        "message-refused",
        "warning",
        "refused a mesh message",
        "A packet on the mesh port was malformed or could not be authenticated. The detail gives the "
        "source and the reason. `unknown session`, `old session` and `superseded keys` are normal for a "
        "moment after a restart. `replayed` and `too old` mean duplicated or long-delayed packets. "
        "A `forged` handshake message failed authentication, and `too many` means that handshakes were "
        "rate-limited.",
        action="If it persists, find the sender. Allow only gateways to reach the mesh port.",
        is_repeated=True,
    ),
    EventKind(
        "welcome-unexpected",
        "debug",
        "ignored a duplicate handshake response",
        "A handshake response arrived that was no longer awaited. This is normal at startup, because "
        "handshakes are retransmitted.",
    ),
    EventKind(
        "introduction-dropped",
        "warning",
        "dropped a join request: too many at once",
        "Too many unknown hosts introduced themselves at once, so one was ignored. A real gateway retries.",
        action="If it persists, find the sender named in the detail. Allow only gateways to reach the "
        "mesh port.",
        is_repeated=True,
    ),
    EventKind(
        "updates-refused",
        "warning",
        "dropped membership updates from {gateway}",
        "Membership updates were dropped, because the sender exceeded its rate, the member list is full, "
        "or they were malformed.",
        action="Check the sender. In a very large mesh, raise `[swim] members_max` or "
        "`updates_per_second_max`.",
        is_repeated=True,
    ),
    EventKind(
        "claims-forged",
        "warning",
        "dropped forged membership updates from {gateway}",
        "Membership updates were dropped because they were not signed by the gateway that they name. The "
        "sender forged or relayed them.",
        action="Investigate the sender. If it is compromised, revoke its identity.",
    ),
    EventKind(
        "coordinate-refused",
        "warning",
        "ignored invalid network coordinates from {gateway}",
        "A gateway sent impossible network coordinates, which were ignored. Coordinates are used to "
        "estimate round-trip times.",
        action="If it persists, restart gossipsa on that gateway and report a bug.",
        is_repeated=True,
    ),
    EventKind(
        "messages-skipped",
        "warning",
        "skipped unknown messages from {gateway}",
        "Messages from a gateway with a newer version were skipped.",
        action="Finish upgrading all gateways.",
    ),
    EventKind(
        "message-too-long",
        "warning",
        "a message to {gateway} was too long to send",
        "A message exceeded the mesh protocol's size limit and was not sent.",
        action="Report it as a bug, with the detail.",
    ),
    EventKind(
        "send-failed",
        "error",
        "could not send a packet",
        "The host refused to send an IKE message, a liveness probe, a mesh message or an ARP "
        "announcement. The detail has the address and the error. A lasting failure is reported every 10 "
        "s, with the number of packets.",
        action="Check the routes, the firewall's output chain and `[ike] addresses`.",
    ),
    EventKind(
        "stream-stuck",
        "warning",
        "TCP connections to {gateway} stall",
        "TCP connections to a gateway are accepted and then stall. Usually the path drops large packets.",
        action="Lower the MTU or clamp the TCP MSS on that path, and allow the ICMP messages for path MTU "
        "discovery.",
    ),
    EventKind(
        "stream-refused",
        "warning",
        "closed a TCP connection that sent invalid data",
        "A TCP connection to the mesh port sent data that is not the mesh protocol, and was closed.",
        action="Look for a port scanner or health check at the address in the detail. Allow only gateways "
        "to reach the mesh port.",
        is_repeated=True,
    ),
    EventKind(
        "stream-accept-failed",
        "warning",
        "could not accept a TCP connection",
        "Accepting a connection on the mesh port failed, usually for lack of file descriptors or memory.",
        action="Check the error in the detail and the daemon's limit on open files.",
    ),
    EventKind(
        "stream-evicted",
        "info",
        "closed a TCP connection to free resources",
        "An incoming connection was closed because there were too many, or because incomplete messages "
        "used too much memory.",
    ),
    EventKind(
        "stream-timeout",
        "info",
        "closed an idle TCP connection",
        "An incoming connection was closed because it was idle, or left a message incomplete for too long.",
    ),
    EventKind(
        "answer-refused",
        "warning",
        "ignored an invalid answer from {gateway}",
        "Another gateway's answer to `events`, `members`, `explain`, `rehearse` or `doctor` was invalid, "
        "and is left out of the output.",
        action="Check whether that gateway runs a newer version or is compromised.",
        is_repeated=True,
    ),
)
