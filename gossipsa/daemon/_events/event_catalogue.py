"""Every event that the daemon can report: its level, its meaning, and what the operator should do.

The log levels, the phrases in `gossipsa explain` and on the web page, and docs/reference/events.md all come
from this catalogue. A test fails if the code reports an event that is missing here.
"""

from __future__ import annotations

from typing import Literal, NamedTuple


class EventKind(NamedTuple):
    """One entry of the catalogue."""

    name: str
    level: Literal["info", "warning", "error"]
    phrase: str
    """A few words that follow the name of the client or of the reporting gateway. `{gateway}` is replaced by
    the gateway that the event is about."""
    meaning: str
    action: str = ""
    """What the operator should do. Required for warnings and errors."""
    is_repeated: bool = False
    """True if other hosts can cause it at any rate. The log then has one line per minute, with a count."""


_MEMBERSHIP = (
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

_TRUST = (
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

_MESH_TRAFFIC = (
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
        "info",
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
        "message-withheld",
        "warning",
        "withheld a message that {gateway} is too old to read",
        "A message was not sent because the other gateway's version cannot read it.",
        action="Finish upgrading all gateways.",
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

_REPLICATION = (
    EventKind("client-connected", "info", "connected", "A client connected to this gateway."),
    EventKind(
        "client-gone",
        "info",
        "disconnected",
        "A client's IKE_SA was deleted, by the client or by the gateway.",
    ),
    EventKind(
        "client-replaced",
        "info",
        "reconnected; its earlier connection was dropped",
        "A client reconnected, so the state of its earlier connection was dropped.",
    ),
    EventKind(
        "replicas-chosen",
        "info",
        "chose the replicas for its clients",
        "The gateways that hold copies of this gateway's clients changed. The detail lists them.",
    ),
    EventKind(
        "clients-immovable",
        "warning",
        "has unprotected clients",
        "No standby could take these clients over. The detail gives the reason and an example.",
        action="`gossipsa clients --unprotected` lists the clients and reasons. See [unprotected "
        "clients](../troubleshooting.md#unprotected-clients).",
    ),
    EventKind(
        "clients-movable",
        "info",
        "clients are protected again",
        "Clients that were reported by `clients-immovable` can fail over again.",
    ),
    EventKind(
        "copies-differ",
        "info",
        "repaired copies that differed from {gateway}",
        "The periodic comparison of the owner's records with a replica's copies found differences, which "
        "are repaired.",
    ),
    EventKind(
        "copies-expired",
        "info",
        "dropped its copies of the clients of {gateway}",
        "The copies of a gateway's clients were dropped because that gateway has been gone for "
        "`[takeover] hold_ms`.",
    ),
    EventKind(
        "record-refused",
        "warning",
        "refused client records from {gateway}",
        "Records from another gateway were not stored, because they were inconsistent, were not the "
        "sender's own, or exceeded the memory allowed for copies.",
        action="Run `gossipsa doctor`. If it persists, check the sender and report a bug.",
        is_repeated=True,
    ),
    EventKind(
        "record-stale",
        "info",
        "received an outdated copy from {gateway}",
        "A gateway sent a copy of a client that has a newer owner. The sender is notified.",
    ),
    EventKind(
        "updown-run",
        "info",
        "had its updown script run",
        "gossipsa ran the updown script for a client that moved here or away. The detail has the verb.",
    ),
    EventKind(
        "updown-failed",
        "warning",
        "did not have its updown script run successfully",
        "The updown script of a client that moved failed, ran for more than 10 s, or was skipped.",
        action="The detail has the script's error. The script runs in the sandbox of `gossipsa.service`: see "
        "docs/applications.md.",
    ),
    EventKind(
        "neighbour-proxy-failed",
        "warning",
        "cannot answer or announce ARP or neighbour discovery for its clients",
        "charon has the `farp` plugin, and gossipsa could not do its job for clients that moved here.",
        action="Check that the interface in the detail is up, and that gossipsa has CAP_NET_RAW.",
        is_repeated=True,
    ),
    EventKind(
        "attachment-refused",
        "warning",
        "has no room for another attachment",
        "gossipsa could not attach one of its own values to a client, so a new owner would lack it.",
        action="The detail names the value and the limit. Report this as a bug.",
        is_repeated=True,
    ),
    EventKind(
        "address-clash",
        "warning",
        "has the same virtual IP as a client on {gateway}",
        "A new client was leased a virtual IP that a client on another gateway still uses. Only one of "
        "them receives its traffic.",
        action="Disconnect one of the two. Give each gateway its own pool, and list it in `[ike] "
        "address_pools`. `gossipsa doctor` checks the pools.",
    ),
    EventKind(
        "addresses-not-kept",
        "warning",
        "could not reserve virtual IPs in charon's pool",
        "charon could not be told which virtual IPs are in use on other gateways, so it may lease them "
        "again. gossipsa retries within a minute.",
        action="If it persists, check that charon is running with the `ha` plugin: `gossipsa doctor`.",
    ),
)

_FAILOVER = (
    EventKind(
        "takeover-begun",
        "info",
        "started taking over the clients of {gateway}",
        "This gateway started taking over clients of a dead gateway.",
    ),
    EventKind(
        "takeover-progress",
        "info",
        "takeover in progress",
        "Reported every second during a takeover, with the numbers of clients that are done, waiting and "
        "failed.",
    ),
    EventKind(
        "takeover-vetoed",
        "warning",
        "did not take over from {gateway}: its IKE daemon still answers",
        "A gateway was declared dead, but its IKE daemon answers liveness probes, so it keeps its clients.",
        action="Check gossipsa on that gateway, and the mesh port between the two. Its clients get no "
        "fresh copies meanwhile.",
    ),
    EventKind(
        "clients-left-behind",
        "warning",
        "cannot take over some clients of {gateway}",
        "This gateway cannot take over some clients of a dead gateway. The detail gives the reasons. "
        "Another standby may have taken them.",
        action="`gossipsa status` shows whether clients are without service. Fix the reasons: see "
        "[unprotected clients](../troubleshooting.md#unprotected-clients).",
    ),
    EventKind(
        "claim-unanswered",
        "info",
        "another replica did not answer the claim",
        "Another replica did not answer this gateway's claim to a client in time. The takeover continues "
        "without it.",
    ),
    EventKind(
        "claim-refused",
        "warning",
        "refused an invalid claim from {gateway}",
        "A gateway claimed a client in the name of a different daemon instance. The claim was refused.",
        action="If it persists, investigate that gateway: it is faulty or compromised.",
        is_repeated=True,
    ),
    EventKind(
        "redirect-sent",
        "info",
        "was contacted for its move from {gateway}",
        "The new owner sent its first IKE request to a client. This is a redirect (a MOBIKE address update), "
        "unless the client uses a service address.",
    ),
    EventKind(
        "redirect-unsent",
        "error",
        "could not be contacted for its move from {gateway}",
        "The host refused to send a redirect to a client. It is retried.",
        action="Check the route to the client, the firewall's output chain and `[ike] addresses`.",
    ),
    EventKind(
        "client-forwarding",
        "info",
        "has traffic through the service address taken from {gateway}",
        "The client's SAs are active in the kernel, because packets for its service address arrive at this "
        "gateway. `client-moved` follows when the client has answered an IKE request.",
    ),
    EventKind(
        "client-moved",
        "info",
        "was taken over from {gateway}",
        "A client answered with an authenticated message, and this gateway is now its owner.",
    ),
    EventKind(
        "client-activated",
        "info",
        "has traffic again after the move from {gateway}",
        "The client's SAs are active in the kernel, and its traffic flows through this gateway. In a large "
        "takeover charon gets the client later, and `client-imported` follows.",
    ),
    EventKind(
        "client-imported",
        "info",
        "was imported into charon",
        "charon now has a client that only the kernel had carried since its takeover.",
    ),
    EventKind(
        "import-failed",
        "warning",
        "could not be imported into charon yet",
        "charon did not import a client that only the kernel carries, after a takeover or a restart of "
        "charon. gossipsa retries. The client may have no traffic meanwhile.",
        action="Check that charon is running and responsive, and read its log.",
    ),
    EventKind(
        "client-not-imported",
        "warning",
        "cannot be imported into charon",
        "A client that only the kernel had carried since its takeover cannot be imported into charon, and "
        "is released so that a standby takes it over.",
        action="Nothing, if the client has reconnected or `gossipsa explain CLIENT` shows a new owner. "
        "Otherwise fix the cause that the detail names.",
    ),
    EventKind(
        "activation-failed",
        "warning",
        "could not be activated in charon",
        "A client was taken over, but activating it in charon or the kernel failed. Its traffic may flow "
        "while its IKE messages go unanswered. gossipsa tries again four times.",
        action="Check the accompanying `client-failed` event and charon's log. The client may have to "
        "reconnect.",
    ),
    EventKind(
        "client-silent",
        "warning",
        "did not answer during its move from {gateway}",
        "A client did not answer any transmission of the redirect. It may be offline, or behind a NAT or "
        "firewall that drops packets from this gateway.",
        action="If the client was online, protect it with a service address or the client agent.",
    ),
    EventKind(
        "client-refused",
        "warning",
        "refused the redirect away from {gateway}",
        "A client answered the redirect, but did not accept the new gateway address.",
        action="Enable MOBIKE on the client, or protect it with a service address.",
    ),
    EventKind(
        "client-held",
        "warning",
        "could not be taken over from {gateway}; will be retried",
        "A takeover of a client failed. It is retried every `[takeover] hold_retry_ms`, and as soon as "
        "the client sends a packet here.",
        action="`gossipsa explain CLIENT` shows the cause.",
    ),
    EventKind(
        "client-given-up",
        "warning",
        "was given up after the failure of {gateway}",
        "A client could not be taken over within `[takeover] hold_ms`, so its state was dropped.",
        action="The client has to reconnect. Earlier events for the client show the cause.",
    ),
    EventKind(
        "client-failed",
        "warning",
        "could not be installed in charon or the kernel",
        "Installing, activating or removing a client failed. The detail has the error.",
        action="Run `gossipsa doctor`, and check charon's log.",
    ),
    EventKind(
        "record-unusable",
        "warning",
        "has a copy that cannot be used here",
        "A client's copy cannot be used on this gateway, for example because of an unsupported algorithm. "
        "The detail has the reason.",
        action="Check the connection's proposals, and that all gateways run the same version.",
    ),
    EventKind(
        "client-yielded",
        "info",
        "was left to another gateway",
        "Another gateway has a newer claim to a client, so this gateway removed the client without "
        "sending a DELETE.",
    ),
    EventKind(
        "owner-contested",
        "warning",
        "is also claimed by {gateway}",
        "Two gateways both consider themselves a client's owner, usually after a network partition. The "
        "gateway to which the client sends its packets keeps it.",
        action="Nothing, if it follows a partition. `gossipsa explain CLIENT` shows the outcome.",
    ),
    EventKind(
        "owner-asserted",
        "info",
        "stays here, although {gateway} claimed it",
        "A client that two gateways claimed is using this gateway, which remains its owner.",
    ),
    EventKind(
        "client-astray",
        "info",
        "sent IKE to a replica; its owner {gateway} was notified",
        "A client sent an IKE message to a gateway that only holds its copy, as clients do after changing "
        "networks. The owner is notified and reclaims the client. This is harmless.",
    ),
    EventKind(
        "client-ahead",
        "info",
        "was ahead of its copy; corrected",
        "A client had completed an IKE exchange with its former owner that was not in the copy. gossipsa "
        "catches up. This is harmless.",
    ),
    EventKind(
        "request-unexpected",
        "info",
        "sent an IKE request that charon does not expect yet",
        "charon could not be given the message ID that a client uses next. It is corrected when the "
        "client retransmits its request.",
    ),
    EventKind(
        "answer-lost",
        "info",
        "repeated a request that its former owner had answered",
        "A client retransmitted a request because the former owner's response never arrived. It gets a "
        "new response. This is harmless.",
    ),
    EventKind(
        "ticket-taken",
        "info",
        "presented its ticket, because {gateway} does not answer",
        "A client agent presented a valid ticket, so this gateway takes the client over.",
    ),
    EventKind(
        "ticket-refused",
        "warning",
        "refused a ticket issued by {gateway}",
        "A ticket was presented by a host that could not prove that the ticket is its own.",
        action="Nothing, if it is rare. Repeated events suggest that a captured ticket is being replayed, "
        "which gains the sender nothing.",
    ),
)

_PLANNED_MOVES = (
    EventKind(
        "draining",
        "info",
        "started draining",
        "This gateway started moving its clients away, and takes none over. The detail gives the reason.",
    ),
    EventKind(
        "drained", "info", "is drained: no clients are left", "A draining gateway has no clients left."
    ),
    EventKind(
        "undrained", "info", "stopped draining", "This gateway holds copies and takes clients over again."
    ),
    EventKind(
        "drill-passed",
        "info",
        "carried the test traffic of a drill",
        "A standby carried a synthetic client of this gateway. A repeated result is not reported again.",
    ),
    EventKind(
        "drill-failed",
        "warning",
        "lost the test traffic of a drill",
        "A standby did not carry a synthetic client of this gateway. Real clients would lose their traffic.",
        action="Apply the fix in the detail, and run `gossipsa verify`.",
    ),
    EventKind(
        "drill-not-checked",
        "warning",
        "could not be tested with a drill",
        "A drill could not run, so it is unknown whether the standby would carry this gateway's clients.",
        action="Apply the fix in the detail, and run `gossipsa verify`.",
    ),
    EventKind(
        "track-failed",
        "warning",
        "has a failed check",
        "A check of `[track]` has failed. The gateway drains if another gateway has fewer failed checks.",
        action="Repair the link, route, host or service that the detail names.",
    ),
    EventKind(
        "track-held-back",
        "warning",
        "keeps its clients: no gateway is healthier",
        "A check of `[track]` has failed, but this gateway stays in service, because no other gateway has "
        "fewer failed checks.",
        action="Look for a fault that all gateways share. Clients may be without service.",
    ),
    EventKind(
        "track-recovered",
        "info",
        "has a check that passes again",
        "A failed check of `[track]` has passed for its whole up delay.",
    ),
    EventKind(
        "client-handed-over",
        "info",
        "was moved to {gateway} (planned)",
        "A planned move of a client to another gateway completed.",
    ),
    EventKind(
        "client-kept",
        "info",
        "stayed here: its planned move ended",
        "A planned move ended with the client still on this gateway. The detail says how it ended: "
        "`answered`, `unanswered`, `gave up`, `cancelled` or `target lost`.",
    ),
    EventKind(
        "handover-failed",
        "warning",
        "could not be moved to {gateway}, and is being reclaimed",
        "A planned move failed after the client may have been redirected. This gateway reclaims the client.",
        action="`gossipsa explain CLIENT` shows the cause. Run `gossipsa doctor` to check the target "
        "gateway.",
    ),
    EventKind(
        "freeze-failed",
        "warning",
        "cannot pause rekeys during planned moves",
        "The kernel refused the filter that keeps clients from rekeying during a move. Moves continue, "
        "but a client that rekeys at that moment may have to reconnect.",
        action="Use a kernel with nftables (`CONFIG_NF_TABLES_INET`), and let it load `nf_tables`.",
    ),
    EventKind(
        "reconnect-requested",
        "warning",
        "was told to reconnect",
        "A client was sent an RFC 5685 REDIRECT, because its session cannot be continued, or `gossipsa drain "
        "--reconnect` cannot move it. It authenticates again, and may get another virtual IP.",
        action="Remove the cause that the detail names, so that the next move keeps the session.",
    ),
    EventKind(
        "handover-caught-up",
        "info",
        "rekeyed during its move from {gateway}; the new keys are used",
        "A client rekeyed with its former owner during a move. This gateway uses the new keys.",
    ),
    EventKind(
        "handover-out-of-step",
        "info",
        "rekeyed during its move from {gateway}; the new keys cannot be used yet",
        "A client rekeyed with its former owner during a move, and this gateway cannot use the new keys. "
        "It continues with the older state, and the client may have to reconnect.",
    ),
)

_SEQUENCE_NUMBERS = (
    EventKind(
        "client-rekeyed",
        "info",
        "has new ESP keys",
        "A client has a new CHILD_SA, usually from a rekey. After a takeover, this means that the keys which "
        "the former owner knew are being replaced.",
    ),
    EventKind(
        "rekey-skipped",
        "info",
        "was not rekeyed: it refuses rekeys from the gateway",
        "The client is Windows behind a NAT, which refuses a rekey that the gateway starts. It keeps its "
        "keys until it rekeys by itself.",
    ),
    EventKind(
        "rekey-overdue",
        "warning",
        "still uses its keys from before the takeover",
        "A client still uses its old keys a minute after gossipsa asked for a rekey. If those keys have no "
        "sequence numbers left, this is reported after 45 s or a refusal, and their CHILD_SAs are "
        "deleted. A client that supports it is told to reconnect instead.",
        action="If charon logs `CHILD_SA rekeying failed`, the client refuses the rekey, usually because "
        "`esp_proposals` has a key exchange that it does not accept.",
    ),
    EventKind(
        "rekey-refused",
        "warning",
        "could not be rekeyed: charon refused",
        "charon refused or did not answer a request to rekey a client.",
        action="Check the error in the detail and charon's log.",
    ),
    EventKind(
        "no-lane",
        "warning",
        "has no sequence numbers reserved here, and must be rekeyed first",
        "This gateway has no lane (reserved range of ESP sequence numbers) for one of a client's keys. It "
        "sends nothing under that key, and rekeys the client. For Windows behind a NAT, it deletes the "
        "CHILD_SA instead, so that the client creates a new one.",
        action="Nothing, unless `rekey-overdue` follows.",
    ),
    EventKind(
        "fence-near",
        "info",
        "is close to its packet limit, and is being rekeyed",
        "An SA is close to the end of the sequence numbers reserved for this gateway. gossipsa requests a "
        "rekey.",
    ),
    EventKind(
        "fence-hit",
        "warning",
        "reached its packet limit",
        "An SA used up the sequence numbers reserved for this gateway before the client rekeyed. The "
        "kernel stopped the SA, so that no number is used twice.",
        action="Look in charon's log for why the rekey failed. The client may have to reconnect.",
    ),
    EventKind(
        "fence-refused",
        "warning",
        "could not be given a packet limit",
        "The kernel refused to set the packet limit on an SA that is approaching sequence numbers "
        "reserved for the standbys. It is retried.",
        action="Rekey the client with `swanctl --rekey`, and check the error in the detail.",
    ),
    EventKind(
        "move-refused",
        "warning",
        "could not be switched to new sequence numbers",
        "An SA could not be advanced to another range of sequence numbers. A kernel error is retried.",
        action="If the client has no traffic, rekey it with `swanctl --rekey`.",
    ),
    EventKind(
        "window-open",
        "info",
        "could not have its replay window advanced",
        "The replay window could not be advanced past the packets that the former owner received. Those "
        "packets can be replayed until the client is rekeyed.",
    ),
    EventKind(
        "counters-unread",
        "warning",
        "cannot read sequence numbers from the kernel",
        "Listing the kernel's SAs failed, so the replicas' sequence numbers are not being updated. It is "
        "retried.",
        action="Check the error in the detail, and run `gossipsa doctor`.",
    ),
    EventKind(
        "esp-offload-unusable",
        "warning",
        "the kernel reuses ESP sequence numbers",
        "The kernel encrypted several packets with the same sequence number. This Linux bug occurs with "
        "ESP offload on virtual machines, with or without gossipsa, and breaks the encryption.",
        action="Unload `esp4_offload` and `esp6_offload` (`gossipsa check` prints the commands), and "
        "rekey all clients.",
    ),
)

_SERVICE_ADDRESSES = (
    EventKind(
        "address-held",
        "info",
        "now holds a service address",
        "This gateway added a service address. The detail has the address and the reason.",
    ),
    EventKind(
        "address-left",
        "info",
        "released a service address",
        "This gateway removed a service address, which another gateway now holds.",
    ),
    EventKind(
        "address-vetoed",
        "info",
        "did not take over a service address: {gateway} is still reachable",
        "A takeover of a service address was called off, because the address or its holder still answers.",
    ),
    EventKind(
        "address-kept",
        "info",
        "kept a service address that {gateway} had claimed",
        "Another gateway took a service address, but the clients stayed here, so this gateway keeps it.",
    ),
    EventKind(
        "address-contested",
        "warning",
        "holds the same service address as {gateway}",
        "Two gateways held the same service address, usually after a network partition. One of them "
        "releases it.",
        action="Check the mesh connectivity between the two. `gossipsa addresses` shows the holder.",
    ),
    EventKind(
        "address-failed",
        "warning",
        "could not add or remove a service address",
        "The host could not add, announce or remove a service address. The detail has the error.",
        action='Check `[addresses] interface`. With `by = "command"`, run the command by hand.',
    ),
)

_HOST = (
    EventKind(
        "ike-daemon-started",
        "info",
        "charon is running",
        "gossipsa connected to charon. The detail says whether it is the same process as before or a new "
        "one.",
    ),
    EventKind(
        "ike-daemon-stopped",
        "warning",
        "charon stopped",
        "charon stopped or crashed. If it is not back within `[takeover] ike_daemon_absence_ms`, this "
        "gateway moves its clients to others.",
        action="Start strongSwan, and check its log.",
    ),
    EventKind(
        "client-restored",
        "info",
        "was restored into the restarted charon",
        "After charon restarted, a client was put back into it without reconnecting.",
    ),
    EventKind(
        "client-lost",
        "warning",
        "was lost when charon restarted",
        "After charon restarted, a client could not be restored: the kernel no longer had its SAs, or all "
        "retries failed. A standby takes it over.",
        action="Nothing, if `gossipsa explain CLIENT` shows a new owner. Drain a gateway before you "
        "restart charon.",
    ),
    EventKind(
        "client-adopted",
        "info",
        "was found again after gossipsa restarted",
        "After gossipsa started, it found a client that charon and the kernel still serve, and resumed "
        "replicating it.",
    ),
    EventKind(
        "client-released",
        "info",
        "was cleaned up after gossipsa restarted",
        "A client of an earlier instance is no longer here. Its leftovers were removed, and its replicas "
        "were notified.",
    ),
    EventKind(
        "adoption-failed",
        "warning",
        "could not list the existing clients",
        "After gossipsa started, it could not find out which clients charon and the kernel still serve.",
        action="Check that charon is running and that `[ike] vici_path` is correct: `gossipsa doctor`.",
    ),
    EventKind(
        "unused-routes-deleted",
        "info",
        "deleted stale client routes",
        "Routes that an earlier instance added for clients that are no longer here were deleted.",
    ),
    EventKind(
        "route-refused",
        "warning",
        "could not add or delete a client route",
        "The kernel refused to add or delete the route for a client's virtual IP. Traffic to the client "
        "may go to the wrong gateway.",
        action="Check the error in the detail, `[kernel] routing_table`, and `ip route show proto 118`.",
    ),
    EventKind(
        "host-repaired",
        "warning",
        "restored what was deleted from the kernel",
        "Routes, rules, addresses, policies or SAs were deleted by another program, or vanished with a link. "
        "They are back. The detail names their kind.",
        action="If this recurs, find the program. For systemd-networkd, set `ManageForeignRoutes=no`.",
    ),
    EventKind(
        "repair-failed",
        "error",
        "cannot restore what was deleted from the kernel",
        "Routes, rules, addresses, policies or SAs have been missing for 2 s, so clients may have no "
        "traffic. `gossipsa status` shows this until they are back.",
        action="Remove the cause that the detail gives. A client without SAs may have to reconnect.",
    ),
    EventKind(
        "guard-refused",
        "warning",
        "could not install a guard against cleartext traffic",
        "The kernel refused a guard: a route or policy that keeps traffic for a client on another gateway "
        "from leaving unencrypted.",
        action="Check the error in the detail, and run `gossipsa doctor`. Make sure that your firewall "
        "drops unencrypted traffic to client networks.",
    ),
    EventKind(
        "connections-unreplicated",
        "info",
        "has connections that are not replicated",
        "Connection tracking entries of this gateway's clients did not reach a replica, so those connections "
        "may break in a failover. The detail has the cause. Each cause is reported at most once a minute, "
        "with the number of entries and the latest client.",
        action="See docs/connections.md.",
    ),
    EventKind(
        "connections-refused",
        "warning",
        "has connections that this replica refused",
        "This replica did not store connection tracking entries that a client's owner sent. Each cause is "
        "reported at most once a minute, with the number of entries and the latest client.",
        action="Use the same `[addresses] nat` and `[connections]` settings on all gateways.",
    ),
    EventKind(
        "connections-unwritten",
        "warning",
        "lost connections in the takeover",
        "The kernel refused connection tracking entries of an arriving client. The tunnel is not affected.",
        action="Check the error in the detail, and compare `net.netfilter.nf_conntrack_count` with "
        "`net.netfilter.nf_conntrack_max`.",
    ),
    EventKind(
        "connection-events-lost",
        "info",
        "missed changes of connections",
        "Connections changed faster than gossipsa could read the kernel's events. It lists the whole table "
        "to catch up.",
        is_repeated=True,
    ),
    EventKind(
        "connection-tracking-failed",
        "warning",
        "cannot read the connection tracking table",
        "The kernel tracks connections, but gossipsa cannot read or write them. Tunnels still fail over, but "
        "connections through a stateful firewall or NAT do not. gossipsa tries again every minute.",
        action="Check the error in the detail, and load the kernel module `nf_conntrack_netlink`.",
    ),
    EventKind(
        "unblock-refused",
        "warning",
        "is still blocked in the kernel",
        "The policy that blocks a client's traffic during a takeover could not be removed, so the client "
        "has no traffic.",
        action="Check the error in the detail, and look for `action block` in `ip xfrm policy`.",
    ),
    EventKind(
        "undo-incomplete",
        "warning",
        "could not be fully removed after a failed takeover",
        "After a failed takeover, some of a client's SAs, policies or routes could not be removed.",
        action="Check the error in the detail, and look for leftovers with `ip xfrm policy` and `ip route "
        "show proto 118`.",
    ),
    EventKind(
        "effect-refused",
        "warning",
        "could not be changed: the kernel queue is full",
        "A change to a client's SAs, policies or routes was dropped, because too many changes are waiting.",
        action="charon or the kernel is stuck or overloaded. Check the metric `gossipsa_effects_waiting` "
        "and the host's load.",
    ),
)

_DAEMON = (
    EventKind("daemon-started", "info", "gossipsa started", "The daemon started."),
    EventKind(
        "daemon-stopping",
        "info",
        "gossipsa is stopping",
        "The daemon is stopping. The detail gives the reason.",
    ),
    EventKind(
        "reloaded",
        "info",
        "reloaded its configuration",
        "The configuration was reloaded. The detail lists what changed.",
    ),
    EventKind(
        "reload-refused",
        "warning",
        "could not reload its configuration",
        "The configuration or a file that it names is invalid. The daemon keeps its previous settings.",
        action="Correct the error in the detail, run `gossipsa check`, and reload again.",
    ),
    EventKind(
        "restart-needed",
        "warning",
        "needs a restart to apply changed settings",
        "A reload found changes that take effect only after a restart. The detail lists them.",
        action="Run `gossipsa restart`.",
    ),
    EventKind(
        "check-failed",
        "warning",
        "a self-check found a fault",
        "The periodic self-check found a problem or a warning. The detail has the cause and the remedy.",
        action="Run `gossipsa doctor`.",
    ),
    EventKind(
        "request-failed",
        "error",
        "a request failed with an internal error",
        "An admin request, a metrics request, or a query or connection from another gateway failed "
        "unexpectedly. Only that request was affected.",
        action="Report it as a bug. The detail has the error's type and source line.",
        is_repeated=True,
    ),
    EventKind(
        "metrics-failed",
        "warning",
        "cannot serve metrics",
        "The daemon cannot listen on `[metrics] listen`.",
        action="Free the port or correct the address, then reload.",
    ),
    EventKind(
        "state-write-failed",
        "warning",
        "could not write its state directory",
        "A file in `[gateway] state_directory` could not be written. A restart would lose recent state, "
        "such as a newer trust list.",
        action="Check the free space and the permissions.",
    ),
    EventKind(
        "lines-dropped",
        "warning",
        "is dropping log lines",
        "The log or the events file cannot be written, so lines are lost.",
        action="Check the free space, and the program that reads the log.",
    ),
    EventKind(
        "lines-written-again",
        "info",
        "can write its log again",
        "The log or the events file can be written again. The detail says how many lines were lost.",
    ),
)

_RADIUS = (
    EventKind(
        "radius-session-expired",
        "info",
        "reached its Session-Timeout",
        "A moved client has reached the Session-Timeout of its RADIUS session, and is being disconnected.",
    ),
    EventKind(
        "radius-session-stopped",
        "info",
        "has no owner; its RADIUS session was stopped",
        "No gateway serves the client, so this gateway sends the Stop of its RADIUS session.",
    ),
    EventKind(
        "radius-session-restarted",
        "info",
        "got a new RADIUS session",
        "A client was taken over after the Stop of its RADIUS session, so a new session was started.",
    ),
    EventKind(
        "radius-unanswered",
        "warning",
        "gets no answer from its RADIUS servers",
        "No server answered an accounting request of gossipsa. It is retried for a day, and clients stay "
        "connected.",
        action="Check that the server is running, and accepts this gateway as a client with this secret.",
        is_repeated=True,
    ),
    EventKind(
        "radius-request-dropped",
        "error",
        "gave up on a RADIUS request",
        "An accounting request was discarded, so its session may stay open on the server.",
        action="Repair the RADIUS server, and close its stale sessions.",
        is_repeated=True,
    ),
    EventKind(
        "radius-capture-failed",
        "error",
        "cannot observe RADIUS packets",
        "gossipsa cannot learn RADIUS sessions, so accounting and Session-Timeout would not survive a move.",
        action="Give gossipsa CAP_NET_RAW and CAP_NET_ADMIN, and allow AF_PACKET sockets, as its unit does.",
    ),
)

GROUPS = {
    "Gateways and the mesh": _MEMBERSHIP,
    "Mesh identities and trust": _TRUST,
    "Mesh traffic": _MESH_TRAFFIC,
    "Clients and their copies": _REPLICATION,
    "Failover": _FAILOVER,
    "Planned moves": _PLANNED_MOVES,
    "Sequence numbers and rekeying": _SEQUENCE_NUMBERS,
    "Service addresses": _SERVICE_ADDRESSES,
    "RADIUS": _RADIUS,
    "charon and the kernel": _HOST,
    "The daemon": _DAEMON,
}
"""By heading in the reference."""
EVENTS = {kind.name: kind for group in GROUPS.values() for kind in group}
