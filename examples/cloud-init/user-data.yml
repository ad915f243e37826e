#cloud-config
# Enrols a host whose image has strongSwan, its connections, and the gossipsa package, but no /etc/gossipsa.
# The gateway takes its name from the host name. Each gateway needs its own pool. See docs/deployments/fleet.md.
write_files:
  - path: /run/gossipsa-enrolment.key
    permissions: "0600"
    content: gossipsa-enrolment-key:...
runcmd:
  - >-
    gossipsa enrol /run/gossipsa-enrolment.key --site office --pool staff=10.99.4.0/24
    --standby-for 192.0.2.100 --linked-address 192.0.2.100=10.0.0.100 --restart-charon
    && rm /run/gossipsa-enrolment.key
