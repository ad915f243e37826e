"""Failover: decides which gateway serves each client, and moves clients between gateways.

docs/internals/failover.md explains the design and defines the rule labels (R0 to R15, J1 to J9) that comments
cite. This package does no IO. Its components receive inputs and the current time, and put effects, mesh
messages and events into the `Outbox`. `core/parts.py` constructs them.

Start with `states.py`. Each client has a state machine, whose data is in `client_context.py`. A component
calls `ClientContexts.fire(context, event)`. `states.TRANSITIONS` gives the next state, and the method that a
component has bound to that state with `when_entered` runs next.

The takeover of an armed client, with the event that each step logs:

    before the failure, prepare     Arming.finish
    the owner is declared dead      Coordinator.gateway_failed
    its charon is silent too        DeadGateways._judge           takeover-begun, or takeover-vetoed
    ask the other replicas          GroupClaim
    send the SAs to the kernel      GroupTakeovers._forward       clients-forwarding
    contact the client              Takeovers._redirect_ready     redirect-sent
    it answers, or is presumed      Coordinator.ike_received, Presuming.is_due
    become the owner                Installs.commit               client-moved, client-presumed
    import it into charon           the reconciler                client-imported
    rekey the CHILD_SAs             PacedRekeys.tick, OwnClients  client-rekeyed

Any other client is claimed and installed by itself, and gets its traffic only after the commit:

    wait for nearer replicas        PendingTakeovers.take
    ask the other replicas          Claims._claim
    install, outbound blocked       Takeovers._install            record-unusable, if that is impossible
    send the redirect               Takeovers._redirect           redirect-sent; client-silent, client-held
    add the route, unblock          Takeovers._serve              client-activated

The modules, by topic:

    State machine
        states                 states, events and transitions
        client_context         all state of one client
        _attempt, _move        its data during a takeover, and during a switchover or a reclaim
        client_contexts        runs the state machine and the per-client timers
        part                   the components' base class and shared objects
    Takeover
        coordinator            turns inputs into state machine events
        dead_gateways          probes a dead gateway's IKE daemon before its clients are touched
        priority               which replica goes first, and which client
        claims                 agreement among the replicas
        takeovers              the actions of the takeover states
        slots                  how many takeovers run at a time
        retries                a takeover that does not succeed
        installing             installs and removes a client's SAs
        activation_retries     repeats an activation that the IKE daemon has failed
        numbers                ESP sequence numbers, and the rekey after a takeover
        notices                batches per-client mesh messages
    Hot standby
        _arming                prepares each copy's takeover before the failure
        _groups                restores the traffic of armed clients, ahead of their own takeovers
        _group_claims          one claim for a group
        _bursts                sends a group's redirects
    Clients that do not answer
        _presuming             when the holder of an address owns a client without its answer
        _quiet_clients         confirms a client that wakes up, and suspends the rekey of one that sleeps
        _stale_copies          corrects a presumed owner whose copy is outdated
        _custody               keeps a record replicated while its client has no owner
    Reaching the client
        _isolation, _contact   whether this gateway is cut off, and whether a client may be contacted
        redirect               the MOBIKE address update and its response
        advertised_addresses   which gateway addresses a client is given
        pinholes               NAT pinholes that the client agent keeps open
        used_message_ids       brings a client to the message ID of the IKE daemon's next request
        message_id_sync        makes the IKE daemon accept the client's next request
        _relays                finds a client that roamed while it had no owner
        _last_resort           tells a client to reconnect (RFC 5685)
    Records and ownership
        own_clients            the owner's side: records follow the IKE daemon and the kernel
        kept_records           the replica's side: stores copies, handles ownership announcements
        _imports               owned clients that the IKE daemon lacks, and imports that keep failing
        _departures            keeps a former client's record until another IKE daemon has the client
        announcer              announces a new owner
        conflict               two gateways own one client
        connections            one peer has several connections, or has reconnected
        late_rekeys            a former owner answered an IKE_SA rekey after the takeover
    Switchover and reclaim
        planned_moves          selects clients for a drain, a failback or a manual move
        handovers              the owner's side of a switchover
        _freezes, _exchanges   keep a client from rekeying during a planned move
        reclaim                brings back a client that another gateway may have redirected
        stray_clients          notices clients that send to a replica while their owner is alive
    Restarts
        adoption               adopts or releases the previous instance's clients
        recovery_source        returns records to a restarted owner
        redirected_owners      remembers across restarts whose clients were redirected
    Routes and virtual IPs
        route_generations      makes a reconnected client's route win over a stale one
        unused_routes          withdraws routes that the previous instance left
        address_book           reports virtual IPs in use to their home gateway
        kept_addresses         reserves those virtual IPs in the IKE daemon
    Whether a client is protected
        eligibility            at a replica: could the client be taken over here?
        unchecked_copies       at a replica: copies that have not been checked yet
        protection             at the owner: obstacles that no replica can see
        eligibility_reports    at the owner: logs changes in protection

Some identifiers use other words than the manual (docs/concepts.md has the glossary):

    case                a `ClientContext`, in the parameters of public methods
    boot                an instance: one run of the daemon
    holder, taker       a replica or a `GatewayInstance`; the standby that takes a client over
    call, tell, obey    to redirect a client; a client that obeyed has confirmed the redirect
    hear, heard         to receive a message; a client is heard when authentic ESP or IKE arrives
    kept                a copy of another gateway's record
    handover, move      a switchover
    brought             restored from a client's ticket
    found               adopted from the IKE daemon after a restart
    call quietly        redirected first, and installed only after the response
    twin                a record with the same IKE_SA under another client ID
    door, way test      NAT pinhole; path probe
"""
