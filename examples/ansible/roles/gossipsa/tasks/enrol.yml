---
- name: Join the mesh, or renew the mesh identity with a newer key
  ansible.builtin.command:
    argv: "{{ ['gossipsa', 'enrol', '-'] + gossipsa_init_options + gossipsa_join_options }}"
    stdin: "{{ gossipsa_enrolment_key }}"
  register: gossipsa_enrolled
  changed_when: "'Installed the identity' in gossipsa_enrolled.stdout or 'gossipsa: restarted' in gossipsa_enrolled.stderr"
  failed_when: false
  no_log: true

# no_log has hidden the error message, which never contains the key.
- name: Report a failed enrolment
  ansible.builtin.fail:
    msg: "{{ gossipsa_enrolled.stderr }}"
  when: gossipsa_enrolled.rc != 0
