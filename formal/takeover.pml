/* Sequence numbers and takeover, as a model for Spin (https://spinroot.com).
 *
 * One client, one key, three gateways, and a network that loses, repeats and delays. Gateways are suspected at any
 * time, rightly or not; daemons die alone (the kernel goes on sending) or with their host, and come back without
 * memory. Every claim is won here: claims only make conflicts rare, so that what holds without them holds with them.
 *
 *   P1  No number of the key is ever sent twice, by whomever.
 *   P2  No gateway sends before the client connected to it or answered it.
 *   P3  No epoch has two owners.
 *
 * The numbers: 0 is the creator's own region; block b of the shared region is number b + 1 and belongs to lane
 * b mod LANES. What gossipsa/ipsec/lanes.py and gossipsa/core/replication do with 64 lanes of 2^20 numbers is done here
 * with LANES lanes of one number, in two rounds.
 *
 * A kernel that may send a number sends it at once: whatever it could do later is worse for nobody. So a kernel that
 * outlives its daemon has nothing left to send, and needs no state.
 *
 * Each rule can be left out (-DWITHOUT_...): then Spin has to find what goes wrong (`python -m formal` does it).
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

/* The states of gossipsa/core/failover/states.py. A gateway rests in four of them: kept, queued, redirecting and ours. The
 * others it passes through, or around, since nothing that the promises speak of can happen there. A planned move is a
 * takeover from an owner that lives, and that happens here at any time: its consent changes no number (rule R9). */
mtype = { kept, waiting, claiming, queued, installing, redirecting, activating, yielded, removing, held, ours, chosen, offered, moving, leaving, recalling };

#define LANE(number) (1 << (((number) - 1) % LANES))

#define IN_USE(g, lane) (gateway[g].step == ours && gateway[g].ceiling > 0 && lane == LANE(gateway[g].ceiling))

/* What a daemon remembers: gone when it dies. */
typedef Gateway {
    mtype step;
    byte begins;    /* by a taker: the number at which it will begin, and its packet limit */
    byte lanes;     /* held */
    byte seen;      /* lanes that this boot was ever granted */
    byte counter;   /* of the epoch known; its owner's boot is what tells equal counters apart */
    byte holder;    /* owner of that epoch; NOBODY without a copy of the record */
    byte ceiling;   /* highest number that may have been sent, as far as known */
    byte granted[GATEWAYS]   /* lanes given to the present boot of each other gateway: repeated, never changed */
};

/* A copy of the record under way. */
typedef Copy {
    bit there;
    bit late;       /* it waits for an earlier boot */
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

/* One that the table of states.py has. */
inline go(g, from, to) {
    assert(gateway[g].step == from);
    gateway[g].step = to
}

/* The kernel sends all that it may. */
inline transmit(g, first, last) {
    assert(gateway[g].step == ours);   /* P2 */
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
    gateway[g].step = kept;
    gateway[g].begins = 0;
    gateway[g].lanes = 0;
    gateway[g].seen = 0;
    gateway[g].counter = 0;
    gateway[g].holder = NOBODY;
    gateway[g].ceiling = 0;
    give_nothing(g);
    /* What others granted was for the boot that ended. */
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

/* Ownership ends: SAs first, then lanes are burnt (rules R2, R5), but for those of a creator that never left its
 * own region: no number of them was used, and it may take the client back. */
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

/* Rule R2: lanes leave our own set before they are sent, go to one boot, and are repeated but never changed. */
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
        yield(g); go(g, leaving, kept)
    :: gateway[g].step == ours && !is_consented -> yield(g); go(g, ours, kept)
    :: gateway[g].step == redirecting ->
        go(g, redirecting, removing); yield(g); go(g, removing, held); go(g, held, kept)
    :: gateway[g].step == queued && (copy[s].counter != gateway[g].counter || copy[s].holder != gateway[g].holder) ->
        go(g, queued, kept); gateway[g].begins = 0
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

/* No other gateway serves the client, or calls it, under an epoch that is just made. */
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

/* A replica claims the client, whether its owner is dead or not. One that has no number sends nothing before the
 * client has a new key: with this one it does nothing. */
inline claim(g) {
    go(g, kept, waiting);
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
    :: else -> go(g, claiming, kept)
    fi
}

/* Everything that can happen to gateway G, whose others are R and Q: each one step, so that no state between
 * is stored. */
#define GATEWAY(G, R, Q) \
    :: d_step { gateway[G].step == ours -> send_copy(G, R); n = 0 } \
    :: d_step { gateway[G].step == ours -> send_copy(G, Q); n = 0 } \
    /* The owner's numbers run out: the next lane of its own, announced with the next copy (rule R3). */ \
    :: d_step { gateway[G].step == ours -> \
        first_number(G, gateway[G].ceiling, m); \
        if :: m != 0 -> gateway[G].ceiling = m; transmit(G, m, m) :: else fi; \
        n = 0; m = 0 } \
    :: d_step { gateway[G].step == kept && gateway[G].holder != NOBODY && gateway[G].counter < EPOCHS -> \
        claim(G); n = 0 } \
    /* Installed and fenced, outbound blocked; then the client is told. */ \
    :: d_step { gateway[G].step == queued -> \
        go(G, queued, installing); \
        make_epoch(G, R, Q, gateway[G].counter); \
        go(G, installing, redirecting); \
        BEFORE_THE_ANSWER(G); n = 0 } \
    /* The client answers the redirect, and the taker hears it. */ \
    :: d_step { gateway[G].step == redirecting -> \
        go(G, redirecting, activating); \
        go(G, activating, ours); \
        gateway[G].ceiling = gateway[G].begins; \
        gateway[G].begins = 0; \
        transmit(G, gateway[G].ceiling, TAKERS_LIMIT(G)); n = 0 } \
    /* No answer: what was installed is removed; its numbers were not used, and serve for the next try. */ \
    :: d_step { gateway[G].step == redirecting -> \
        go(G, redirecting, removing); gateway[G].begins = 0; go(G, removing, held); go(G, held, kept) } \
    /* An owner that hears its client, or whose call back it answers, asserts itself above an epoch that it heard of. */ \
    :: d_step { gateway[G].step == ours && HIGHER(G, R) -> \
        go(G, ours, recalling); make_epoch(G, R, Q, gateway[R].counter); go(G, recalling, ours) } \
    :: d_step { gateway[G].step == ours && HIGHER(G, Q) -> \
        go(G, ours, recalling); make_epoch(G, R, Q, gateway[Q].counter); go(G, recalling, ours) } \
    /* The daemon dies, alone or with its host, and starts again (rule R0). */ \
    :: d_step { crashes < CRASHES -> crashes++; forget(G) }

/* The network delivers what is in slot S, and may do so again; or it is lost. */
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
