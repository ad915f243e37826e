"""A fleet in the acceptance lab: the Ansible role and the cloud-init example, on hosts with systemd."""
