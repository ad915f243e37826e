/* Ownership without the client's answer (rule R14), as a model for Spin (https://spinroot.com).
 *
 *   P1  A presumed record never replaces newer keys, at an owner or at a replica.
 *   P2  A presumed record never brings a session back to the gateway at which it has ended.
 *
 * The client has confirmed gateway 0, rekeys there, and is otherwise silent. Any gateway with a copy may presume the
 * client at any time, as if it were cut off and held the address. Records may be lost or delayed. A version is the
 * number of rekeys. takeover.pml shows that sequence numbers stay unique, whenever a standby commits.
 *
 * Each rule can be disabled with -DWITHOUT_<rule>. Spin must then find a counterexample: see `python -m formal`.
 */

#define GATEWAYS 3
#ifndef EPOCHS
#define EPOCHS 4
#endif
#define REKEYS 2
#define ABOVE(e, me) (((e) / GATEWAYS + 1) * GATEWAYS + (me))
#define HAS_ROOM(e) ((e) / GATEWAYS < EPOCHS)
#define VERSION(r) (r.epoch * (REKEYS + 1) + r.keys)
#define CONFIRMED(r) (r.source -> r.source : VERSION(r))
#define HAS_NEWER_KEYS(r, other) (CONFIRMED(r) > other.source && r.keys != other.keys)

typedef Record {
    byte epoch;  /* 0 for no record; unique to one gateway */
    byte keys;
    byte source  /* `presumed`: the confirmed version that it was copied from, or 0 */
}

Record at[GATEWAYS], sent;
bit owns[GATEWAYS];
bit ended;      /* gateway 0 remembers the end of the session */
bit is_dead;    /* gateway 0 has lost power */
bit is_older;   /* gateway 0 runs a release that ignores `presumed` */

#define set(to, e, k, s) to.source = s; to.keys = k; to.epoch = e

inline receive() {
    if
    :: sent.epoch < at[me].epoch || (sent.epoch == at[me].epoch && sent.keys <= at[me].keys)
    :: else ->
        if
#ifndef WITHOUT_REMEMBERING
        :: sent.source && me == 0 && ended && !is_older ->
            if
            :: at[sent.epoch % GATEWAYS].epoch == sent.epoch ->
                owns[sent.epoch % GATEWAYS] = 0; set(at[sent.epoch % GATEWAYS], 0, 0, 0)
            :: skip /* the correction is lost */
            fi
#endif
#ifndef WITHOUT_OVERRULING
        :: sent.source && owns[me] && HAS_NEWER_KEYS(at[me], sent) && !(me == 0 && is_older) ->
            at[me].epoch = (HAS_ROOM(sent.epoch) -> ABOVE(sent.epoch, me) : at[me].epoch)
#endif
#ifndef WITHOUT_REFUSING
        :: sent.source && !owns[me] && HAS_NEWER_KEYS(at[me], sent) ->
            if
            :: at[sent.epoch % GATEWAYS].epoch == sent.epoch && HAS_ROOM(sent.epoch) ->
                set(at[sent.epoch % GATEWAYS], sent.epoch + GATEWAYS, at[me].keys, CONFIRMED(at[me]))
            :: skip
            fi
#endif
        :: else ->
            assert(!sent.source || sent.keys >= at[me].keys);
            assert(!sent.source || me != 0 || !ended);
            owns[me] = 0;
            set(at[me], sent.epoch, sent.keys, sent.source)
        fi
    fi
}

#ifdef WITHOUT_CAPABILITY
#define MAY_PRESUME true
#else
#define MAY_PRESUME !is_older
#endif
#ifdef WITHOUT_INHERITING
#define SOURCE(r) VERSION(r)
#else
#define SOURCE(r) CONFIRMED(r)
#endif
#define SERVES (me == 0 && owns[0] && !at[0].source)

proctype gateway(byte me) {
end:
    do
    :: atomic { SERVES && at[0].keys < REKEYS -> at[0].keys++ }
    :: atomic { SERVES -> ended = 1; owns[0] = 0; set(at[0], 0, 0, 0) }
    :: atomic { SERVES -> is_dead = 1; owns[0] = 0; set(at[0], 0, 0, 0) }
    :: atomic { owns[me] -> set(sent, at[me].epoch, at[me].keys, at[me].source) }
    :: atomic { sent.epoch && sent.epoch % GATEWAYS != me && !(me == 0 && is_dead) -> receive() }
    :: atomic {
            !owns[me] && at[me].epoch && HAS_ROOM(at[me].epoch) && MAY_PRESUME ->
            at[me].source = SOURCE(at[me]);
            at[me].epoch = ABOVE(at[me].epoch, me);
            owns[me] = 1
        }
    od
}

init {
    atomic {
        if
        :: is_older = 1
        :: skip
        fi;
        owns[0] = 1;
        at[0].epoch = GATEWAYS;
        run gateway(0); run gateway(1); run gateway(2)
    }
}
