"""The events about service addresses, charon, the kernel and the daemon itself."""

from gossipsa.daemon.declarations import EventKind

SERVICE_ADDRESSES = (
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
        "address-unreachable",
        "warning",
        "probes of a service address fail",
        "Other gateways no longer reach an address that this gateway holds. If its clients' packets have "
        "stopped too, the address is passed on once, to the standby that the event names. It returns if it "
        "cannot be reached there either.",
        action="Check all gateways' firewalls, and any routing daemon and provider's prefix filter.",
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

HOST = (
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
        action="Nothing, if `gossipsa explain CLIENT` shows a new owner. Restart strongSwan through "
        "systemd, which moves the clients first.",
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
        "was released to its standbys",
        "This gateway no longer serves a client, for the reason in the detail. Its SAs were removed, and its "
        "replicas were notified.",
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
        "The kernel refused to add or delete the route for a client's virtual IP or for a pool. Traffic to "
        "clients may go to the wrong gateway.",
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

DAEMON = (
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
