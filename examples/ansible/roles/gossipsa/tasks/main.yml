---
- name: Install or upgrade gossipsa
  ansible.builtin.import_tasks: install.yml
  when: gossipsa_package | length > 0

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

- name: Enrol with the enrolment key
  ansible.builtin.include_tasks: enrol.yml
  when: gossipsa_enrolment_key | length > 0 and not ansible_check_mode

# init asks for this if the gateway has no mesh identity, or one with another name, site or zone.
- name: Enrol with the authority on the controller
  ansible.builtin.include_tasks: admit.yml
  when: gossipsa_enrolment_key | length == 0 and not ansible_check_mode and 'authority admit' in gossipsa_init.stderr

- name: Keep gossipsa running
  ansible.builtin.systemd:
    name: gossipsa
    state: started
    enabled: true
  when: gossipsa_identity.stat.exists

- name: Apply the configuration now
  ansible.builtin.meta: flush_handlers

- name: Wait until the gateway is ready
  ansible.builtin.import_tasks: health.yml
  when: not ansible_check_mode
