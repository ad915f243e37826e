"""The commands that move or disconnect clients, or test failover.

- `draining`: drain and undrain, with `stop_hook` for --for-stop.
- `addresses`, with `address_move` and `address_boot` for its actions move and boot, and `reach` to
  check a move.
- `disconnect`: ends a user's sessions.
- `verify`: failover drills with a synthetic client.
- `real_rehearsal`: the switchover of a real client, for rehearse --for-real.
"""
