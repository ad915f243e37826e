# The strongSwan connections that must always have a session. GossipsaBranchDown in alerts.yml watches these.
groups:
  - name: gossipsa-branches
    rules:
      - {record: "gossipsa:expected_connection", expr: vector(1), labels: {connection: branch}}
      - {record: "gossipsa:expected_connection", expr: vector(1), labels: {connection: shop}}
