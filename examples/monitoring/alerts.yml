# Alert rules for Prometheus. The description of each alert says what to do.
#
# The rules follow the health summary of `gossipsa status`. The annotation `condition` names the matching
# reason. Critical conditions have the severity `critical`; all others have the severity `warning`.
groups:
  - name: gossipsa
    rules:
      # Critical: clients are without service, or a gateway's clients cannot fail over at all.

      - alert: GossipsaClientsNotServed
        expr: gossipsa_health_condition{condition="clients-not-served"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          condition: clients-not-served
          summary: "{{ $labels.instance }} reports clients that could not be taken over"
          description: "These clients have no service until they answer or reconnect. `gossipsa doctor` shows why."

      - alert: GossipsaAddressNotServed
        expr: gossipsa_health_condition{condition="address-not-served"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          condition: address-not-served
          summary: "{{ $labels.instance }} reports a service address that is not served"
          description: "Clients cannot reach this address. `gossipsa addresses` and `gossipsa events` show why."

      - alert: GossipsaAlone
        expr: >
          sum by (instance) (gossipsa_members{state=~"alive|suspect"}) == 0
          or max by (instance) (gossipsa_health_condition{condition="no-standby"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          condition: no-standby
          summary: "{{ $labels.instance }} cannot reach any other gateway"
          description: "None of its clients can fail over. Run `gossipsa doctor` there."

      - alert: GossipsaGatewayFault
        expr: gossipsa_health_condition{condition="gateway-fault"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          condition: gateway-fault
          summary: "{{ $labels.instance }} reports a fault that prevents failover"
          description: "The fault is in a gateway's configuration, kernel or charon. `gossipsa doctor` gives the gateway, the cause and the remedy."

      - alert: GossipsaNameLost
        expr: gossipsa_name_lost == 1
        labels: {severity: critical}
        annotations:
          condition: identity-refused
          summary: "Another host uses the mesh identity of {{ $labels.instance }}"
          description: "The host was probably cloned. Stop gossipsa on the clone, give the clone its own mesh identity, and restart gossipsa on both."

      - alert: GossipsaIdentityRefused
        expr: >
          gossipsa_health_condition{condition="identity-refused"} == 1
          unless on (instance) gossipsa_name_lost == 1
        labels: {severity: critical}
        annotations:
          condition: identity-refused
          summary: "{{ $labels.instance }} reports a mesh identity that has expired, was revoked or is refused"
          description: "The gateway with that identity is excluded from the mesh. `gossipsa status` names it."

      - alert: GossipsaIdentityEndsNow
        expr: min by (gateway) (gossipsa_identity_end_timestamp_seconds) - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          condition: identity-expires-now
          summary: "The mesh identity of {{ $labels.gateway }} expires in {{ $value | humanizeDuration }}"
          description: "A gateway whose mesh identity has expired is excluded from the mesh. Run `gossipsa authority renew`, then `gossipsa renew FILE` on any gateway."

      - alert: GossipsaAllDown
        expr: max(up{job="gossipsa"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape gossipsa on any gateway"
          description: "If gossipsa is not running anywhere, no client can fail over. Run `systemctl status gossipsa` on the gateways."

      # branches.yml names the connections. The rule pauses during a failover, and while more gateways cannot be
      # scraped than are down, because a gateway may serve the branch without its exporter.
      - alert: GossipsaBranchDown
        expr: >
          gossipsa:expected_connection
          unless on (connection) gossipsa_connection_sessions > 0
          unless on () gossipsa_health_condition{condition="failover-in-progress"} == 1
          unless on () count(up{job="gossipsa"} == 0) > (
            max(gossipsa_members{state="failed"} or gossipsa_health_condition{condition="gateway-down"}) or vector(0)
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Connection {{ $labels.connection }} has no session"
          description: "No gateway serves it. Check the peer, and that `swanctl --list-conns` has this name. `gossipsa events` shows when it ended."

      # Degraded: a gateway is down, some clients would not fail over, or this could not be checked.

      - alert: GossipsaDown
        expr: up{job="gossipsa"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          condition: gateway-down
          summary: "Prometheus cannot scrape gossipsa on {{ $labels.instance }}"
          description: "If only gossipsa has stopped, charon still serves the clients, but they are unprotected. Run `systemctl status gossipsa` there."

      - alert: GossipsaGatewayFailed
        expr: >
          gossipsa_members{state="failed"} > 0
          or on (instance) gossipsa_health_condition{condition="gateway-down"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          condition: gateway-down
          summary: "{{ $labels.instance }} sees gateways down: {{ $value }}"
          description: "`gossipsa status` names them. Revoke a gateway that will not return."

      - alert: GossipsaDrillFailed
        expr: gossipsa_health_condition{condition="drill-failed"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          condition: drill-failed
          summary: "{{ $labels.instance }} reports a gateway that did not carry test traffic"
          description: "Clients lose their traffic on that gateway. `gossipsa status` names it, the step and the fix."

      - alert: GossipsaNotVerified
        expr: gossipsa_health_condition{condition="not-verified"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          condition: not-verified
          summary: "A standby of {{ $labels.instance }} has no recent drill"
          description: "It is unknown whether a failover would work. `gossipsa verify` says why."

      - alert: GossipsaTrackFailed
        expr: gossipsa_track_failed == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          condition: track-failed
          summary: "A tracked check has failed on {{ $labels.instance }}: {{ $labels.check }}"
          description: "The gateway drains unless no other gateway is healthier. `gossipsa status` shows the problem."

      - alert: GossipsaFailoverStuck
        expr: gossipsa_health_condition{condition="failover-in-progress"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          condition: failover-in-progress
          summary: "A failover to {{ $labels.instance }} has been in progress for 5 minutes"
          description: "A failover normally takes seconds. `gossipsa events` shows what delays it."

      - alert: GossipsaClientsImmovable
        expr: sum by (instance, reason) (gossipsa_immovable_clients) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          condition: clients-unprotected
          summary: "Unprotected clients on {{ $labels.instance }}: {{ $value }} ({{ $labels.reason }})"
          description: "These clients would have to reconnect if their gateway failed. `gossipsa clients --unprotected` lists them."

      - alert: GossipsaClientsUnprotected
        expr: >
          gossipsa_health_condition{condition="clients-unprotected"} == 1
          unless on (instance) gossipsa_immovable_clients > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          condition: clients-unprotected
          summary: "{{ $labels.instance }} reports unprotected clients"
          description: "No standby has a usable copy of them, or gossipsa was stopped on their gateway. `gossipsa status` says which."

      - alert: GossipsaAddressUnprotected
        expr: gossipsa_health_condition{condition="address-unprotected"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          condition: address-unprotected
          summary: "{{ $labels.instance }} reports a service address without a standby"
          description: "The address would not fail over. `gossipsa addresses` lists the standbys of each address."

      - alert: GossipsaGroupIncomplete
        expr: gossipsa_health_condition{condition="group-incomplete"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          condition: group-incomplete
          summary: "{{ $labels.instance }} reports a gateway that cannot place a whole address group"
          description: "Some addresses or routes of the group would be missing there. `gossipsa status` names the gateway and the cause."

      - alert: GossipsaVirtualIpConflict
        expr: gossipsa_health_condition{condition="virtual-ip-conflict"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          condition: virtual-ip-conflict
          summary: "A client of {{ $labels.instance }} shares its virtual IP with another client"
          description: "Only one of the two gets traffic. `gossipsa status` there names the address."

      - alert: GossipsaPoolExhausted
        expr: gossipsa_health_condition{condition="pool-exhausted"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          condition: pool-exhausted
          summary: "{{ $labels.instance }} has no virtual IP for new clients"
          description: "A pool is full, or charon cannot lease its free addresses. `gossipsa status` there says which."

      - alert: GossipsaGatewaysDiffer
        expr: gossipsa_health_condition{condition="gateways-differ"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          condition: gateways-differ
          summary: "{{ $labels.instance }} reports gateways whose strongSwan configurations differ"
          description: "A failover would change who can connect, or what clients reach. `gossipsa status` there names the differences."

      - alert: GossipsaFindings
        expr: >
          gossipsa_findings{severity="problem"} > 0
          unless on (instance) gossipsa_health_condition{condition="gateway-fault"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          condition: check-problem
          summary: "Problems found by the periodic checks on {{ $labels.instance }}: {{ $value }}"
          description: "`gossipsa doctor` there lists each problem with its remedy."

      - alert: GossipsaNotChecked
        expr: gossipsa_health_condition{condition="not-checked"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          condition: not-checked
          summary: "{{ $labels.instance }} cannot check whether failover would work"
          description: "`gossipsa doctor` there lists the checks that could not run, and why."

      # Warnings: failover works, but something needs attention.

      - alert: GossipsaIdentityEnds
        expr: min by (gateway) (gossipsa_identity_end_timestamp_seconds) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          condition: identity-expires
          summary: "The mesh identity of {{ $labels.gateway }} expires in {{ $value | humanizeDuration }}"
          description: "A gateway whose mesh identity has expired is excluded from the mesh. Run `gossipsa authority renew`, then `gossipsa renew FILE` on any gateway."

      - alert: GossipsaCopiesMissing
        expr: >
          gossipsa_short_of_copies_seconds > 120
          unless on (instance) gossipsa_health_condition{condition="few-replicas"} == 0
        labels: {severity: warning}
        annotations:
          condition: few-replicas
          summary: "Clients of {{ $labels.instance }} have had too few replicas for {{ $value | humanizeDuration }}"
          description: "Other gateways may be full or unable to take these clients. `gossipsa explain CLIENT` shows the state of each replica."

      - alert: GossipsaWayClosed
        expr: sum by (instance, way) (gossipsa_closed_ways) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          condition: path-blocked
          summary: "UDP or TCP is blocked between {{ $labels.instance }} and another gateway"
          description: "`gossipsa status` there names the path. Allow UDP and TCP on the mesh port in both directions, and check the path MTU."

      - alert: GossipsaFlapping
        expr: gossipsa_members_flapping > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          condition: gateway-flapping
          summary: "{{ $labels.instance }} sees gateways that fail and return repeatedly: {{ $value }}"
          description: "`gossipsa status` names them. Look for packet loss on the path, or an overloaded host."

      # A pool of one address is one client's fixed address, and is meant to be full.
      - alert: GossipsaPoolFilling
        expr: gossipsa_pool_leases / (gossipsa_pool_size > 1) > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Pool {{ $labels.pool }} on {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "A full pool refuses new clients, and part of a shared pool is reserved for the standbys. docs/pools.md shows how to add addresses."

      # Recent events, which the health summary does not cover.

      - alert: GossipsaFailedOver
        expr: time() - max(gossipsa_last_failover_timestamp_seconds > 0) < 900
        labels: {severity: warning}
        annotations:
          summary: "A failover has taken place in the last 15 minutes"
          description: "`gossipsa history` on any gateway shows its cause, and the clients that moved or were lost."

      - alert: GossipsaTrouble
        expr: >
          sum by (instance, event) (increase(gossipsa_events_total{event=~"address-clash|address-contested|address-failed|client-given-up|client-held|client-lost|clients-left-behind|fence-hit|no-lane|reload-refused|send-failed|state-write-failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reported the event {{ $labels.event }}"
          description: "`gossipsa events` shows the details, and docs/reference/events.md explains the event."

      - alert: GossipsaRestarts
        expr: changes(process_start_time_seconds{job="gossipsa"}[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "gossipsa on {{ $labels.instance }} restarted {{ $value }} times within 15 minutes"
          description: "`journalctl -u gossipsa` there shows why."
