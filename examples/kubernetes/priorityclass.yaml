# The highest priority outside the system classes, which some clusters allow only in kube-system.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: gossipsa-gateway
value: 1000000000
description: VPN gateways, which are evicted after other workloads.
