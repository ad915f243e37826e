---
# Both commands cover all gateways, so one host runs them.
- name: Check the whole mesh
  when: inventory_hostname == ansible_play_hosts | first and not ansible_check_mode
  ignore_errors: "{{ not gossipsa_require_health | bool }}"  # noqa: ignore-errors
  block:
    - name: Test failover with synthetic clients
      ansible.builtin.command:
        argv: "{{ ['gossipsa', 'verify'] + gossipsa_verify_targets }}"
      register: gossipsa_verified
      changed_when: false
      retries: 2
      delay: 5
      until: gossipsa_verified.rc == 0
      when: gossipsa_verify_targets | length > 0

    - name: Look for problems
      ansible.builtin.command: gossipsa doctor
      register: gossipsa_doctor
      changed_when: false
      retries: 5
      delay: 5
      until: gossipsa_doctor.rc == 0

    - name: Show the result
      ansible.builtin.debug:
        msg: "{{ gossipsa_verified.stdout_lines | default([]) + gossipsa_doctor.stdout_lines }}"
      # If the first host has failed, the next one is now the first.
      when: gossipsa_doctor is not skipped
