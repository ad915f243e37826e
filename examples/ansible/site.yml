---
# Builds, changes or upgrades a mesh: ansible-playbook -i inventory.yml site.yml
# See examples/ansible/README.md.
- name: Deploy gossipsa, one gateway at a time
  hosts: gateways
  serial: 1
  any_errors_fatal: true
  become: true
  gather_facts: false
  roles:
    - gossipsa

- name: Verify the mesh
  hosts: gateways
  become: true
  gather_facts: false
  tasks:
    - name: Run the mesh-wide checks
      ansible.builtin.import_role:
        name: gossipsa
        tasks_from: verify
