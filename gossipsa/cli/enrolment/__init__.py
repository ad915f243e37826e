"""The commands that configure a gateway and enrol it step by step.

`init` configures the host and prints a request, and `join` installs the authority's answer. `enrol` does both
with an enrolment key. `gateway_key` has genkey and request, for a configuration that is written by hand.
`precautions` adds what `gossipsa setup` would.
"""
