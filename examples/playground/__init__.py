"""`python -m examples.playground`: `gossipsa demo --web`, run from a checkout.

With `--simulated`, the simulator replaces the daemons. That needs `sim`, which is not installed.
"""

from examples.moved import keep_old_paths

keep_old_paths(__name__)
