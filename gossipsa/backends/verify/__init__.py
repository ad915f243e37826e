"""The host's side of a failover drill (`gossipsa verify`): test packets, kernel objects and packet capture.

`daemon/verify` runs the drills, and docs/verify.md describes them.
"""
