"""The takeover of one client, from the owner's failure to the commit, with its retries.

The modules:

    serving                whether this gateway may serve a client now, and why not
    serving_facts          what that decision may know
    takeovers              the actions of the takeover states
    claims                 agreement among the replicas
    slots                  how many takeovers run at a time
    retries                a takeover that does not succeed
    priority               which replica goes first, and which client
    dead_gateways          probes a dead gateway's IKE daemon before its clients are touched
    installing             installs and removes a client's SAs
    activation_retries     repeats an activation that the IKE daemon has failed
    late_rekeys            a former owner answered an IKE_SA rekey after the takeover
    reinstallations        whether an owned client may be taken over again, and how
    pinholes               NAT pinholes that the client agent keeps open
    last_resort            tells a client to reconnect (RFC 5685)
    announcer              announces a new owner
    sleepers               clients of a routed address that are silent since their owner failed
    standing_by            clients whose agents want to be asked for their tickets
    redirected_owners      remembers across restarts whose clients were redirected
"""
