---
- name: Look for a mesh identity
  ansible.builtin.stat:
    path: "{{ gossipsa_identity_file }}"
    get_checksum: false
    get_mime: false
    get_attributes: false
  register: gossipsa_identity

- name: Configure gossipsa and charon
  ansible.builtin.command:
    argv: "{{ ['gossipsa', 'init'] + gossipsa_init_options + (['--dry-run'] if ansible_check_mode else []) }}"
  register: gossipsa_init
  check_mode: false
  changed_when: gossipsa_init.stderr is not defined or '; takes effect ' in gossipsa_init.stderr
  # In check mode, gossipsa may not be installed yet.
  failed_when: gossipsa_init.rc != 0 and (gossipsa_identity.stat.exists or not ansible_check_mode)
  notify: Restart gossipsa
