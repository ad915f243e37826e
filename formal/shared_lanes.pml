/* Lanes that pass between instances in any direction (rule R11), as a model for Spin (https://spinroot.com).
 *
 *   P1  No sequence number of the key is sent twice, by any gateway.
 *
 * There are one key and three gateways. Messages are lost, duplicated and delayed, and daemons restart without
 * state. Epochs and claims are left out: any gateway may take the client over or give it up at any time, and share
 * any lane with any other. The policy in gossipsa/core/failover/keys/lane_sharing.py therefore cannot affect P1.
 *
 * The gateways in the bit set OLDER run a release without R11. They ignore shares, know no floor, and discard their
 * lanes with the record. A restart may upgrade them.
 *
 * As in takeover.pml, block b is the single number b + 1, and a kernel sends a number as soon as it may. That covers
 * a kernel that sends later, after its daemon has shared the lane or died.
 *
 * Each rule can be disabled with -DWITHOUT_<rule>. Spin must then find a counterexample: see `python -m formal`.
 */

#define GATEWAYS 3
#define LANES 2
#ifndef BLOCKS
#define BLOCKS 3
#endif
#ifndef CRASHES
#define CRASHES 1
#endif
#ifndef SLOTS
#define SLOTS 2
#endif
#ifndef MESSAGES
#define MESSAGES 3
#endif
#ifndef OLDER
#define OLDER 4
#endif

#define LANE(number) (1 << (((number) - 1) % LANES))
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define IS_OLDER(g) (older & (1 << g))
#define ALL(g) (at[g].held | at[g].spare)

/* One instance. The first five fields are those of `LaneBook`. */
typedef Instance {
    byte held;
    byte seen;
    byte spare;
    byte floor;
    byte reserved;
    byte chosen;    /* the number of a takeover that has not sent yet */
    byte ceiling;   /* in its record, which it may lose */
    bit owns
};

typedef Message {
    byte lanes;     /* 0 in an empty slot */
    byte to;
    byte above;     /* the floor of a share, or the ceiling of the record beside a grant */
    bit is_share;
    bit late;       /* it is addressed to an earlier instance */
    bit heard       /* the recipient has recorded this share's number */
};

Instance at[GATEWAYS];
Message slot[SLOTS];
bit sent[BLOCKS + 1];
byte crashes, messages, older = OLDER;

inline choose(g) {
#ifdef WITHOUT_FLOOR
    n = at[g].ceiling + 1;
#else
    n = MAX(at[g].ceiling, at[g].floor) + 1;
#endif
    do
    :: n > BLOCKS -> n = 0; break
    :: n <= BLOCKS && (ALL(g) & LANE(n)) -> break
    :: else -> n++
    od;
    at[g].chosen = n;
#ifndef WITHOUT_RESERVING
    if :: !IS_OLDER(g) -> at[g].reserved = MAX(at[g].reserved, n) :: else fi;
#endif
    n = 0
}

inline transmit(g) {
    assert(!sent[at[g].chosen]);   /* P1 */
    sent[at[g].chosen] = 1;
#ifdef WITHOUT_RESERVING
    at[g].reserved = MAX(at[g].reserved, at[g].chosen);
#endif
    at[g].ceiling = MAX(at[g].ceiling, at[g].chosen);
    at[g].chosen = 0;
    at[g].owns = 1
}

/* The record leaves, or a takeover fails after sending. The next record may have any ceiling. */
inline set_aside(g) {
    if
    :: IS_OLDER(g)
    :: else ->
        at[g].spare = ALL(g);
#ifndef WITHOUT_SETTING_ASIDE
        at[g].floor = MAX(at[g].floor, at[g].reserved)
#endif
    fi;
    at[g].held = 0; at[g].chosen = 0; at[g].ceiling = 0; at[g].owns = 0
}

inline post(r, lane, first, second, kind) {
    n = messages % SLOTS;   /* the message in that slot is lost */
    slot[n].lanes = lane; slot[n].to = r; slot[n].above = MAX(first, second); slot[n].is_share = kind;
    slot[n].late = 0; slot[n].heard = 0;
    messages++;
    n = 0
}

inline give_up(g, lane) {
    at[g].held = at[g].held & ~lane;
    at[g].spare = at[g].spare & ~lane
}

inline share(g, r, lane) {
#ifndef WITHOUT_REMOVAL
    give_up(g, lane);
#endif
#ifdef WITHOUT_INHERITED_FLOOR
    post(r, lane, 0, at[g].reserved, 1)
#else
    post(r, lane, at[g].floor, at[g].reserved, 1)
#endif
}

inline receive(s, g) {
    if
    :: slot[s].is_share && !IS_OLDER(g) && !slot[s].heard ->
#ifndef WITHOUT_NUMBERING
        slot[s].heard = 1;
#endif
        at[g].spare = at[g].spare | slot[s].lanes;
        at[g].floor = MAX(at[g].floor, slot[s].above)
    :: !slot[s].is_share && !(slot[s].lanes & at[g].seen) ->
        at[g].held = at[g].held | slot[s].lanes;
        at[g].seen = at[g].seen | slot[s].lanes;
#ifndef WITHOUT_GRANT_FLOOR
        if :: !IS_OLDER(g) -> at[g].floor = MAX(at[g].floor, slot[s].above) :: else fi;
#endif
        at[g].ceiling = MAX(at[g].ceiling, slot[s].above)
    :: else
    fi
}

inline restart(g) {
    crashes++;
    at[g].held = 0; at[g].seen = 0; at[g].spare = 0; at[g].floor = 0; at[g].reserved = 0;
    at[g].chosen = 0; at[g].ceiling = 0; at[g].owns = 0;
    for (n : 0 .. SLOTS - 1) {
        if :: slot[n].lanes && slot[n].to == g -> slot[n].late = 1; slot[n].heard = 0 :: else fi
    }
    n = 0
}

/* A grant has no floor, so it must not contain spare lanes. */
#ifdef WITHOUT_SEPARATION
#define GRANTABLE(g) ALL(g)
#else
#define GRANTABLE(g) at[g].held
#endif

#ifdef WITHOUT_BOOTS
#define ARRIVES(s) slot[s].lanes
#else
#define ARRIVES(s) (slot[s].lanes && !slot[s].late)
#endif

#define PASS(G, R, L) \
    :: d_step { messages < MESSAGES && !IS_OLDER(G) && (ALL(G) & L) -> share(G, R, L) } \
    :: d_step { messages < MESSAGES && at[G].owns && (GRANTABLE(G) & L) -> \
        give_up(G, L); post(R, L, at[G].ceiling, at[G].chosen, 0) }

#define GATEWAY(G) \
    :: d_step { ALL(G) && !at[G].chosen -> choose(G) } \
    :: d_step { at[G].chosen -> transmit(G) } \
    /* The client did not answer, so the number stays available. */ \
    :: d_step { at[G].chosen && !at[G].owns -> at[G].chosen = 0 } \
    :: d_step { set_aside(G) } \
    :: d_step { crashes < CRASHES -> restart(G) } \
    :: d_step { crashes < CRASHES && IS_OLDER(G) -> older = older & ~(1 << G); restart(G) }

#define NETWORK(S) :: d_step { ARRIVES(S) -> receive(S, slot[S].to) }

active proctype world() {
    byte n;

    d_step { at[0].owns = 1; at[0].held = (1 << LANES) - 1; at[0].seen = at[0].held }

    do
    GATEWAY(0)
    PASS(0, 1, 1) PASS(0, 1, 2)
    PASS(0, 2, 1) PASS(0, 2, 2)
    GATEWAY(1)
    PASS(1, 0, 1) PASS(1, 0, 2)
    PASS(1, 2, 1) PASS(1, 2, 2)
    GATEWAY(2)
    PASS(2, 0, 1) PASS(2, 0, 2)
    PASS(2, 1, 1) PASS(2, 1, 2)
    NETWORK(0)
#if SLOTS > 1
    NETWORK(1)
#endif
    od
}
