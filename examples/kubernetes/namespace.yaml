apiVersion: v1
kind: Namespace
metadata:
  name: gossipsa
  labels:
    # The pods use the node's network, host paths and NET_ADMIN.
    pod-security.kubernetes.io/enforce: privileged
