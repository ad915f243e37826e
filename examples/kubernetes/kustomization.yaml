# Gateways on the nodes labelled gossipsa/gateway=true. examples/kubernetes/README.md explains what to edit.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: gossipsa
resources:
  - namespace.yaml
  - priorityclass.yaml
  - daemonset.yaml
images:
  - name: gossipsa
    newName: registry.example.org/gossipsa
    newTag: 0.8.0
  - name: gossipsa-strongswan
    newName: registry.example.org/gossipsa-strongswan
    newTag: 0.8.0
# A change to one of these files gives the ConfigMap a new name, and so starts a rolling update.
configMapGenerator:
  - name: gateway
    files:
      - gossipsa.toml
      - nodes.conf
      - strongswan.conf
      - swanctl.conf
