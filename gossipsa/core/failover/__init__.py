"""Failover: decides which gateway serves each client, and moves clients between gateways.

docs/internals/failover.md explains the design and defines the rule labels (R0 to R15, J1 to J9) that comments
cite. This package does no IO. Its components receive inputs and the current time, and put effects, mesh
messages and events into the `Outbox`. `core/clients/parts.py` constructs them.

Start with `takeover/serving.py`, which decides whether this gateway may serve a client now.

Then read `state/states.py`. Each client has a state machine, whose data is a `ClientContext`. A component
calls `ClientContexts.fire(context, event)`. `states.TRANSITIONS` gives the next state, and the method that a
component has bound to that state with `when_entered` runs next.

The takeover of an armed client, with the event that each step logs:

    before the failure, prepare     Arming.finish
    the owner is declared dead      Coordinator.gateway_failed
    its charon is silent too        DeadGateways._judge           takeover-begun, or takeover-vetoed
    ask the other replicas          GroupClaim
    send the SAs to the kernel      GroupTakeovers._forward       clients-forwarding
    contact the client              Takeovers._redirect_ready     redirect-sent
    it answers, or is presumed      Coordinator.ike_received, why_not_serve
    become the owner                Installs.commit               client-moved, client-presumed
    watch its message IDs, timers   NotificationRouter.client_committed
    import it into charon           the reconciler                client-imported
    rekey the CHILD_SAs             PacedRekeys.tick, OwnClients  client-rekeyed

Any other client is claimed and installed by itself, and gets its traffic only after the commit:

    wait for nearer replicas        PendingTakeovers.take
    ask the other replicas          Claims._claim
    install, outbound blocked       Takeovers._install            record-unusable, if that is impossible
    send the redirect               Takeovers._redirect           redirect-sent; client-silent, client-held
    add the route, unblock          Takeovers._serve              client-activated

The layers, from the top. Each imports only from those below it, and its docstring lists its modules:

    repair          owned clients that are not served
    switchover      drains, failbacks and reclaims
    recovery        restarts, and imports that fail
    ends            ended sessions
    ownership       records, and rival owners
    coordinator     turns inputs into state machine events
    hot_standby     arming, and the takeover of groups: the main path of a failover
    protection      whether a client would fail over
    takeover        the takeover of one client
    virtual_ips     reservations and routes
    keys            ESP sequence numbers, rekeys and lifetimes
    message_ids     IKE message IDs
    state           the state machine, and what all components share

A component calls the components below it, which its constructor gets. For a fact about a higher layer, it
reads the shared state (`state/part.py`). To make a higher layer act, it sends one of the notifications in
`state/notifications.py`, which `core/clients/notification_router.py` handles.

Identifiers use the words of the manual (docs/concepts.md has the glossary), and these:

    boot                an instance ID, under the name that the Python API and the JSON output give it
    hear, heard         to receive a message; a client is heard when authentic ESP or IKE arrives
    redirect quietly    to redirect a client first, and install it only after the response
    twin                a record with the same IKE_SA under another client ID
"""
