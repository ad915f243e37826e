"""`python -m examples.demo`: the failover demo, run from a checkout. Its code is in `gossipsa.cli.demo`."""

from examples.moved import keep_old_paths

keep_old_paths(__name__)
