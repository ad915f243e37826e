"""The Linux kernel backend, which manages SAs, policies and routes over netlink. Start with `kernel`.

The layers below it, from the top. Each imports only from those below it:

    _hot_standby   armed clients' messages
    _upkeep        repairs after other programs' changes
    _routing       routes and routing rules
    _spd           policies
    _sad           SAs, their counters and limits
    _codec         message layouts

All of them share `counters` and `pacing`. `ike_sockets` sends and captures IKE messages on raw sockets.

Importing `kernel` loads pyroute2. The modules that other packages import do not.
"""
