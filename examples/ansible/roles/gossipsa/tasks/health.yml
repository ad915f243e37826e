---
# The first gateway of a new mesh has no standby yet, so it cannot be ready. verify.yml checks it later.
- name: Wait until the gateway runs the installed version, has joined and has its copies
  ansible.builtin.command: gossipsa status --ready --json
  register: gossipsa_status
  vars:
    gossipsa_is_ready: >-
      {{ gossipsa_status.rc == 0
         or (inventory_hostname == groups[gossipsa_group] | first
             and gossipsa_status.stdout | length > 0 and not (gossipsa_status.stdout | from_json).members) }}
  changed_when: false
  failed_when: not gossipsa_is_ready | bool
  retries: "{{ gossipsa_health_retries }}"
  delay: 2
  until: gossipsa_is_ready | bool
  ignore_errors: true

- name: Stop before the next gateway
  ansible.builtin.fail:
    msg: "{{ gossipsa_status.stderr }}"
  when: gossipsa_status is failed
