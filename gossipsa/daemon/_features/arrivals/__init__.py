"""What charon's `updown` and `farp` plugins do for a client that connects, done for one that moves here.

Both plugins act on charon's `child_updown` event. The `ha` plugin, through which gossipsa imports and removes
clients, never raises that event.
"""
