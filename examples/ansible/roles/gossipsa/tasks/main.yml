---
- name: Install or upgrade gossipsa
  ansible.builtin.import_tasks: install.yml
  when: gossipsa_package | length > 0

- name: Write the configuration
  ansible.builtin.import_tasks: configure.yml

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
