/* A takeover that installs SAs directly and imports them later, as a model for Spin (https://spinroot.com).
 *
 * The model has one key of one client on its new owner: the kernel, charon with its queue of HA messages, and
 * gossipsa, which makes one request in each step. Between any two steps, packets flow in both directions, an attacker
 * replays the client's packets, charon works or stalls, and gossipsa, charon or the host dies. takeover.pml shows that
 * the new owner has a lane to itself.
 *
 *   K1  No sequence number is sent twice, or outside the lane.
 *   K2  No ESP is sent before the client has answered the redirect.
 *   K3  No packet for the client leaves unencrypted.
 *   K4  No packet of the client is delivered twice.
 *   K5  When gossipsa and charon have nothing left to do, charon serves the client, or it is released and nothing of
 *       it remains.
 *
 * A restore into a restarted charon takes the steps of an import here. Not modelled: blocks that clients share, and
 * the guards that protect a released client's address.
 *
 * Each rule can be disabled with -DWITHOUT_<rule>. Spin must then find a counterexample: see `python -m formal`.
 */

#ifndef FAULTS
#define FAULTS 2
#endif
#define FAILURES_MAX 2  /* failed imports after which the client is released */
#define FIRST 2         /* the lane. The former owner has used the numbers below it */
#define LAST 4
#define UNLIMITED 9
#define RECORDED 1      /* the former owner has received and replicated the client's packets up to this one */
#define PACKETS 2

#ifdef WITHOUT_MARGIN
#define MARGIN 0
#else
#define MARGIN 1
#endif

mtype = {
    /* gossipsa's next step */
    blocking, adding_policy, adding_sas, redirecting, routing, opening,
    interrupting, interrupting_inbound, reading, deleting, importing, awaiting, limiting, numbering, resuming,
    activating, serving, abandoning, forgetting, confirming,
    cutting_off, removing, clearing, released, dead, adopting,
    /* messages to charon */
    add_client, delete_client
};

/* The kernel */
bit has_sas, has_policy, has_route;
bit are_ours;           /* gossipsa added the SAs, as their reqid shows */
bit is_blocked, is_blocked_inbound;
bit in_flight;          /* a packet has passed the policies, and has no number yet */
byte sent, limit, received;

/* charon */
chan queue = [4] of { mtype };
bit has_client, is_active;

/* gossipsa */
mtype step = blocking;
byte saved_sent, saved_limit, saved_received, failures;

/* The observer */
bit has_answered;
byte highest = FIRST - 1, delivered = RECORDED, faults;

#define IS_SERVED (has_sas && has_policy && has_route && !is_blocked && !is_blocked_inbound && is_active)
#define IS_GONE (!has_sas && !has_policy && !has_route && !is_blocked && !is_blocked_inbound && !has_client)
#ifdef WITHOUT_CONFIRMATION
#define IS_CONFIRMED true
#else
#define IS_CONFIRMED (len(queue) == 0)
#endif
#ifdef WITHOUT_PIN
#define MAY_CLEAR true
#else
#define MAY_CLEAR (len(queue) == 0)
#endif
#ifdef WITHOUT_ADOPTION_CHECK
#define IS_FINISHED true
#else
#define IS_FINISHED (!is_blocked)
#endif

inline delete_sas() {
    has_sas = 0; are_ours = 0; in_flight = 0; sent = 0; limit = 0; received = 0
}

inline forget_saved() {
    saved_sent = 0; saved_limit = 0; saved_received = 0; failures = 0
}

inline unblock() {
    is_blocked = 0; is_blocked_inbound = 0
}

inline charon_dies() {
    do
    :: queue ? _
    :: empty(queue) -> break
    od;
    has_client = 0; is_active = 0
}

active proctype gateway() {
end:
    do
    /* The direct installation: client_installer.py and kernel_only.py */
    :: d_step {
        step == blocking ->
#ifndef WITHOUT_FIRST_BLOCK
        is_blocked = 1;
#endif
        step = adding_policy
    }
    :: d_step { step == adding_policy -> has_policy = 1; step = adding_sas }
    :: d_step {
        step == adding_sas ->
        has_sas = 1; are_ours = 1; sent = FIRST - 1; limit = LAST; received = RECORDED;
#ifdef WITHOUT_LANE
        sent = 0;
#endif
        step = redirecting
    }
    :: d_step { step == redirecting -> has_answered = 1; step = routing }
    :: step == redirecting -> step = cutting_off
    :: d_step { step == routing -> has_route = 1; step = opening }
    :: d_step { step == opening -> unblock(); step = interrupting }

    /* The import: deferred_imports.py */
    :: d_step {
        step == interrupting ->
#ifndef WITHOUT_BLOCK
        is_blocked = 1;
#endif
        step = interrupting_inbound
    }
    :: d_step {
        step == interrupting_inbound ->
#ifndef WITHOUT_INBOUND_BLOCK
        is_blocked_inbound = 1;
#endif
        step = reading
    }
    :: d_step {
        step == reading ->
        saved_limit = limit; saved_received = received;
        saved_sent = (sent + MARGIN < limit -> sent + MARGIN : limit);
        step = deleting
    }
    :: d_step { step == deleting -> delete_sas(); step = importing }
    :: d_step { step == importing -> queue ! add_client; step = awaiting }
    :: d_step { step == awaiting && has_sas -> step = limiting }
    :: d_step {
        step == limiting && has_sas ->
#ifndef WITHOUT_LIMIT
        limit = saved_limit;
#endif
        step = numbering
    }
    :: d_step {
        step == numbering && has_sas ->
#ifndef WITHOUT_NUMBERS
        sent = saved_sent;
#endif
#ifndef WITHOUT_WINDOW
        received = (received > saved_received -> received : saved_received);
#endif
        step = resuming
    }
    :: d_step { step == resuming -> unblock(); step = activating }
    :: d_step { step == activating -> is_active = has_client; forget_saved(); step = serving }
    :: d_step { step == serving && !has_client -> step = interrupting }

    /* A failed import. charon may still carry it out: abandoned_imports.py */
    :: d_step { step == awaiting || step == limiting || step == numbering -> failures++; step = abandoning }
    :: d_step {
        step == abandoning ->
        delete_sas();
#ifdef WITHOUT_STAYING_BLOCKED
        unblock();
#endif
        step = forgetting
    }
    :: d_step { step == forgetting && nfull(queue) -> queue ! delete_client; step = confirming }
    :: d_step { step == confirming && failures < FAILURES_MAX && IS_CONFIRMED -> step = deleting }
    :: d_step { step == confirming && failures == FAILURES_MAX -> step = cutting_off }

    /* The release to the replicas */
    :: d_step { step == cutting_off -> is_blocked = 1; delete_sas(); forget_saved(); step = removing }
    :: d_step { step == removing && nfull(queue) -> queue ! delete_client; has_route = 0; step = clearing }
    :: d_step { step == clearing && MAY_CLEAR -> delete_sas(); has_policy = 0; unblock(); step = released }

    /* The next instance: client_keeper.py */
    :: step == dead -> step = adopting
    :: d_step {
        step == adopting ->
        if
        :: has_sas && has_client && (is_active && sent > 0 || IS_FINISHED) ->
            is_active = 1; has_route = 1; unblock(); step = serving
        :: has_sas && !has_client && are_ours && IS_FINISHED -> has_route = 1; unblock(); step = interrupting
        :: else ->
#ifdef WITHOUT_REMOVAL
            step = released
#else
            step = cutting_off
#endif
        fi
    }

    /* charon replaces the policies with its own. It cannot add SAs that exist, and its SAs count from zero. */
    :: d_step {
        queue ? add_client ->
        if
        :: has_client -> delete_sas()
        :: else
        fi;
        has_client = 1; is_active = 0; has_policy = 1;
        if
        :: !has_sas -> has_sas = 1; limit = UNLIMITED
        :: else
        fi
    }
    :: d_step {
        queue ? delete_client ->
        if
        :: has_client -> delete_sas(); has_policy = 0; has_client = 0; is_active = 0
        :: else
        fi
    }

    /* Packets for the client */
    :: d_step { has_policy && has_sas && !is_blocked && !in_flight -> in_flight = 1 }
    :: d_step {
        in_flight ->
        in_flight = 0;
        if
        :: sent < limit ->
            sent++;
            assert(sent > highest && sent <= LAST);                         /* K1 */
            assert(has_answered);                                           /* K2 */
            highest = sent
        :: else
        fi
    }
    :: d_step { has_route && !has_policy -> assert(is_blocked) }            /* K3 */

    /* The client's oldest packet that the SA accepts, new or replayed. The policies apply after the replay check. */
    :: d_step {
        has_sas && received < PACKETS ->
        received++;
        if
        :: has_policy && !is_blocked_inbound ->
            assert(received > delivered);                                   /* K4 */
            delivered = received
        :: else
        fi
    }

    :: d_step { step == serving && has_client && len(queue) == 0 -> assert(IS_SERVED) }     /* K5 */
    :: d_step { step == released && len(queue) == 0 -> assert(IS_GONE) }                    /* K5 */

    /* gossipsa, charon or the host dies. After a power cut, the next instance has no lane. */
    :: d_step { faults < FAULTS -> faults++; forget_saved(); step = dead }
    :: d_step { faults < FAULTS -> faults++; charon_dies() }
    :: d_step {
        faults < FAULTS ->
        faults++;
        charon_dies(); forget_saved(); delete_sas(); unblock();
        has_policy = 0; has_route = 0; step = dead
    }
    od
}
