"""One public address on which all gateways are active. `backends.steering` has the kernel's part.

Failover knows nothing of it: clients stay at ordinary service addresses, so no move changes a rule or a set.

- `settings` derives the service addresses, and refuses what the design cannot serve.
- `boot` loads the rules before the network starts.
- `votes` and `agreement` keep a gateway with another setting from changing its rules, and drain it.
- `spi_lists` follows the records, and says in which set each SPI belongs.
- `forwarding_check` judges the probes, for health tracking.
"""
