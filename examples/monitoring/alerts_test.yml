# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy mesh fires no alert
    interval: 1m
    input_series:
      - {series: 'up{job="gossipsa", instance="a"}', values: "1x60"}
      - {series: 'gossipsa_members{instance="a", state="alive"}', values: "2x60"}
      - {series: 'gossipsa_members{instance="a", state="suspect"}', values: "0x60"}
      - {series: 'gossipsa_members{instance="a", state="failed"}', values: "0x60"}
      - {series: 'gossipsa_findings{instance="a", severity="problem"}', values: "0x60"}
      - {series: 'gossipsa_name_lost{instance="a"}', values: "0x60"}
      - {series: 'gossipsa_identity_end_timestamp_seconds{instance="a", gateway="a"}', values: "31536000x60"}
      - {series: 'gossipsa_short_of_copies_seconds{instance="a"}', values: "0 5 0x60"}
      - {series: 'gossipsa_immovable_clients{instance="a", reason="ppk"}', values: "0x60"}
      - {series: 'gossipsa_members_flapping{instance="a"}', values: "0x60"}
      - {series: 'gossipsa_events_total{instance="a", event="client-moved"}', values: "0+1x60"}
      - {series: 'process_start_time_seconds{instance="a", job="gossipsa"}', values: "1x60"}
    alert_rule_test:
      - {eval_time: 50m, alertname: GossipsaDown}
      - {eval_time: 50m, alertname: GossipsaAlone}
      - {eval_time: 50m, alertname: GossipsaGatewayFailed}
      - {eval_time: 50m, alertname: GossipsaFindings}
      - {eval_time: 50m, alertname: GossipsaNameLost}
      - {eval_time: 50m, alertname: GossipsaIdentityEnds}
      - {eval_time: 50m, alertname: GossipsaCopiesMissing}
      - {eval_time: 50m, alertname: GossipsaClientsImmovable}
      - {eval_time: 50m, alertname: GossipsaFlapping}
      - {eval_time: 50m, alertname: GossipsaTrouble}
      - {eval_time: 50m, alertname: GossipsaRestarts}

  - name: a gateway that is alone, with a mesh identity that expires in ten days
    interval: 1m
    input_series:
      - {series: 'gossipsa_members{instance="a", state="alive"}', values: "0x10"}
      - {series: 'gossipsa_members{instance="a", state="suspect"}', values: "0x10"}
      - {series: 'gossipsa_identity_end_timestamp_seconds{instance="a", gateway="a"}', values: "864300x10"}
      - {series: 'gossipsa_identity_end_timestamp_seconds{instance="b", gateway="a"}', values: "864300x10"}
    alert_rule_test:
      - eval_time: 5m
        alertname: GossipsaAlone
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              condition: no-standby
              summary: "a cannot reach any other gateway"
              description: "None of its clients can fail over. Run `gossipsa doctor` there."
      - eval_time: 5m
        alertname: GossipsaIdentityEnds
        exp_alerts:
          - exp_labels: {severity: warning, gateway: a}
            exp_annotations:
              condition: identity-expires
              summary: "The mesh identity of a expires in 10d 0h 0m 0s"
              description: "A gateway whose mesh identity has expired is excluded from the mesh. Run `gossipsa authority renew`, then `gossipsa renew FILE` on any gateway."
      - {eval_time: 5m, alertname: GossipsaIdentityEndsNow}

  - name: faults that show without the health metrics
    interval: 1m
    input_series:
      - {series: 'up{job="gossipsa", instance="a"}', values: "0x30"}
      - {series: 'up{job="gossipsa", instance="b"}', values: "1x30"}
      - {series: 'gossipsa_members{instance="b", state="failed"}', values: "1x30"}
      - {series: 'gossipsa_findings{instance="b", severity="problem"}', values: "2x30"}
      - {series: 'gossipsa_name_lost{instance="b"}', values: "1x30"}
      - {series: 'gossipsa_short_of_copies_seconds{instance="b"}', values: "0+60x30"}
      - {series: 'gossipsa_immovable_clients{instance="b", reason="ppk"}', values: "3x30"}
      - {series: 'gossipsa_closed_ways{instance="b", way="stream"}', values: "1x30"}
      - {series: 'gossipsa_events_total{instance="b", event="client-lost"}', values: "0x15 1x15"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="GossipsaDown"}', value: 1}
          - {labels: '{alertname="GossipsaGatewayFailed"}', value: 1}
          - {labels: '{alertname="GossipsaFindings"}', value: 1}
          - {labels: '{alertname="GossipsaNameLost"}', value: 1}
          - {labels: '{alertname="GossipsaCopiesMissing"}', value: 1}
          - {labels: '{alertname="GossipsaClientsImmovable"}', value: 1}
          - {labels: '{alertname="GossipsaWayClosed"}', value: 1}
          - {labels: '{alertname="GossipsaTrouble"}', value: 1}

  - name: one fault fires one alert, and a mesh of two gateways does not lack replicas
    interval: 1m
    input_series:
      - {series: 'gossipsa_findings{instance="a", severity="problem"}', values: "1x30"}
      - {series: 'gossipsa_health_condition{instance="a", condition="gateway-fault"}', values: "1x30"}
      - {series: 'gossipsa_immovable_clients{instance="a", reason="ppk"}', values: "3x30"}
      - {series: 'gossipsa_health_condition{instance="a", condition="clients-unprotected"}', values: "1x30"}
      - {series: 'gossipsa_short_of_copies_seconds{instance="a"}', values: "0+60x30"}
      - {series: 'gossipsa_health_condition{instance="a", condition="few-replicas"}', values: "0x30"}
      - {series: 'gossipsa_health_condition{instance="b", condition="clients-not-served"}', values: "1x30"}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="GossipsaGatewayFault", severity="critical"}', value: 1}
          - {labels: '{alertname="GossipsaClientsImmovable", severity="warning"}', value: 1}
          - {labels: '{alertname="GossipsaClientsNotServed", severity="critical"}', value: 1}

  - name: a lasting difference fires, and a change that reaches the gateways in turn does not
    interval: 1m
    input_series:
      - {series: 'gossipsa_health_condition{instance="a", condition="gateways-differ"}', values: "1x3 0x5 1x10"}
    alert_rule_test:
      - {eval_time: 3m, alertname: GossipsaGatewaysDiffer}
      - eval_time: 16m
        alertname: GossipsaGatewaysDiffer
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, condition: gateways-differ}
            exp_annotations:
              condition: gateways-differ
              summary: "a reports gateways whose strongSwan configurations differ"
              description: "A failover would change who can connect, or what clients reach. `gossipsa status` there names the differences."

  - name: a failover fires once for the mesh, and resolves by itself
    interval: 1m
    input_series:
      - {series: 'gossipsa_last_failover_timestamp_seconds{instance="a"}', values: "0x9 _x3 600x20"}
      - {series: 'gossipsa_last_failover_timestamp_seconds{instance="b"}', values: "0x9 600x23"}
    alert_rule_test:
      - {eval_time: 5m, alertname: GossipsaFailedOver}
      - eval_time: 15m
        alertname: GossipsaFailedOver
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "A failover has taken place in the last 15 minutes"
              description: "`gossipsa history` on any gateway shows its cause, and the clients that moved or were lost."
      - {eval_time: 26m, alertname: GossipsaFailedOver}

  - name: a filling pool fires, and a fixed address does not
    interval: 1m
    input_series:
      - {series: 'gossipsa_pool_size{instance="a", pool="staff"}', values: "200x20"}
      - {series: 'gossipsa_pool_leases{instance="a", pool="staff"}', values: "100x9 150x10"}
      - {series: 'gossipsa_pool_size{instance="a", pool="bob"}', values: "1x20"}
      - {series: 'gossipsa_pool_leases{instance="a", pool="bob"}', values: "1x20"}
    alert_rule_test:
      - {eval_time: 9m, alertname: GossipsaPoolFilling}
      - eval_time: 16m
        alertname: GossipsaPoolFilling
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, pool: staff}
            exp_annotations:
              summary: "Pool staff on a is 75% full"
              description: "A full pool refuses new clients, and part of a shared pool is reserved for the standbys. docs/pools.md shows how to add addresses."
