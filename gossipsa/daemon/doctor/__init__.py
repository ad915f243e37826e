"""The checks of `gossipsa doctor`. Facts are gathered first, and then evaluated without IO.

Start with `examine`, which checks one gateway. `mesh_diagnosis` combines the results of all gateways.
`examiner` repeats `examine` in the daemon, so its findings also reach the health summary.

- Facts: `host_facts`, `charon_facts`, `interfaces`, `firewall_rules`, `keepalived`, `processes`.
- Checks: the `*_checks` modules, `forecast_check`, `frr`, `comparison` (between gateways), and each
  feature's `checks`. They share the wording in `remedies`.
- What `gossipsa setup` can add: `precautions` (with `networkd`, `key_memory`, `drop_ins`), `spi_ranges`.
- Checks that could not run: `charon_coverage`.

To add a check, yield a `warning` or a `problem` from the module for its subject, such as `host_checks`.
"""
