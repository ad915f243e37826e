"""The checks of `gossipsa doctor`. Facts are gathered first, and then evaluated without IO.

Start with `examine`, which checks one gateway. `mesh_diagnosis` combines the results of all gateways.

- Facts: `host_facts`, `charon_facts`, `interfaces`, `firewall_rules`, `keepalived`, `processes`.
- Checks: the `*_checks` modules, `frr`, and `comparison` (between gateways).
- Checks that could not run: `charon_coverage`.
"""
