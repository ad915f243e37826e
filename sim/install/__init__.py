"""Runs the daemon's install, activate and remove procedures on a simulated host.

`sim/driver.py` starts the procedures. `runtime` steps their coroutines from the virtual clock,
`kernel_adapter` and `ike_adapter` implement the two interfaces that they call, and `steps` injects the faults
of `step_faults` between those calls.
"""
