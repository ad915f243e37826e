---
# The new process replaces the old one only when it is ready. Clients are not affected.
- name: Restart gossipsa
  ansible.builtin.command: gossipsa restart
  changed_when: true
  when: gossipsa_identity.stat.exists and not ansible_check_mode
