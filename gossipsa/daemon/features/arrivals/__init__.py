"""What charon's `updown` and `farp` plugins do for a client that connects, done for one that moves here.

Both plugins act on charon's `child_updown` event. The `ha` plugin, through which gossipsa imports and
removes clients, never raises that event.

- `updown_scripts` runs what `updown_calls` builds.
- `neighbour_proxy` answers on a `neighbour_socket` for the `proxied_networks`.
- `stale_answers` keeps `farp` from answering for clients that have left.
- Both learn about charon from `charon_queries`, and about the host from `links`.
"""
