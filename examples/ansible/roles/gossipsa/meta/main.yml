---
galaxy_info:
  role_name: gossipsa
  namespace: gossipsa
  author: gossipsa maintainers
  description: Installs, enrols, configures and upgrades gossipsa beside strongSwan
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: []
