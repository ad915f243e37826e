"""Failover drills: `gossipsa verify` and its schedule.

The owner plays a synthetic client in user space, and sends its ESP to a standby's IKE port. The standby
serves it with kernel SAs, policies and a client route. Every gateway records where it saw the packets, and
the owner works out from that where one was lost.

`verifier` keeps the results, `drills` runs the owner's side, `participant` the side of every gateway, and
`diagnosis` names the step and the fix. The core only relays `messages`.
"""
