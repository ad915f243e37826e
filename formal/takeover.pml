/* Sequence numbers and takeover, as a model for Spin (https://spinroot.com).
 *
 * There are one client, one key, three gateways, and a network that loses, duplicates and delays messages. Any
 * gateway may be suspected at any time. gossipsa dies alone (the kernel keeps sending) or with its host, and restarts
 * without state. Every claim succeeds: claims only make conflicts rare, so safety must not depend on them.
 *
 *   P1  No sequence number of the key is sent twice, by any gateway.
 *   P2  No gateway sends before the client has connected to it or answered it, except under rules R10, R14.
 *   P3  No epoch has two owners.
 *
 * Number 0 stands for the region of the key's creator. Block b of the shared region is number b + 1, and belongs to
 * lane b mod LANES. Where gossipsa/ipsec/lanes.py and gossipsa/core/replication use 64 lanes with blocks of 2^20
 * numbers, the model uses LANES lanes with blocks of one number, in two rounds.
 *
 * A kernel sends every number as soon as it may, since sending later could violate nothing more. A kernel that
 * outlives its daemon therefore has nothing left to send, and needs no state.
 *
 * Each rule can be disabled with -DWITHOUT_<rule>. Spin must then find a counterexample: see `python -m formal`.
 */

#define GATEWAYS 3
#ifndef LANES
#define LANES 3
#endif
#ifndef BLOCKS
#define BLOCKS 4
#endif
#ifndef CRASHES
#define CRASHES 1
#endif
#ifndef EPOCHS
#define EPOCHS 3
#endif
#ifndef SLOTS
#define SLOTS 1
#endif
#define NOBODY 3

/* The states of gossipsa/core/failover/state/states.py. A gateway rests in four of them: replica, queued, redirecting and
 * ours. It passes through or skips the others, which do not affect the properties. A switchover is a takeover from
 * a live owner, which the model allows at any time: the owner's consent changes no sequence number (rule R9). */
mtype = { replica, waiting, claiming, queued, installing, ready, redirecting, activating, yielded, removing, held, ours, chosen, offered, moving, leaving, recalling };

#define LANE(number) (1 << (((number) - 1) % LANES))

#define IN_USE(g, lane) (gateway[g].step == ours && gateway[g].ceiling > 0 && lane == LANE(gateway[g].ceiling))

/* The state of one gossipsa instance, which is lost when it dies. */
typedef Gateway {
    mtype step;
    byte begins;    /* during a takeover: the first number to send, which is also the packet limit */
    byte lanes;     /* the lanes that it holds, as a bit set */
    byte seen;      /* the lanes that this instance was ever granted */
    byte counter;   /* of the newest known epoch; the owner breaks ties */
    byte holder;    /* owner of that epoch; NOBODY without a copy of the record */
    byte ceiling;   /* highest number that may have been sent, as far as known */
    byte granted[GATEWAYS]   /* lanes granted to each gateway's current instance; resent, but never changed */
};

/* A copy of the record in flight. */
typedef Copy {
    bit there;
    bit late;       /* it is addressed to an earlier instance */
    byte to;
    byte lanes;
    byte counter;
    byte holder;
    byte ceiling
};

Gateway gateway[GATEWAYS];
Copy copy[SLOTS];
bit sent[BLOCKS + 1];
byte crashes;

/* A transition, which must be in the table of states.py. */
inline go(g, from, to) {
    assert(gateway[g].step == from);
    gateway[g].step = to
}

/* The kernel sends every number up to its limit. */
inline transmit(g, first, last) {
    assert(gateway[g].step == ours || gateway[g].step == ready);   /* P2 */
    n = first;
    do
    :: n > last -> break
    :: else ->
        assert(!sent[n]);              /* P1 */
        sent[n] = 1;
        n++
    od
}

inline forget(g) {
    gateway[g].step = replica;
    gateway[g].begins = 0;
    gateway[g].lanes = 0;
    gateway[g].seen = 0;
    gateway[g].counter = 0;
    gateway[g].holder = NOBODY;
    gateway[g].ceiling = 0;
    give_nothing(g);
    /* Grants from other gateways were for the instance that ended. */
    gateway[0].granted[g] = 0; gateway[1].granted[g] = 0; gateway[2].granted[g] = 0;
    m = 0;
    do
    :: m == SLOTS -> break
    :: m < SLOTS && copy[m].there && copy[m].to == g -> copy[m].late = 1; m++
    :: else -> m++
    od;
    m = 0
}

inline give_nothing(g) {
    gateway[g].granted[0] = 0; gateway[g].granted[1] = 0; gateway[g].granted[2] = 0
}

/* Give up ownership: remove the SAs, then discard the lanes (rules R2, R5). A creator that never left its own
 * region keeps its lanes, because they are unused and it may take the client back. */
inline yield(g) {
#ifndef WITHOUT_BURNING
    if
    :: gateway[g].ceiling != 0 -> gateway[g].lanes = 0
    :: else
    fi;
#endif
    gateway[g].begins = 0;
    gateway[g].ceiling = 0;
    give_nothing(g)
}

/* The lowest number above `above` in lanes held; 0 if there is none. */
inline first_number(g, above, found) {
    found = above + 1;
    do
    :: found > BLOCKS -> found = 0; break
    :: found <= BLOCKS && (gateway[g].lanes & LANE(found)) -> break
    :: else -> found++
    od
}

/* Rule R2: the owner gives up a lane before it sends the grant. A grant is for one instance, and never changes. */
inline grant(g, r) {
    if
    :: gateway[g].granted[r] != 0 -> skip
    :: else ->
        n = 1 << (LANES - 1);
        do
        :: n == 0 -> break
        :: n != 0 && (gateway[g].lanes & n) && !IN_USE(g, n) -> break
        :: else -> n = n >> 1
        od;
#ifndef WITHOUT_REMOVAL
        gateway[g].lanes = gateway[g].lanes & ~n;
#endif
        gateway[g].granted[r] = n
    fi
}

inline send_copy(g, r) {
    grant(g, r);
    m = 0;
    do
    :: m < SLOTS && copy[m].there -> m++
    :: else -> break
    od;
    if
    :: m < SLOTS ->
        copy[m].there = 1;
        copy[m].to = r;
        copy[m].lanes = gateway[g].granted[r];
        copy[m].counter = gateway[g].counter;
        copy[m].holder = g;
        copy[m].ceiling = gateway[g].ceiling
    :: else   /* the network is full: lost */
    fi;
    m = 0
}

inline lose_copy(s) {
    copy[s].there = 0; copy[s].late = 0; copy[s].to = 0; copy[s].lanes = 0;
    copy[s].counter = 0; copy[s].holder = 0; copy[s].ceiling = 0
}

#define NEWER(s, g) (copy[s].counter > gateway[g].counter \
    || (copy[s].counter == gateway[g].counter && copy[s].holder >= gateway[g].holder) \
    || gateway[g].holder == NOBODY)

#ifdef WITHOUT_BOOTS
#define IS_FOR(s, g) (copy[s].there && copy[s].to == g)
#else
#define IS_FOR(s, g) (copy[s].there && copy[s].to == g && !copy[s].late)
#endif

inline receive_copy(s, g, is_consented) {
    if
    :: gateway[g].step == ours && is_consented ->
        go(g, ours, chosen); go(g, chosen, offered); go(g, offered, moving); go(g, moving, leaving);
        yield(g); go(g, leaving, replica)
    :: gateway[g].step == ours && !is_consented -> yield(g); go(g, ours, replica)
    :: gateway[g].step == redirecting ->
        go(g, redirecting, removing); yield(g); go(g, removing, held); go(g, held, replica)
    :: gateway[g].step == queued && (copy[s].counter != gateway[g].counter || copy[s].holder != gateway[g].holder) ->
        go(g, queued, replica); gateway[g].begins = 0
    :: else
    fi;
    gateway[g].counter = copy[s].counter;
    gateway[g].holder = copy[s].holder;
#ifndef WITHOUT_ONCE
    n = copy[s].lanes & ~gateway[g].seen;
#else
    n = copy[s].lanes;
#endif
    gateway[g].lanes = gateway[g].lanes | n;
    gateway[g].seen = gateway[g].seen | n;
    if
    :: copy[s].ceiling > gateway[g].ceiling -> gateway[g].ceiling = copy[s].ceiling
    :: else
    fi
}

/* For P3: another gateway serves or redirects the client under the same epoch. */
#define OTHERS_EPOCH(g, r) (gateway[r].counter == gateway[g].counter && gateway[r].holder == gateway[g].holder \
    && (gateway[r].step == ours || gateway[r].step == redirecting))

inline make_epoch(g, r, q, above) {
    gateway[g].counter = above + 1;
#ifdef WITHOUT_EPOCH_OWNER
    gateway[g].holder = 0;
#else
    gateway[g].holder = g;
#endif
    assert(!OTHERS_EPOCH(g, r) && !OTHERS_EPOCH(g, q))   /* P3 */
}

/* A replica claims the client, whether or not its owner is dead. A replica with no numbers left may send only
 * after a rekey, so it does nothing with this key. */
inline claim(g) {
    go(g, replica, waiting);
    go(g, waiting, claiming);
    first_number(g, gateway[g].ceiling, n);
#ifdef WITHOUT_NEW_KEY
    if
    :: n == 0 && gateway[g].ceiling < BLOCKS -> n = gateway[g].ceiling + 1
    :: else
    fi;
#endif
    if
    :: n != 0 -> gateway[g].begins = n; go(g, claiming, queued)
    :: else -> go(g, claiming, replica)
    fi
}

/* All transitions of gateway G. R and Q are the other gateways. Each transition is a d_step, so that Spin stores
 * no intermediate states. */
#define GATEWAY(G, R, Q) \
    :: d_step { gateway[G].step == ours -> send_copy(G, R); n = 0 } \
    :: d_step { gateway[G].step == ours -> send_copy(G, Q); n = 0 } \
    /* The owner runs out of numbers, and moves to its next lane. The next copy announces that (rule R3). */ \
    :: d_step { gateway[G].step == ours -> \
        first_number(G, gateway[G].ceiling, m); \
        if :: m != 0 -> gateway[G].ceiling = m; transmit(G, m, m) :: else fi; \
        n = 0; m = 0 } \
    :: d_step { gateway[G].step == replica && gateway[G].holder != NOBODY && gateway[G].counter < EPOCHS -> \
        claim(G); n = 0 } \
    /* Install the SAs with a packet limit and an outbound block, then send the redirect. */ \
    :: d_step { gateway[G].step == queued -> \
        go(G, queued, installing); \
        make_epoch(G, R, Q, gateway[G].counter); \
        go(G, installing, redirecting); \
        BEFORE_THE_ANSWER(G); n = 0 } \
    /* The standby receives the client's response to the redirect, or presumes it (rule R14). */ \
    :: d_step { gateway[G].step == redirecting -> \
        go(G, redirecting, activating); \
        go(G, activating, ours); \
        gateway[G].ceiling = gateway[G].begins; \
        gateway[G].begins = 0; \
        transmit(G, gateway[G].ceiling, TAKERS_LIMIT(G)); n = 0 } \
    /* No response: remove the SAs. Their numbers are unused, and remain available for the next attempt. */ \
    :: d_step { gateway[G].step == redirecting -> \
        go(G, redirecting, removing); gateway[G].begins = 0; go(G, removing, held); go(G, held, replica) } \
    /* Rule R10: the holder of a service address sends before the response, and then fails or has to reinstall. \
     * If it succeeds instead, it has only sent the same numbers sooner. */ \
    :: d_step { gateway[G].step == queued -> \
        go(G, queued, installing); \
        make_epoch(G, R, Q, gateway[G].counter); \
        go(G, installing, ready); \
        transmit(G, gateway[G].begins, gateway[G].begins); \
        go(G, ready, removing); SPEND(G); gateway[G].begins = 0; go(G, removing, held); go(G, held, replica); n = 0 } \
    /* An owner that hears from its client, or reclaims it, raises its epoch above a competing one. */ \
    :: d_step { gateway[G].step == ours && HIGHER(G, R) -> \
        go(G, ours, recalling); make_epoch(G, R, Q, gateway[R].counter); go(G, recalling, ours) } \
    :: d_step { gateway[G].step == ours && HIGHER(G, Q) -> \
        go(G, ours, recalling); make_epoch(G, R, Q, gateway[Q].counter); go(G, recalling, ours) } \
    /* The daemon dies, alone or with its host, and starts again (rule R0). */ \
    :: d_step { crashes < CRASHES -> crashes++; forget(G) }

/* The network delivers the copy in slot S, any number of times, or loses it. */
#define NETWORK(S) \
    :: d_step { IS_FOR(S, 0) && NEWER(S, 0) -> receive_copy(S, 0, false); n = 0 } \
    :: d_step { IS_FOR(S, 0) && NEWER(S, 0) && gateway[0].step == ours -> receive_copy(S, 0, true); n = 0 } \
    :: d_step { IS_FOR(S, 1) && NEWER(S, 1) -> receive_copy(S, 1, false); n = 0 } \
    :: d_step { IS_FOR(S, 1) && NEWER(S, 1) && gateway[1].step == ours -> receive_copy(S, 1, true); n = 0 } \
    :: d_step { IS_FOR(S, 2) && NEWER(S, 2) -> receive_copy(S, 2, false); n = 0 } \
    :: d_step { IS_FOR(S, 2) && NEWER(S, 2) && gateway[2].step == ours -> receive_copy(S, 2, true); n = 0 } \
    :: d_step { copy[S].there -> lose_copy(S) }

#define HIGHER(g, r) (gateway[r].counter > gateway[g].counter && gateway[r].counter < EPOCHS)

#ifdef WITHOUT_BLOCK
#define BEFORE_THE_ANSWER(g) transmit(g, gateway[g].begins, gateway[g].begins)
#else
#define BEFORE_THE_ANSWER(g) skip
#endif

#ifdef WITHOUT_SPENDING
#define SPEND(g) skip
#else
#define SPEND(g) gateway[g].lanes = gateway[g].lanes & ~LANE(gateway[g].begins)
#endif

#ifdef WITHOUT_FENCE
#define TAKERS_LIMIT(g) BLOCKS
#else
#define TAKERS_LIMIT(g) gateway[g].ceiling
#endif

#ifdef WITHOUT_CREATOR_FENCE
#define CREATORS_LIMIT BLOCKS
#else
#define CREATORS_LIMIT 0
#endif

active proctype world() {
    byte n, m;

    d_step {
        forget(0); forget(1); forget(2);
        /* The client connects to gateway 0, which holds all lanes of the new key (rule R1). */
        gateway[0].step = ours;
        gateway[0].lanes = (1 << LANES) - 1;
        gateway[0].seen = (1 << LANES) - 1;
        gateway[0].holder = 0;
        transmit(0, 0, CREATORS_LIMIT);
        n = 0
    }

end_quiet:
    do
    GATEWAY(0, 1, 2)
    GATEWAY(1, 2, 0)
    GATEWAY(2, 0, 1)
    NETWORK(0)
#if SLOTS > 1
    NETWORK(1)
#endif
    od
}
