---
gossipsa_init_options: >-
  {%- set options = [] -%}
  {%- for option, values in {
        'name': [gossipsa_name],
        'site': [gossipsa_site],
        'zone': [gossipsa_zone],
        'listen': [gossipsa_listen],
        'advertise': [gossipsa_advertise],
        'pool': gossipsa_pools.items() | map('join', '='),
        'service-address': gossipsa_service_addresses,
        'standby-for': gossipsa_standby_for,
        'linked-address': gossipsa_linked_addresses.items() | map('join', '='),
        'address-method': [gossipsa_address_method],
        'address-command': [gossipsa_address_command],
      }.items() -%}
  {%- for value in values if value != '' -%}
  {%- set _ = options.append('--' ~ option ~ '=' ~ value) -%}
  {%- endfor -%}
  {%- endfor -%}
  {%- for key, value in ({'mesh.seeds': gossipsa_seeds} | combine(gossipsa_pool_settings, gossipsa_settings)).items() -%}
  {#- With `=` for `:`, the JSON of a mapping is a TOML inline table. -#}
  {%- set _ = options.append('--set=' ~ key ~ '=' ~ (value | to_json(separators=[', ', ' = ']))) -%}
  {%- endfor -%}
  {{ options }}
# A gateway that is already in a mesh keeps its pools as they are.
gossipsa_pool_settings: "{{ {} if gossipsa_identity.stat.exists or gossipsa_pools else {'ike.reserve_leases': true} }}"
gossipsa_join_options: "{{ ['--no-wait'] + (['--restart-charon'] if gossipsa_restart_charon | bool else []) }}"
gossipsa_authority_options:
  - --key={{ gossipsa_authority_directory }}/authority.key
  - --trust={{ gossipsa_authority_directory }}/trust
  - --passphrase-file=-
gossipsa_package_copy: /var/cache/gossipsa.deb
gossipsa_identity_file: /etc/gossipsa/identity
