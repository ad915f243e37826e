"""The commands that move clients or test failover.

- `draining`: drain and undrain, with `stop_hook` for --for-stop.
- `addresses`, with `address_move` and `address_boot` for its actions move and boot.
- `verify`: failover drills with a synthetic client.
- `real_rehearsal`: the switchover of a real client, for rehearse --for-real.
"""
