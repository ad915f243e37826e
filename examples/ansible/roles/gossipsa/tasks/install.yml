---
# apt may have to upgrade charon to the plugin's version. Neither its package nor needrestart may restart it unasked.
- name: Install strongSwan's ha plugin
  ansible.builtin.apt:
    name: "{{ gossipsa_dependencies }}"
    install_recommends: false
    policy_rc_d: "{{ omit if gossipsa_restart_charon | bool else 101 }}"
  environment:
    NEEDRESTART_SUSPEND: "1"

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ gossipsa_package }}"
    dest: "{{ gossipsa_package_copy }}"
    mode: "0644"
  register: gossipsa_copied

# On an upgrade, the package replaces the running daemon without interrupting clients.
- name: Install the package
  ansible.builtin.apt:
    deb: "{{ gossipsa_package_copy }}"
  environment:
    NEEDRESTART_SUSPEND: "1"
  when: not (ansible_check_mode and gossipsa_copied is changed)
