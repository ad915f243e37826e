#cloud-config
# Enrols a host whose image has strongSwan, its connections and pools, and the gossipsa package, but no /etc/gossipsa.
# The gateway takes its name from the host name. See examples/ansible/README.md.
# In a mesh with pools of the ha plugin, replace `--set ike.reserve_leases=true` with this host's own `--pool NAME=NETWORK`.
#
# Never put the enrolment key here: user data stays readable on the host. This example fetches the key from
# AWS Secrets Manager. For another secret store, replace the `aws` command with one that prints the key.
bootcmd:
  # The metadata service hands out the credentials for that store. Keep clients and other users from it.
  - iptables -I FORWARD -d 169.254.0.0/16 -j DROP
  - iptables -I OUTPUT -d 169.254.169.254 -p tcp --dport 80 -m owner ! --uid-owner 0 -j REJECT
runcmd:
  - >-
    aws secretsmanager get-secret-value --secret-id gossipsa-enrolment --query SecretString --output text
    | gossipsa enrol - --site office --set ike.reserve_leases=true
    --standby-for 192.0.2.100 --linked-address 192.0.2.100=10.0.0.100 --restart-charon
