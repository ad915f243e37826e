"""The session log: who was connected, where, when, and why the session ended.

Each gateway records the sessions of which it has a record, as owner or standby, so the log needs no
replication of its own. `recorder` turns the changes into `entries`, and `log` queues them for the `database`.
`search` asks all gateways through `exchange`, and merges their entries.
"""
