"""The events about clients: their copies, failovers, planned moves and sequence numbers."""

from gossipsa.daemon.declarations import EventKind

REPLICATION = (
    EventKind(
        "client-connected",
        "info",
        "connected",
        "A client connected to this gateway. The line has its identity, connection and addresses.",
    ),
    EventKind(
        "client-gone",
        "info",
        "disconnected",
        "A client's IKE_SA was deleted. The line has its identity, connection and addresses, and the "
        "[reason](#reasons-for-an-end).",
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
        "A client has a virtual IP that another user's client still uses, on this gateway or another. Only "
        "one of them receives its traffic.",
        action="With `[ike] reserve_leases`, gossipsa disconnects the younger one. Otherwise, do that "
        "yourself. `gossipsa doctor` checks the pools.",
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

FAILOVER = (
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
        "clients-forwarding",
        "info",
        "has traffic for the armed clients of {gateway}",
        "This standby has sent the prepared SAs of `count` clients to its kernel. The events of each client "
        "follow.",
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
        "A client answered with an authenticated message, and this gateway is now its owner. The "
        "detail has its virtual IPs and its identity.",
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
        "A client that only the kernel had carried since its takeover cannot be imported into charon. "
        "A standby takes it over if one can. Otherwise gossipsa retries, and finally tells it to reconnect.",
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
        "client-not-served",
        "warning",
        "is not served",
        "The client is awake, but its packets are dropped, an IKE exchange is stuck, or its SAs differ "
        "between charon and the kernel. The detail says which. gossipsa tries up to two repairs.",
        action="If `client-served-again` does not follow within 30 s, see docs/troubleshooting.md. Unless "
        "another program has changed the firewall or the SAs, please report it as a bug.",
    ),
    EventKind(
        "client-served-again",
        "info",
        "is served again",
        "Ends `client-not-served`. The detail names the last repair.",
    ),
    EventKind(
        "move-not-silent",
        "info",
        "is confirmed and rekeyed after a planned move",
        "A planned move of a service address normally sends its clients nothing. The detail says why this "
        "client is treated as after a failure.",
    ),
    EventKind(
        "client-presumed",
        "info",
        "is quiet, and has followed its service address from {gateway}",
        "The holder of a service address serves a client that has not answered it. The client "
        "keeps its keys until it sends a packet.",
    ),
    EventKind(
        "client-confirmed",
        "info",
        "has answered its new gateway",
        "A client that was quiet during a move has answered. Its rekey follows.",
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
        "A client sent an IKE message to a gateway that only holds its copy, for example after an "
        "interrupted takeover. The owner is notified, and reclaims the client if it is silent there.",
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

PLANNED_MOVES = (
    EventKind(
        "move-requested",
        "info",
        "was asked to move",
        "The operator asked for the move of a client, or of the service address in the detail.",
    ),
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
        "client-handed-over",
        "info",
        "was moved to {gateway} (planned)",
        "A planned move of a client to another gateway completed. The detail has its virtual IPs and its "
        "identity.",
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
        "cannot filter IKE messages",
        "The kernel refused the nftables table in the detail. Without `gossipsa-freeze`, a client that "
        "rekeys during a move may have to reconnect. Without `gossipsa-roaming`, a roaming client may leave "
        "its service address.",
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

SEQUENCE_NUMBERS = (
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
        "packets can be replayed until the client has sent one window of new packets, or is rekeyed.",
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
