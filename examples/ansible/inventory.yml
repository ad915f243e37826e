---
# Three gateways on one LAN. Clients connect to 192.0.2.100, and the inner router sends 10.99.0.0/16 to 10.0.0.100.
# All three have the same swanctl.conf, which also defines their pool.
# With several service addresses, give each its own connection and pool, as in ../pool-per-address.conf.
gateways:
  hosts:
    alpha:
      ansible_host: 192.0.2.10
      gossipsa_service_addresses: [192.0.2.100]
      gossipsa_standby_for: []
    beta:
      ansible_host: 192.0.2.20
    gamma:
      ansible_host: 192.0.2.30
  vars:
    gossipsa_package: gossipsa_0.8.0-1_amd64.deb
    gossipsa_mesh: example
    gossipsa_site: office
    gossipsa_standby_for: [192.0.2.100]
    gossipsa_linked_addresses: {192.0.2.100: 10.0.0.100}
    gossipsa_verify_targets: [10.0.8.80]
