/* A service address among three gateways, as a model for Spin (https://spinroot.com).
 *
 * There is one address and one client. The network can cut one gateway off from the mesh, with or without its IKE
 * traffic, and may deliver packets for the address to any gateway that has it. Gateways lose power and boot with or
 * without the address, hosts fail to add it, and operators move it. After the last fault, the gateways must settle
 * by themselves.
 *
 *   A1  No epoch of the address has two holders.
 *   A2  The address is never taken from a gateway whose IKE daemon answers.
 *   A3  No gateway receives the client's response to another gateway's request. charon would delete the IKE_SA.
 *   A4  Within a few takeovers, one gateway has the address, the client and its packets.
 *
 * Sequence numbers are safe whichever gateway has the address: a holder takes its clients over like any standby,
 * and takeover.pml lets every gateway win every claim.
 *
 * Each rule can be disabled with -DWITHOUT_<rule>. Spin must then find a counterexample: see `python -m formal`.
 */

#define GATEWAYS 3
#define NOBODY 3
#define HOME 0
#ifndef CUTS
#define CUTS 1
#endif
#ifndef CRASHES
#define CRASHES 1
#endif
#ifndef OTHERS
#define OTHERS 1   /* refusals, planned moves and routing changes, in total */
#endif
#define ASKED_MAX 8   /* after the last fault, by all gateways */

/* The states of gossipsa/core/addresses/states.py. */
mtype = { elsewhere, watched, asked, taking, held, leaving, yielded };

typedef Gateway {
    mtype step;
    bit up;
    bit boot;               /* the instance; an advertised epoch belongs to one instance */
    bit serves;             /* its IKE daemon has the client */
    byte counter;           /* of its epoch; the gateway's number breaks ties */
    byte promised;          /* the highest counter granted to another standby */
    byte claims[GATEWAYS];  /* the epochs that others last advertised; 0 if not holding the address */
    bit answered[GATEWAYS]  /* which gateways have granted its claim */
};

Gateway gateway[GATEWAYS];
byte alone;       /* the gateway that is cut off from the mesh; NOBODY if none */
bit deaf;         /* its IKE traffic is cut too */
byte leads_to;    /* where the client's packets go */
byte cuts, crashes, others, questions;
bit healed;

inline go(g, from, to) {
    assert(gateway[g].step == from);
    gateway[g].step = to
}

#define HEARS(a, b) (gateway[a].up && gateway[b].up && (alone == NOBODY || (alone != a && alone != b)))
#define REACHES(a, b) (gateway[a].up && gateway[b].up && (!deaf || HEARS(a, b)))
#define HAS(g) (gateway[g].step == held || gateway[g].step == leaving)
#define IS_AT_IT(g) (HAS(g) || gateway[g].step == taking)
#define RESTS(g) (gateway[g].step == elsewhere || gateway[g].step == yielded)

/* No IKE daemon answers at the service address, or at the presumed holder's own address. */
#ifdef WITHOUT_VETO
#define IS_SILENT(g, r) 1
#else
#define IS_SILENT(g, r) (!REACHES(g, r) || (!HAS(r) && gateway[g].claims[r] == 0))
#endif
#define NOBODY_ELSE(g, r) (gateway[g].claims[r] == 0 || !HEARS(g, r))

#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define KNOWN(g) MAX(MAX(gateway[g].counter, gateway[g].promised), \
    MAX(gateway[g].claims[0], MAX(gateway[g].claims[1], gateway[g].claims[2])) / 2)

#ifdef WITHOUT_EPOCH_OWNER
#define EPOCH_ABOVE(counter, g, other, r) ((counter) > (other))
#define IS_NEW_EPOCH(g, r) !(HAS(r) && gateway[r].counter == gateway[g].counter)
#else
#define EPOCH_ABOVE(counter, g, other, r) ((counter) > (other) || ((counter) == (other) && (g) > (r)))
#define IS_NEW_EPOCH(g, r) 1
#endif

/* The host has added the address, and announces it to neighbours and routers. */
inline hold(g, r, q) {
    go(g, taking, held);
    leads_to = g;
    assert(IS_NEW_EPOCH(g, r) && IS_NEW_EPOCH(g, q))   /* A1 */
}

/* Release the address and its client to another gateway. */
inline let_go(g) {
    go(g, held, leaving);
#ifndef WITHOUT_LETTING_GO
    gateway[g].serves = 0;
#endif
    go(g, leaving, yielded)
}

inline forget(g) {
    gateway[g].step = elsewhere;
    gateway[g].serves = 0;
    gateway[g].counter = 0;
    gateway[g].promised = 0;
    gateway[g].claims[0] = 0; gateway[g].claims[1] = 0; gateway[g].claims[2] = 0;
    gateway[g].answered[0] = 0; gateway[g].answered[1] = 0; gateway[g].answered[2] = 0
}

/* The client stayed with g although r took the address. A redirect and its answer are one step in this model. The
 * product approximates that: r delays its report to g for up to 500 ms while a redirect is in flight. */
#define STAYED_WITH(g, r) (gateway[g].step == held && gateway[g].serves && !gateway[r].serves)
#define IS_ABOVE(r, g) (!EPOCH_ABOVE(gateway[g].counter, g, gateway[r].counter, r))

#define SAID(r) (gateway[r].step == held -> 2 * gateway[r].counter + gateway[r].boot : 0)

/* Gateway g receives a changed advertisement from r. */
inline hear(g, r) {
    gateway[g].claims[r] = SAID(r);
    if
    :: gateway[g].claims[r] == 0 -> skip
    :: else ->
        if
        :: IS_AT_IT(g) && !IS_ABOVE(r, g) -> skip   /* r will give the address up */
        :: STAYED_WITH(g, r) && IS_ABOVE(r, g) ->
            gateway[g].counter = gateway[r].counter + 1;   /* r took the address, but the client stayed */
            leads_to = g
#ifndef WITHOUT_YIELDING
        :: gateway[g].step == held && !STAYED_WITH(g, r) && IS_ABOVE(r, g) ->
            let_go(g); go(g, yielded, elsewhere)
#endif
        :: gateway[g].step == taking && IS_ABOVE(r, g) ->
            go(g, taking, leaving); go(g, leaving, yielded); go(g, yielded, elsewhere)
        :: gateway[g].step == asked -> go(g, asked, elsewhere)
        :: gateway[g].step == yielded -> go(g, yielded, elsewhere)
        :: else
        fi
    fi
}

#define IS_ROBBED(g, r) (REACHES(g, r) && HAS(r))

inline ask(g, r, q) {
    if
    :: gateway[g].step == elsewhere -> go(g, elsewhere, watched)
    :: else -> go(g, yielded, watched)
    fi;
    go(g, watched, asked);
    assert(!IS_ROBBED(g, r) && !IS_ROBBED(g, q));   /* A2 */
    gateway[g].counter = KNOWN(g) + 1;
    gateway[g].answered[0] = 0; gateway[g].answered[1] = 0; gateway[g].answered[2] = 0;
    if
    :: healed -> questions++; assert(questions <= ASKED_MAX)   /* A4 */
    :: else
    fi
}

/* Standby r answers g's claim. Of several claims, the one with the highest epoch wins. */
inline answer(r, g) {
    if
    :: IS_AT_IT(r) || !EPOCH_ABOVE(gateway[g].counter, g, KNOWN(r), r) ->
        go(g, asked, yielded);
        gateway[g].promised = MAX(gateway[g].promised, KNOWN(r))
    :: else ->
        gateway[g].answered[r] = 1;
        gateway[r].promised = gateway[g].counter;
        if
        :: gateway[r].step == asked -> go(r, asked, yielded)
        :: else
        fi
    fi
}

#define ALL_ANSWERED(g, r) (gateway[g].answered[r] || !HEARS(g, r))

#ifdef WITHOUT_TRYING_THE_WAY
#define LEADS_HERE(g) 1
#else
#define LEADS_HERE(g) (leads_to == g)
#endif

/* All transitions of gateway G. R and Q are the other gateways. */
#define GATEWAY(G, R, Q) \
    :: d_step { HEARS(G, R) && gateway[G].claims[R] != SAID(R) -> hear(G, R) } \
    :: d_step { HEARS(G, Q) && gateway[G].claims[Q] != SAID(Q) -> hear(G, Q) } \
    /* Claim the address if no live gateway holds it, and no IKE daemon answers G or a witness. */ \
    :: d_step { gateway[G].up && RESTS(G) && NOBODY_ELSE(G, R) && NOBODY_ELSE(G, Q) \
        && IS_SILENT(G, R) && IS_SILENT(G, Q) && (!HEARS(G, R) || IS_SILENT(R, Q)) && (!HEARS(G, Q) || IS_SILENT(Q, R)) \
        && !(HEARS(G, R) && (IS_AT_IT(R) || gateway[R].step == asked)) \
        && !(HEARS(G, Q) && (IS_AT_IT(Q) || gateway[Q].step == asked)) -> ask(G, R, Q) } \
    :: d_step { gateway[G].step == asked && HEARS(G, R) && !gateway[G].answered[R] -> answer(R, G) } \
    :: d_step { gateway[G].step == asked && HEARS(G, Q) && !gateway[G].answered[Q] -> answer(Q, G) } \
    /* A claim does not wait for gateways that do not answer. */ \
    :: d_step { gateway[G].step == asked && (!healed || (ALL_ANSWERED(G, R) && ALL_ANSWERED(G, Q))) -> \
        go(G, asked, taking) } \
    :: d_step { gateway[G].step == taking -> hold(G, R, Q) } \
    :: d_step { gateway[G].step == taking && others < OTHERS && !healed -> others++; go(G, taking, yielded) } \
    /* Redirect the client. Its response goes wherever the network delivers its packets. */ \
    :: d_step { gateway[G].step == held && !gateway[G].serves && LEADS_HERE(G) -> \
        assert(leads_to == G || !gateway[leads_to].serves);   /* A3 */ \
        if :: leads_to == G -> gateway[G].serves = 1 :: else fi } \
    /* An operator moves the address. */ \
    :: d_step { gateway[G].step == held && HEARS(G, R) && RESTS(R) && others < OTHERS && !healed -> \
        others++; let_go(G); \
        if :: gateway[R].step == elsewhere -> go(R, elsewhere, taking) :: else -> go(R, yielded, taking) fi; \
        gateway[R].counter = MAX(KNOWN(R), gateway[G].counter) + 1; gateway[R].claims[G] = 0 } \
    :: d_step { gateway[G].up && crashes < CRASHES && !healed -> crashes++; forget(G); gateway[G].up = 0; gateway[G].boot = 1 } \
    :: d_step { !gateway[G].up -> gateway[G].up = 1 } \
    /* The host's own configuration adds the address at boot, even if another gateway has it. */ \
    :: d_step { !gateway[G].up && G == HOME -> \
        gateway[G].up = 1; go(G, elsewhere, held); gateway[G].counter = 1; leads_to = G } \
    :: d_step { alone == NOBODY && cuts < CUTS && !healed -> cuts++; alone = G; deaf = 0 } \
    :: d_step { alone == NOBODY && cuts < CUTS && !healed -> cuts++; alone = G; deaf = 1 } \
    /* Neighbours resolve the address again when its holder is gone. Routing may also change at any time. */ \
    :: d_step { HAS(G) && !HAS(leads_to) -> leads_to = G } \
    :: d_step { HAS(G) && leads_to != G && others < OTHERS && !healed -> others++; leads_to = G }

#define COUNT(what) (what(0) + what(1) + what(2))
#define SERVES(g) gateway[g].serves

active proctype world() {
    d_step {
        forget(0); forget(1); forget(2);
        gateway[0].up = 1; gateway[1].up = 1; gateway[2].up = 1;
        alone = NOBODY;
        leads_to = HOME;
        gateway[HOME].step = held; gateway[HOME].counter = 1; gateway[HOME].serves = 1;
        gateway[1].claims[HOME] = SAID(HOME); gateway[2].claims[HOME] = SAID(HOME)
    }
    do
    GATEWAY(0, 1, 2)
    GATEWAY(1, 2, 0)
    GATEWAY(2, 0, 1)
    :: d_step { !healed -> healed = 1; alone = NOBODY; deaf = 0 }
    :: else ->
        /* A4 */
        assert(COUNT(HAS) == 1 && COUNT(SERVES) == 1 && gateway[leads_to].serves && HAS(leads_to));
        break
    od
}
