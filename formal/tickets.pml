/* Failover by ticket, as a model for Spin (https://spinroot.com).
 *
 * There are one client with its client agent, three gateways without replicas, and an attacker. The attacker has
 * recorded everything that the agent sent, requests the ticket in any gateway's name, and replays the responses.
 * Hosts lose power or gossipsa dies alone, and both restart without state.
 *
 *   T1  No gateway sends to the client under a key that the client does not have.
 *   T2  The client is not taken from a gateway whose IKE daemon serves it.
 *   T3  No gateway takes the client without a recent request from its agent.
 *
 * Not modelled: gossipsa dies alone within 30 s of a takeover by ticket, while an attacker sends from the client's
 * own address.
 *
 * Each rule can be disabled with -DWITHOUT_<rule>. Spin must then find a counterexample: see `python -m formal`.
 */

#define GATEWAYS 3
#define NOBODY 3
#ifndef FAULTS
#define FAULTS 3
#endif

typedef Gateway {
    bit up;         /* its IKE daemon answers */
    bit hears;      /* gossipsa runs: it answers claims */
    bit has;        /* IKE daemon and kernel have the client */
    bit shares_key  /* it has the real key of the client's CHILD_SA */
};

/* The agent's signed request to a gateway. */
typedef Consent {
    byte owner;     /* the gateway that issued the ticket; NOBODY without a request */
    bit holds       /* the request's cookie is still valid */
};

Gateway gateway[GATEWAYS];
Consent consent[GATEWAYS];
byte at;            /* the gateway that the client sends to */
byte ticket;        /* the issuer of the agent's ticket; NOBODY without a ticket */
byte stolen;        /* the issuer of the last ticket that the agent presented */
byte faults;
byte g, o;

#define IS_SERVED(g) (gateway[g].up && gateway[g].has)
#define ANY_CONSENT (consent[0].holds || consent[1].holds || consent[2].holds)
#ifdef WITHOUT_VETO
#define IS_VETOED(g) false
#else
#define IS_VETOED(g) gateway[g].up
#endif
#ifdef WITHOUT_CLAIM
#define IS_CLAIMED(g) false
#else
/* Another gateway says that it has the client. */
#define IS_CLAIMED(g) ((g != 0 && gateway[0].hears && gateway[0].has) \
    || (g != 1 && gateway[1].hears && gateway[1].has) || (g != 2 && gateway[2].hears && gateway[2].has))
#endif
#ifdef WITHOUT_COOKIE
#define IS_FRESH(g) true
#else
#define IS_FRESH(g) consent[g].holds
#endif
#ifdef WITHOUT_REPLACEMENT
#define MAY_SEND(g) true
#else
#define MAY_SEND(g) gateway[g].shares_key
#endif

inline pick(which) {
    if
    :: which = 0
    :: which = 1
    :: which = 2
    fi
}

/* Gateway `g` receives a ticket issued by `o`, and takes the client over unless a rule forbids it. */
inline resume(g, o) {
    if
    :: IS_VETOED(o) || IS_CLAIMED(g)
    :: else ->
        assert(!IS_SERVED(at));                                 /* T2 */
        assert(consent[g].owner != NOBODY && consent[g].holds); /* T3 */
        gateway[g].has = 1;
        gateway[g].shares_key = 0;
        at = g;
        /* The agent sees the new gateway, and discards its ticket. */
        ticket = NOBODY
    fi
}

active proctype world() {
    d_step {
        g = 0;
        do
        :: g == GATEWAYS -> break
        :: else -> gateway[g].up = 1; gateway[g].hears = 1; consent[g].owner = NOBODY; g++
        od;
        g = 0;
        gateway[0].has = 1;
        gateway[0].shares_key = 1;
        ticket = NOBODY;
        stolen = NOBODY
    }
    do
    /* The agent fetches a ticket. */
    :: atomic { IS_SERVED(at) && gateway[at].hears && gateway[at].shares_key && ticket == NOBODY -> ticket = at }
    /* A gateway that suspects the owner, or the attacker, asks for the ticket. The agent signs a request. */
    :: atomic {
        ticket != NOBODY ->
        pick(g);
        if
        :: g != at -> consent[g].owner = ticket; consent[g].holds = 1; stolen = ticket
        :: else
        fi;
        g = 0
    }
    /* The request arrives, for the first time or as a replay. */
    :: atomic {
        pick(g);
        o = consent[g].owner;
        if
        :: o != NOBODY && gateway[g].hears && !gateway[g].has && IS_FRESH(g) -> resume(g, o)
        :: else
        fi;
        g = 0; o = 0
    }
#ifdef WITHOUT_SIGNATURE
    /* The attacker presents the stolen ticket, with a cookie of the attacker's own. */
    :: atomic {
        stolen != NOBODY ->
        pick(g);
        o = stolen;
        if
        :: gateway[g].hears && !gateway[g].has -> resume(g, o)
        :: else
        fi;
        g = 0; o = 0
    }
#endif
    /* 30 s pass, and the cookies expire. */
    :: atomic { ANY_CONSENT -> consent[0].holds = 0; consent[1].holds = 0; consent[2].holds = 0 }
    /* The new owner rekeys the CHILD_SA. */
    :: atomic { IS_SERVED(at) && !gateway[at].shares_key -> gateway[at].shares_key = 1 }
    /* A packet for the client comes to its gateway. */
    :: atomic { IS_SERVED(at) && MAY_SEND(at) -> assert(gateway[at].shares_key) }   /* T1 */
    /* A host loses power. */
    :: atomic {
        faults < FAULTS ->
        pick(g);
        faults++;
        gateway[g].up = 0; gateway[g].hears = 0; gateway[g].has = 0; gateway[g].shares_key = 0;
        g = 0
    }
    /* gossipsa dies alone. */
    :: atomic {
        faults < FAULTS && !ANY_CONSENT ->
        pick(g);
        faults++;
        gateway[g].hears = 0;
        g = 0
    }
    /* A host or its gossipsa restarts. */
    :: atomic { pick(g); gateway[g].up = 1; gateway[g].hears = 1; g = 0 }
    od
}
