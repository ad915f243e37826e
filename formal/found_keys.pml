/* Lanes for a key that an adopted record lacks, as a model for Spin (https://spinroot.com).
 *
 *   F1  The lanes of a key are created at most once. takeover.pml starts from that.
 *
 * charon negotiates one key, and announces it in one CHILD_ADD, which waits in the HA socket or is lost. gossipsa can
 * restart at any time. The session can have records under two client IDs. Replicas may return either or both, in any
 * version, and at any time. The client table then merges its entry into the adopted one. Reports reach the core late,
 * and a newer one replaces a waiting one. The model has no clock.
 *
 * Each rule can be disabled with -DWITHOUT_<rule>. Spin must then find a counterexample: see `python -m formal`.
 */

#define IDS 2
#define NONE IDS

bool is_negotiated, in_socket;
byte entry = NONE;       /* the client ID under which the table has the session */
bool in_entry, is_new;   /* the entry has the key, and lists it in `new_keys` */
bool reported[IDS], reported_new[IDS];
bool owned[IDS], in_record[IDS];
bool replicated[IDS];    /* some version of the record has the key */
byte creations;

inline take_up(id, has_key) {
    owned[id] = true;
    in_record[id] = has_key;
    entry = id;
    in_entry = in_entry || has_key;
#ifndef WITHOUT_RESETTING
    is_new = false
#endif
}

active [IDS] proctype client_id() {
end:
    do
    :: atomic { !owned[_pid] -> take_up(_pid, false) }
    :: atomic { !owned[_pid] && replicated[_pid] -> take_up(_pid, true) }
    :: atomic { entry == _pid && in_entry -> reported[_pid] = true; reported_new[_pid] = is_new }
    :: atomic { reported[_pid] ->
#ifdef WITHOUT_ORIGIN
        reported_new[_pid] = true;
#endif
        creations = creations + (!in_record[_pid] && reported_new[_pid]);
        assert(creations <= 1);
        reported[_pid] = false;
        in_record[_pid] = true
    }
    :: atomic { in_record[_pid] -> replicated[_pid] = true }
    od
}

active proctype host() {
    byte id;
end:
    do
    :: atomic { !is_negotiated -> is_negotiated = true; in_socket = true }
#ifdef WITHOUT_ONCE
    :: atomic { is_negotiated -> in_socket = true }
#endif
    :: atomic { in_socket -> in_socket = false }
    :: atomic { in_socket && entry != NONE -> in_socket = false; in_entry = true; is_new = true }
    :: atomic { /* gossipsa restarts */
        entry = NONE; in_entry = false; is_new = false;
        for (id : 0 .. IDS - 1) {
            owned[id] = false; in_record[id] = false; reported[id] = false; reported_new[id] = false
        }
        id = 0
    }
    od
}
