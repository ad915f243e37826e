---
# The Debian package, on the controller. To upgrade, name a newer one. Empty if gossipsa is installed otherwise.
gossipsa_package: ""
# strongSwan's ha plugin.
gossipsa_dependencies: [libcharon-extra-plugins]

# With an enrolment key, the authority stays offline. Keep the key in a vault.
gossipsa_enrolment_key: ""
# Without one, the controller runs `gossipsa authority` in this directory, and creates the mesh if no gateway is in one.
gossipsa_authority_directory: "{{ inventory_dir }}/authority"
gossipsa_authority_passphrase: "{{ lookup('ansible.builtin.env', 'GOSSIPSA_PASSPHRASE') }}"
gossipsa_controller_program: gossipsa
gossipsa_mesh: vpn

# The options of `gossipsa init`. An empty value leaves its setting as it is.
gossipsa_name: "{{ inventory_hostname_short }}"
gossipsa_site: ""
gossipsa_zone: ""
gossipsa_listen: ""
gossipsa_advertise: ""
gossipsa_service_addresses: []
gossipsa_standby_for: []
gossipsa_linked_addresses: {}  # such as {192.0.2.100: 10.0.0.100}
gossipsa_address_method: ""
gossipsa_address_command: ""
# Only for a mesh with pools of the ha plugin: this gateway's own networks, such as {staff: 10.99.1.0/24}.
# Without them, a new gateway gets `ike.reserve_leases`, and shares the pools in strongSwan's files. See docs/pools.md.
gossipsa_pools: {}
# Any other settings of gossipsa.toml, such as {replication.replicas: 3, log.level: debug}.
gossipsa_settings: {}

# The inventory group of the mesh. Its first eight hosts are the seeds.
gossipsa_group: gateways
gossipsa_seeds: >-
  {%- set seeds = [] -%}
  {%- for name in groups[gossipsa_group][:8] -%}
  {%- set host = hostvars[name] -%}
  {%- set _ = seeds.append(host.gossipsa_advertise | default(host.gossipsa_listen, true)
      | default(host.ansible_host, true) | default(name, true)) -%}
  {%- endfor -%}
  {{ seeds }}

# Enrolment needs one restart of charon. By default, the role restarts it only if that disconnects no client.
gossipsa_restart_charon: false
# How often to check that a gateway is ready, 2 s apart, before the play stops.
gossipsa_health_retries: 30
# Inner hosts for `gossipsa verify`: an address to ping, or ADDRESS:PORT for TCP.
gossipsa_verify_targets: []
# Whether the final `gossipsa verify` and `gossipsa doctor` must succeed. They run after all gateways are done.
gossipsa_require_health: true
