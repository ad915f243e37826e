# promtool test rules branches_test.yml
rule_files: [alerts.yml, branches.yml]
evaluation_interval: 1m
tests:
  - name: a named branch fires while no gateway serves it, and other connections do not
    interval: 1m
    input_series:
      - {series: 'gossipsa_connection_sessions{instance="b", connection="branch"}', values: "1x30"}
      - {series: 'gossipsa_connection_sessions{instance="a", connection="branch"}', values: "0x30"}
      - {series: 'gossipsa_connection_sessions{instance="a", connection="shop"}', values: "1x4 0x9 1x15"}
      - {series: 'gossipsa_connection_sessions{instance="b", connection="shop"}', values: "0x30"}
      - {series: 'gossipsa_connection_sessions{instance="a", connection="staff"}', values: "0x30"}
    alert_rule_test:
      - {eval_time: 4m, alertname: GossipsaBranchDown}
      - {eval_time: 6m, alertname: GossipsaBranchDown}
      - eval_time: 7m
        alertname: GossipsaBranchDown
        exp_alerts: &shop-is-down
          - exp_labels: {severity: critical, connection: shop}
            exp_annotations:
              summary: "Connection shop has no session"
              description: "No gateway serves it. Check the peer, and that `swanctl --list-conns` has this name. `gossipsa events` shows when it ended."
      - {eval_time: 15m, alertname: GossipsaBranchDown}

  - name: a named branch that no gateway has loaded fires
    interval: 1m
    input_series:
      - {series: 'gossipsa_connection_sessions{instance="b", connection="branch"}', values: "1x30"}
    alert_rule_test:
      - {eval_time: 3m, alertname: GossipsaBranchDown, exp_alerts: *shop-is-down}

  - name: a slow failover fires no branch alert, but a branch that ends afterwards does
    interval: 1m
    input_series:
      - {series: 'gossipsa_connection_sessions{instance="b", connection="branch"}', values: "1x30"}
      - {series: 'up{job="gossipsa", instance="a"}', values: "1x4 0x25"}
      - {series: 'gossipsa_connection_sessions{instance="a", connection="shop"}', values: "1x4 stale"}
      - {series: 'gossipsa_members{instance="b", state="failed"}', values: "0x4 1x25"}
      - {series: 'gossipsa_health_condition{instance="b", condition="failover-in-progress"}', values: "0x4 1x4 0x20"}
      - {series: 'gossipsa_connection_sessions{instance="b", connection="shop"}', values: "0x9 1x9 0x10"}
    alert_rule_test:
      - {eval_time: 6m, alertname: GossipsaBranchDown}
      - {eval_time: 8m, alertname: GossipsaBranchDown}
      - {eval_time: 9m, alertname: GossipsaBranchDown}
      - {eval_time: 10m, alertname: GossipsaBranchDown}
      - {eval_time: 19m, alertname: GossipsaBranchDown}
      - {eval_time: 22m, alertname: GossipsaBranchDown, exp_alerts: *shop-is-down}

  - name: a dead exporter on a live gateway fires no branch alert
    interval: 1m
    input_series:
      - {series: 'gossipsa_connection_sessions{instance="b", connection="branch"}', values: "1x30"}
      - {series: 'up{job="gossipsa", instance="a"}', values: "1x4 0x25"}
      - {series: 'gossipsa_connection_sessions{instance="a", connection="shop"}', values: "1x4 stale"}
      - {series: 'gossipsa_members{instance="b", state="failed"}', values: "0x30"}
      - {series: 'gossipsa_health_condition{instance="b", condition="gateway-down"}', values: "0x30"}
      - {series: 'gossipsa_connection_sessions{instance="b", connection="shop"}', values: "0x30"}
    alert_rule_test:
      - {eval_time: 8m, alertname: GossipsaBranchDown}
      - {eval_time: 25m, alertname: GossipsaBranchDown}

  - name: no branch alert fires while all exporters are dead
    interval: 1m
    input_series:
      - {series: 'up{job="gossipsa", instance="a"}', values: "0x30"}
      - {series: 'up{job="gossipsa", instance="b"}', values: "0x30"}
    alert_rule_test:
      - {eval_time: 8m, alertname: GossipsaBranchDown}

  - name: a drain and shutdown fire no branch alert, but a branch that ends afterwards does
    interval: 1m
    input_series:
      - {series: 'gossipsa_connection_sessions{instance="b", connection="branch"}', values: "1x30"}
      - {series: 'up{job="gossipsa", instance="a"}', values: "1x9 0x20"}
      - {series: 'gossipsa_connection_sessions{instance="a", connection="shop"}', values: "1x4 0x4 stale"}
      - {series: 'gossipsa_members{instance="b", state="failed"}', values: "0x30"}
      - {series: 'gossipsa_health_condition{instance="b", condition="gateway-down"}', values: "0x9 1x20"}
      - {series: 'gossipsa_connection_sessions{instance="b", connection="shop"}', values: "0x5 1x13 0x10"}
    alert_rule_test:
      - {eval_time: 5m, alertname: GossipsaBranchDown}
      - {eval_time: 6m, alertname: GossipsaBranchDown}
      - {eval_time: 7m, alertname: GossipsaBranchDown}
      - {eval_time: 12m, alertname: GossipsaBranchDown}
      - {eval_time: 19m, alertname: GossipsaBranchDown}
      - {eval_time: 22m, alertname: GossipsaBranchDown, exp_alerts: *shop-is-down}
