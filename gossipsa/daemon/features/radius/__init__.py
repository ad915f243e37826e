"""Continues RADIUS accounting and `Session-Timeout` for clients that the local charon did not authenticate.

gossipsa learns a session by listening to charon's RADIUS packets, so it is never in their path. For a
moved client, it sends the accounting requests itself, with the attributes of charon's last one. After a
planned move, the IKE_SA is rekeyed, so that a failback starts no second session.

- Without IO: `packet`, `session`, `observer` (interprets charon's packets), `served` (the sessions of this
  gateway's clients) and `unserved` (the sessions that no gateway may be serving).
- With IO: `servers`, `capture`, `charon_sas`, `sender` and `session_file`.

`accountant` keeps the former in step with the clients, and `accounting` connects it to the latter. The
messages between gateways are in `wire.relayed`.
"""
