"""Small Promela models of the safety rules, and a runner that checks them with Spin.

`takeover.pml` covers sequence numbers, `addresses.pml` service addresses and `tickets.pml` failover by
ticket. `python -m formal` verifies each model, then disables each rule in turn and requires a counterexample.
Start with the header of `takeover.pml`.
"""
