/* Armed standbys and group claims (rules R12 and R13), as a model for Spin (https://spinroot.com).
 *
 *   P1  No sequence number of the key is sent twice.
 *   P2  A standby that has granted a claim later claims only numbers above that claim's ceiling. The client would
 *       drop lower ones as replays.
 *
 * Two standbys have one lane each of one client's key. Either may take the client over at any time, and claims may
 * be lost. Shares arrive at once: shared_lanes.pml covers their loss and duplication, and restarts. As there, block b
 * is the single number b + 1, and a kernel sends a number as soon as it may.
 *
 * Each rule can be disabled with -DWITHOUT_<rule>. Spin must then find a counterexample: see `python -m formal`.
 */

#define LANES 2
#ifndef BLOCKS
#define BLOCKS 4
#endif

#define LANE(number) (1 << (((number) - 1) % LANES))
#define MAX(a, b) ((a) > (b) -> (a) : (b))

typedef Standby {
    byte lanes;     /* this and the next two are as in `LaneBook` */
    byte floor;
    byte reserved;
    byte ceiling;   /* in its copy */
    byte armed;     /* the number in the prepared message, which is not reserved */
    bit grouped;
    byte forwarded; /* the number that the kernel was given, until the SA is deleted */
    byte claim;     /* the ceiling in a claim that is on its way here */
    byte deferred;  /* the ceiling of a grant that has not been applied to the copy */
    byte granted    /* the highest ceiling ever granted; only P2 reads it */
};

Standby at[2];
bit sent[BLOCKS + 1];

inline arm(g) {
    n = MAX(at[g].ceiling, at[g].floor) + 1;
    do
    :: n > BLOCKS -> n = 0; break
    :: n <= BLOCKS && (at[g].lanes & LANE(n)) -> break
    :: else -> n++
    od;
    at[g].armed = n;
    n = 0
}

inline disarm(g) {
    at[g].armed = 0; at[g].grouped = 0
}

inline claim_group(g) {
    assert(at[g].armed > at[g].granted);   /* P2 */
    at[g].grouped = 1;
    at[1 - g].claim = at[g].armed
}

inline grant(g) {
    at[g].granted = MAX(at[g].granted, at[g].claim);
    at[g].deferred = MAX(at[g].deferred, at[g].claim);
    at[g].claim = 0
}

inline apply_grant(g) {
#ifndef WITHOUT_CEILING
    at[g].ceiling = MAX(at[g].ceiling, at[g].deferred);
#endif
#ifndef WITHOUT_DISARMING_FOR_CEILING
    disarm(g);
#endif
    at[g].deferred = 0
}

inline forward(g) {
    assert(!sent[at[g].armed]);   /* P1 */
    sent[at[g].armed] = 1;
    at[g].forwarded = at[g].armed;
#ifndef WITHOUT_ONCE
    disarm(g)
#endif
}

/* The kernel has refused a part of the messages, or the client never answers. */
inline withdraw(g) {
    at[g].reserved = MAX(at[g].reserved, at[g].forwarded);
#ifndef WITHOUT_SPENDING
    at[g].floor = MAX(at[g].floor, at[g].reserved);
#endif
    at[g].forwarded = 0
}

/* The receiver stays armed, although its floor may rise. */
inline share(g, lane) {
#ifndef WITHOUT_DISARMING_FOR_LANE
    disarm(g);
#endif
#ifndef WITHOUT_RESERVING
    at[g].reserved = MAX(at[g].reserved, at[g].forwarded);
#endif
    at[g].lanes = at[g].lanes & ~lane;
    at[1 - g].lanes = at[1 - g].lanes | lane;
    at[1 - g].floor = MAX(at[1 - g].floor, MAX(at[g].floor, at[g].reserved))
}

#ifdef WITHOUT_APPLYING_FIRST
#define MAY_CLAIM(g) true
#else
#define MAY_CLAIM(g) !at[g].deferred
#endif

#define STANDBY(G) \
    :: d_step { !at[G].grouped && !at[G].forwarded -> arm(G) } \
    :: d_step { at[G].armed && !at[G].grouped && MAY_CLAIM(G) -> claim_group(G) } \
    :: d_step { at[G].claim -> grant(G) } \
    :: d_step { at[G].deferred -> apply_grant(G) } \
    :: d_step { at[G].grouped -> forward(G) } \
    :: d_step { at[G].grouped -> disarm(G) } \
    :: d_step { at[G].forwarded -> withdraw(G) } \
    :: d_step { at[G].lanes & 1 -> share(G, 1) } \
    :: d_step { at[G].lanes & 2 -> share(G, 2) }

active proctype world() {
    byte n;

    d_step { at[0].lanes = 1; at[1].lanes = 2 }

    do
    STANDBY(0)
    STANDBY(1)
    od
}
