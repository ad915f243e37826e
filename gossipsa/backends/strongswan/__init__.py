"""The IKE daemon backend for strongSwan: exports clients from charon, and imports those of other gateways.

gossipsa acts as the cluster partner of charon's stock `ha` plugin, and uses VICI for what the HA protocol
lacks. Start with `adapter`, which implements the daemon's IKE interface.

- Export: `follower`, `client_table`, `sa_translation`, `event_outbox`.
- Agreement with charon and the kernel: `_sweep`, `_comparison`, `_resync`, `_unknown_keys`.
- Import: `suitability`, `importer`, `import_plan`, `import_datagrams`, `activation`, `segments`.
- HA link: `ha_attributes`, `ha_codec`, `ha_socket`, `ha_sender`, `ha_peer`, `receive_queue`.
- VICI: `vici`, `vici_codec`, `listing`, `sa_listing`. Hang detection: `pulse`, `charon_process`.
- strongSwan's files: `charon_configuration`, `configuration_file`, `ipsec_conf`.
- Virtual IP pools: `pool_listing`, `_placeholders`, `address_pools` (of the ha plugin), `_lease_messages`.
"""
