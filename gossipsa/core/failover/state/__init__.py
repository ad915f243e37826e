"""Each client's state machine and data, and what all components share. This is the lowest layer.

The modules:

    states                 states, events and transitions
    client_context         all state of one client
    client_contexts        runs the state machine and the per-client timers
    attempt                a client's data during a takeover
    move                   a client's data during a switchover or a reclaim
    part                   the components' base class and shared objects
    notifications          every call from a component to a higher layer
    departure_table        former clients that no other IKE daemon is known to have
    exchanges              the IKE exchanges that are in flight
    address_stops          brings a service address's clients to rest before it moves
    notices                batches per-client mesh messages
    isolation              whether this gateway is cut off
    contact                whether a client may be contacted
    rekeying               whether a client is rekeyed now
    advertised_addresses   which gateway addresses a client is given
    redirect               the MOBIKE address update and its response
    client_label           names a client in an event
"""
