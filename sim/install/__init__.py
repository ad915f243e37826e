"""Runs the daemon's reconciler on a simulated host.

`sim/world/driver.py` starts it. `runtime` steps its coroutines from the virtual clock,
`kernel_adapter` and `ike_adapter` implement the two interfaces that it calls, and `steps` injects the faults
of `step_faults` between those calls.
"""
