"""The types that the parts of the core share with each other and with the driver.

Start with `inputs` and `effects`, the core's interface, and with `record`, a client's replicated state.

- Between gateways: `replication_messages`, `failover_messages`, `address_messages`, `ticket_messages`,
  and `questions`, which the core relays for drivers.
- Between gateways and the client agent: `pinhole_datagrams`, `ticket_datagrams`, `ticket`.
- Used by the parts: `settings`, `outbox`, `members`.
- Small values: `ike_addresses`, `ineligible_reasons`, `sent_request`, `shards`.
"""
