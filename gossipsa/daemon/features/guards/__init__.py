"""Routes and rules that keep clients' traffic from leaving in the clear.

- `network_guards` guards the traffic between the clients of one home gateway. It learns their networks from
  records and charon's pools, and shares them through `exchange`, in the encoding of `formats`.
- `move_guards` guards the traffic of `absent_clients`, whose SAs have left or not yet arrived.
- `boot` guards the networks that `network_guards` stored before a reboot.

`backends.guards` computes the networks, and `backends.kernel.xfrm` installs the guards.
"""
