"""`python -m examples.playground`: `gossipsa demo --web`, run from a checkout.

Start with `__main__`. With `--simulated`, the module `simulated` replaces the daemons with the simulator.
That needs the package `sim`, which exists only in a checkout.
"""
