/* The steps of gossipsa/backends/reconciler, as a model for Spin (https://spinroot.com).
 *
 * The model has one key of one client on its new owner: the kernel, charon with its queue of HA messages, and
 * gossipsa, which makes one request in each step. Between any two steps, packets flow and are replayed, and either
 * daemon may stall for any time. Each of these counts as a fault: gossipsa, charon or the host dies; an import times
 * out and runs late; a request for SAs fails, before or after it took effect; another program deletes an SA or the
 * block; charon activates a late import together with its segment.
 *
 *   K1  The real key sends no number twice, and none outside this instance's ranges.
 *   K2  It sends nothing before the client has answered, unless another program has deleted the block.
 *   K3  No packet for the client leaves unencrypted, with the same exception.
 *   K4  No packet of the client is delivered twice, with that exception, and unless a new takeover has only the
 *       replicated replay window.
 *   K5  A served client has traffic, or gossipsa knows that it needs a rekey. A released client has no real key,
 *       route or block.
 *
 * takeover.pml shows that an instance has its ranges to itself. Not modelled: the rekey, which starts another key;
 * blocks that clients share; guards; and the imports of older releases.
 *
 * Each rule can be disabled with -DWITHOUT_<rule>. Spin must then find a counterexample: see `python -m formal`.
 */

#ifndef FAULTS
#define FAULTS 3
#endif
#define CREATOR_LAST 1  /* the former owner has used the numbers up to this one. The first range follows */
#define FIRST_LAST 3
#define FOREIGN 4       /* another gateway's lane. The second range follows */
#define SECOND_LAST 5
#define UNLIMITED 7
#define RECORDED 1      /* the former owner has received and replicated the client's packets up to this one */
#define PACKETS 2

#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define MIN(a, b) ((a) < (b) -> (a) : (b))

mtype = {
    /* gossipsa's next step */
    blocking, choosing, adding, staged, routing, unblocking, activating, serving,
    withdrawing, deleting, importing, awaiting, writing, forgetting, jumping,
    cutting_off, removing, clearing, lifting, released, dead,
    /* messages to charon */
    add_client, delete_client,
    /* an SA */
    absent, decoy, real
};

/* The kernel */
mtype outbound = absent, inbound = absent;
byte sent, limit, received;
bit has_policy, has_route, is_blocked;
bit are_ours;                   /* gossipsa added the SAs, as their reqid shows */

/* charon */
chan queue = [4] of { mtype };
bit has_client, is_active;

/* gossipsa */
mtype step = blocking;
byte used, written, window;     /* numbers.py: the last number of deleted SAs, the last limit written, the window */
byte offer_sent, offer_limit;   /* the numbers for the next write */
bit knows_window, is_served, is_unusable, has_unconfirmed_import;
bit has_lanes = 1, has_second_range = 1, wants_move;

/* The observer */
byte numbers = 1 << CREATOR_LAST | 1 << FOREIGN, delivered = RECORDED, faults;
bit has_answered, was_unblocked, is_window_lost;

#define MAY_FAIL (faults < FAULTS)
#ifdef WITHOUT_SPENDING
#define SPENT used
#else
#define SPENT MAX(used, written)
#endif
#ifdef WITHOUT_KEY_CHECK
#define IS_REAL(sa) (sa != absent)
#else
#define IS_REAL(sa) (sa == real)
#endif
#ifdef WITHOUT_CONFIRMATION
#define IS_CONFIRMED true
#else
#define IS_CONFIRMED (len(queue) == 0)
#endif
#ifdef WITHOUT_DECOYS
#define IMPORTED real
#else
#define IMPORTED decoy
#endif

inline delete_outbound() { outbound = absent; sent = 0; limit = 0 }
inline delete_inbound() { is_window_lost = is_window_lost || received > window; inbound = absent; received = 0 }
inline delete_sas() { delete_outbound(); delete_inbound(); are_ours = 0 }
inline forget_offer() { offer_sent = 0; offer_limit = 0; knows_window = 0 }

/* KeyHistory.take, before the message is sent */
inline spend() {
    offer_limit = (knows_window -> offer_limit : CREATOR_LAST);
    used = SPENT; offer_sent = MIN(MAX(offer_sent, used), offer_limit); written = offer_limit;
    is_unusable = offer_sent == offer_limit;
#ifndef WITHOUT_DROPPING_MOVES
    wants_move = wants_move && !is_unusable
#endif
}

/* One message for each SA */
inline write() {
    outbound = real; sent = offer_sent; limit = offer_limit;
#ifdef WITHOUT_LIMIT
    limit = UNLIMITED;
#endif
    if
    :: knows_window -> inbound = real; received = window
    :: else
    fi
}

/* KeyHistory.note_final, with the kernel's reports of the deletions */
inline note_final() {
    if
    :: IS_REAL(outbound) && written -> used = MAX(used, sent); written = 0
#ifdef WITHOUT_DISTRUST_OF_MISSING_SAS
    :: outbound == absent -> written = 0
#endif
    :: else
    fi;
#ifndef WITHOUT_WINDOW
    window = MAX(window, received)
#endif
}

inline fail() { faults++; step = (is_served -> forgetting : cutting_off) }

inline charon_forgets() {
    if
    :: has_client -> delete_sas(); has_policy = 0; has_client = 0; is_active = 0
    :: else
    fi
}

inline charon_dies() {
    do
    :: queue ? _
    :: empty(queue) -> break
    od;
    has_client = 0; is_active = 0
}

inline gossipsa_dies() {
    forget_offer(); used = 0; written = 0; window = 0; has_lanes = 0; has_second_range = 0; wants_move = 0;
    is_served = 0; is_unusable = 0; has_unconfirmed_import = 0; step = dead
}

active proctype gateway() {
end:
    do
    /* arrival.py. The core may offer the same range again after a removal. */
    :: d_step {
        step == blocking || step == released && has_lanes ->
#ifndef WITHOUT_FIRST_BLOCK
        is_blocked = 1;
#endif
        offer_sent = CREATOR_LAST; offer_limit = FIRST_LAST; window = MAX(window, RECORDED); knows_window = 1;
        delivered = (is_window_lost -> window : delivered); is_window_lost = 0;
        step = choosing
    }
    :: step == choosing -> step = importing
    :: d_step {
        step == choosing && !has_unconfirmed_import && !has_policy && SPENT < offer_limit ->
        has_policy = 1; step = adding
    }
    :: atomic {
        step == adding ->
        spend();
        if
        :: outbound == absent && inbound == absent ->
            write(); are_ours = 1;
            if
            :: forget_offer(); step = staged
            :: MAY_FAIL -> fail()
            fi
        :: step = cutting_off
        fi
    }
    :: d_step { step == staged -> has_answered = 1; is_served = 1; step = routing }
    :: d_step { step == routing -> has_route = 1; step = unblocking }
    :: d_step { step == unblocking -> is_blocked = 0; step = activating }
    :: d_step { step == activating -> is_active = has_client; step = serving }

    /* imports.py: after a direct installation, or after charon has restarted */
    :: d_step {
        step == serving && !has_client ->
#ifndef WITHOUT_BLOCK
        is_blocked = 1;
#endif
        offer_sent = CREATOR_LAST; offer_limit = CREATOR_LAST; step = withdrawing
    }
    :: d_step {
        step == withdrawing ->
        note_final();
        knows_window = knows_window || IS_REAL(inbound);
        if
        :: IS_REAL(outbound) ->
            offer_sent = sent; offer_limit = (limit == UNLIMITED -> MAX(sent, CREATOR_LAST) : limit)
        :: else
        fi;
#ifndef WITHOUT_FINAL_COUNTER
        delete_sas();
#endif
        step = deleting
    }
    :: d_step { step == withdrawing && MAY_FAIL -> faults++; delete_sas(); step = deleting }
    :: d_step { step == deleting -> delete_sas(); has_policy = 0; step = importing }

    /* host.py: the import, and the real keys */
    :: d_step { step == importing && nfull(queue) -> queue ! add_client; step = awaiting }
    :: d_step {
        step == awaiting && has_client && outbound != absent && inbound != absent && IS_CONFIRMED ->
        has_unconfirmed_import = 0; step = writing
    }
    :: d_step {
        step == awaiting && (MAY_FAIL || len(queue) == 0 && (!has_client || outbound == absent || inbound == absent)) ->
#ifndef WITHOUT_QUEUEING_BEHIND
        has_unconfirmed_import = 1;
#endif
        faults = faults + (len(queue) > 0); step = (is_served -> forgetting : cutting_off)
    }
    :: atomic {
        step == writing ->
        spend();
        if
        :: outbound != absent && inbound != absent ->
            write(); forget_offer(); step = (is_served -> unblocking : staged)
        :: outbound == absent || inbound == absent -> step = (is_served -> forgetting : cutting_off)
        :: MAY_FAIL -> write(); fail()
        :: MAY_FAIL -> delete_outbound(); fail()
        :: MAY_FAIL -> fail()
        fi
    }
    :: d_step { step == forgetting && nfull(queue) -> queue ! delete_client; step = withdrawing }

    /* live_sas.py: the move to the second range, which is retried while the real SA is below that range */
    :: d_step { step == serving && has_second_range -> has_second_range = 0; wants_move = 1 }
    :: d_step { step == serving && wants_move && outbound == real && sent < FOREIGN -> is_blocked = 1; step = jumping }
    :: atomic {
        step == jumping ->
        if
        :: outbound != absent ->
            sent = FOREIGN; limit = SECOND_LAST;
            if
            :: wants_move = 0
            :: MAY_FAIL -> faults++
            fi
        :: outbound == absent
        :: MAY_FAIL -> faults++
        fi;
        step = unblocking
    }

    /* removal.py. It does not wait for a stalled charon. */
    :: d_step {
        step == cutting_off || step == staged || step == serving || step == forgetting ->
        is_blocked = 1; is_served = 0; is_unusable = 0; wants_move = 0; forget_offer(); step = removing
    }
    :: d_step { step == removing -> note_final(); delete_sas(); step = clearing }
    :: d_step { step == removing && MAY_FAIL -> faults++; delete_sas(); step = clearing }
    :: d_step { step == clearing && len(queue) == 0 -> charon_forgets(); step = lifting }
    :: d_step {
        step == clearing && len(queue) < 4 && (len(queue) > 0 || MAY_FAIL) ->
        faults = faults + (len(queue) == 0); queue ! delete_client;
#ifndef WITHOUT_QUEUEING_BEHIND
        has_unconfirmed_import = 1;
#endif
        step = lifting
    }
    :: d_step {
        step == lifting ->
        has_route = 0; has_policy = has_policy && outbound != absent; is_blocked = 0; step = released
    }

    /* adoption.py. The next instance has no lanes, and lifts no block before charon has worked off its queue. */
    :: d_step {
        step == dead && len(queue) == 0 ->
        if
        :: is_active && !(is_blocked && outbound != absent && sent == 0) ||
           !is_blocked && outbound != absent && inbound != absent && limit != UNLIMITED && (has_client || are_ours) ->
#ifndef WITHOUT_ADOPTION_CHECK
            is_unusable = outbound == decoy || inbound == decoy;
#endif
            is_served = 1; step = routing
        :: else -> step = cutting_off
        fi
    }

    /* charon. An import deletes the previous one first. One that meets an SA fails, and deletes that SA. */
    :: d_step {
        queue ? add_client ->
        charon_forgets();
        has_client = 1;
        if
        :: inbound != absent -> delete_inbound()
        :: inbound == absent && outbound != absent -> delete_outbound()
        :: else -> outbound = IMPORTED; inbound = IMPORTED; limit = UNLIMITED; has_policy = 1; are_ours = 0
        fi
    }
    :: d_step { queue ? delete_client -> charon_forgets() }

    /* A packet for the client. The kernel deletes an SA at its limit. One packet under a decoy stands for many. */
    :: d_step {
        has_policy && !is_blocked && outbound != absent ->
        if
        :: outbound == decoy -> sent = 1
        :: outbound == real && sent >= limit -> delete_outbound()
        :: else ->
            sent++;
            assert(!(numbers >> sent & 1) && sent <= SECOND_LAST);          /* K1 */
            assert(has_answered || was_unblocked);                          /* K2 */
            numbers = numbers | 1 << sent
        fi
    }
    :: d_step { has_route && !has_policy -> assert(is_blocked || was_unblocked) }           /* K3 */

    /* The client's oldest packet that the SA accepts, new or replayed */
    :: d_step {
        inbound == real && received < PACKETS ->
        received++;
        if
        :: has_policy && !(is_served && is_blocked && step != jumping && step != routing && step != unblocking) ->
            assert(received > delivered || was_unblocked);                  /* K4 */
            delivered = received
        :: else
        fi
    }

    /* K5. repair.py notices a missing SA, but not a decoy. */
    :: d_step { step == serving -> assert(is_unusable || outbound != decoy && inbound != decoy) }
    :: d_step { step == serving -> assert(has_route && !is_blocked && is_active == has_client) }
    :: d_step { step == released -> assert(outbound != real && inbound != real && !has_route && !is_blocked) }

    /* Faults */
    :: d_step { MAY_FAIL && step != dead -> faults++; gossipsa_dies() }
    :: d_step { MAY_FAIL -> faults++; charon_dies() }
    :: d_step {
        MAY_FAIL ->
        faults++; charon_dies(); gossipsa_dies(); delete_sas(); has_policy = 0; has_route = 0; is_blocked = 0
    }
    :: d_step { MAY_FAIL && outbound != absent -> faults++; delete_outbound() }
    :: d_step { MAY_FAIL && inbound != absent -> faults++; delete_inbound() }
    :: d_step { MAY_FAIL && is_blocked -> faults++; is_blocked = 0; was_unblocked = 1 }
    :: d_step { MAY_FAIL && has_client && outbound == decoy && (step == dead || step == released) -> faults++; is_active = 1 }
    od
}
