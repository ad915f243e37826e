---
- name: Read the installed version
  ansible.builtin.command: gossipsa --version
  register: gossipsa_installed
  changed_when: false

# The first gateway of a new mesh has no standby yet, so it cannot be healthy. verify.yml checks it later.
- name: Wait until the installed version runs and reports a healthy mesh
  ansible.builtin.command: gossipsa status --json
  register: gossipsa_status
  changed_when: false
  retries: "{{ gossipsa_health_retries }}"
  delay: 2
  until:
    - gossipsa_status.rc == 0
    - (gossipsa_status.stdout | from_json).version == gossipsa_installed.stdout.split() | last
    - >-
      (gossipsa_status.stdout | from_json).health.state == 'healthy'
      or (inventory_hostname == ansible_play_hosts_all | first and not (gossipsa_status.stdout | from_json).members)
  ignore_errors: true

- name: Stop before the next gateway
  ansible.builtin.fail:
    msg: >-
      {%- if gossipsa_status.rc != 0 -%}
      {{ gossipsa_status.stderr }}{%- else -%}
      {%- set status = gossipsa_status.stdout | from_json -%}
      {{ gossipsa_installed.stdout }} is installed, and {{ status.version }} runs. {{ status.health.summary }}.
      {% for reason in status.health.reasons %}{{ reason.cause }}: {{ reason.remedy }}. {% endfor %}{%- endif -%}
  when: gossipsa_status is failed
