"""The Linux kernel backend, which manages SAs, policies and routes over netlink. Start with `kernel`.

The layers below it, from the top. Each imports only from those below it:

    _hot_standby   armed clients' messages
    upkeep         repairs after other programs' changes
    routing        routes and routing rules
    spd            policies
    sad            SAs, their counters and limits
    codec          message layouts

All of them share `counters` and `pacing`. `ike_sockets` sends and captures IKE messages on raw sockets.

Importing `kernel` loads pyroute2. The modules that other packages import do not.
"""
