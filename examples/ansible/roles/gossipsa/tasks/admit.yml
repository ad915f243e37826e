---
- name: Require the authority's passphrase
  ansible.builtin.assert:
    that: gossipsa_authority_passphrase | length > 0
    fail_msg: >-
      {{ inventory_hostname }} is not enrolled. Set gossipsa_enrolment_key, or the authority's passphrase in
      gossipsa_authority_passphrase or the environment variable GOSSIPSA_PASSPHRASE.
    quiet: true

# The authority is not in version control, so another checkout lacks it.
- name: Make sure that no mesh exists yet
  when: (gossipsa_authority_directory ~ '/trust') is not exists
  block:
    - name: Look for a mesh identity on every gateway
      ansible.builtin.stat:
        path: "{{ gossipsa_identity_file }}"
        get_checksum: false
        get_mime: false
        get_attributes: false
      delegate_to: "{{ item }}"
      loop: "{{ groups[gossipsa_group] }}"
      register: gossipsa_identities

    - name: Refuse to create a second authority
      vars:
        gossipsa_members: "{{ gossipsa_identities.results | selectattr('stat.exists') | map(attribute='item') | list }}"
      ansible.builtin.assert:
        that: gossipsa_members | length == 0
        fail_msg: >-
          A mesh exists on {{ gossipsa_members | join(', ') }}, but its authority is not in {{ gossipsa_authority_directory }}.
          Restore that directory, or set gossipsa_authority_directory or gossipsa_enrolment_key.
        quiet: true

- name: Use the authority
  delegate_to: localhost
  become: false
  throttle: 1
  block:
    - name: Create the mesh
      ansible.builtin.command:
        argv: >-
          {{ [gossipsa_controller_program, 'authority', 'init', '--mesh', gossipsa_mesh, '--current-protocol-only']
             + gossipsa_authority_options }}
        stdin: "{{ gossipsa_authority_passphrase }}"
        creates: "{{ gossipsa_authority_directory }}/trust"
      register: gossipsa_created
      failed_when: false
      no_log: true

    - name: Admit the gateway
      ansible.builtin.command:
        argv: >-
          {{ [gossipsa_controller_program, 'authority', 'admit', gossipsa_init.stdout] + gossipsa_authority_options }}
        stdin: "{{ gossipsa_authority_passphrase }}"
      register: gossipsa_admitted
      changed_when: true
      failed_when: false
      no_log: true

# no_log has hidden the error messages, which never contain the passphrase.
- name: Report a failed admission
  ansible.builtin.fail:
    msg: >-
      {{ gossipsa_controller_program }} failed on the controller:
      {{ (gossipsa_created if gossipsa_created.rc != 0 else gossipsa_admitted).stderr | default('not found', true) }}
  when: gossipsa_admitted.rc != 0

- name: Join the mesh
  ansible.builtin.command:
    argv: "{{ ['gossipsa', 'join', '-'] + gossipsa_join_options }}"
    stdin: "{{ gossipsa_admitted.stdout }}"
  changed_when: true
