"""The replica, standby and owner roles of docs/internals/protocol.md, for the clients of `gossipsa demo`.

Read the modules in this order. None of them does IO.

- `records`: the structures on the wire.
- `ipsec`, `redirect`: keys, ESP, and the two IKE exchanges.
- `link`: what the roles share.
- `replica`: stores copies and their lanes.
- `takeover`: liveness probes, claims and the redirect.
- `owner`: serves clients, replicates them, and resolves conflicts.
- `roles`: passes mesh messages and datagrams to these three.

There is no IKE daemon and no network behind this gateway. Like the demo's gateways, it sends each packet back
to its client. It therefore refuses every client whose connection is not named `demo`. It leaves out what the
specification does not require: rekeys, audits, switchovers, service addresses and tickets.
"""
