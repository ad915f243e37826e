# Alert rules for Prometheus. docs/monitoring.md says what to do about each.
groups:
  - name: gossipsa
    rules:
      - alert: GossipsaDown
        expr: up{job="gossipsa"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "gossipsa on {{ $labels.instance }} gives no metrics"
          description: "Clients go on with charon. If the gateway dies, its copies may be old: systemctl status gossipsa."

      - alert: GossipsaAlone
        expr: sum by (instance) (gossipsa_members{state=~"alive|suspect"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees no other gateway"
          description: "Nobody would take its clients over. `gossipsa doctor` there says why."

      - alert: GossipsaGatewayFailed
        expr: gossipsa_members{state="failed"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees {{ $value }} failed gateways"
          description: "`gossipsa status` names them. A gateway that is gone for good is forgotten after a while."

      - alert: GossipsaFindings
        expr: gossipsa_findings{severity="problem"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} things are wrong on {{ $labels.instance }}"
          description: "`gossipsa doctor` there names them, each with its remedy."

      - alert: GossipsaNameLost
        expr: gossipsa_name_lost == 1
        labels: {severity: critical}
        annotations:
          summary: "Another host has the identity of {{ $labels.instance }}"
          description: "A cloned host, most likely. Stop one of the two, give it an identity of its own, and restart both."

      - alert: GossipsaIdentityEnds
        expr: min by (gateway) (gossipsa_identity_end_timestamp_seconds) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The identity of {{ $labels.gateway }} ends in {{ $value | humanizeDuration }}"
          description: "`gossipsa authority renew` renews all of the mesh. A gateway whose identity has ended is out of it."

      - alert: GossipsaIdentityEndsNow
        expr: min by (gateway) (gossipsa_identity_end_timestamp_seconds) - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The identity of {{ $labels.gateway }} ends in {{ $value | humanizeDuration }}"
          description: "`gossipsa authority renew` renews all of the mesh. A gateway whose identity has ended is out of it."

      - alert: GossipsaCopiesMissing
        expr: gossipsa_short_of_copies_seconds > 120
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} have had too few copies for {{ $value | humanizeDuration }}"
          description: "Too few gateways that have room and could serve them: `gossipsa status`, `gossipsa doctor`."

      - alert: GossipsaClientsImmovable
        expr: sum by (instance, reason) (gossipsa_immovable_clients) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} clients of {{ $labels.instance }} could not be moved: {{ $labels.reason }}"
          description: "They would have to connect anew if their gateway died. `gossipsa status --all` names them."

      - alert: GossipsaWayClosed
        expr: sum by (instance, way) (gossipsa_closed_ways) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches {{ $value }} gateways only in part: {{ $labels.way }}"
          description: "A firewall that lets UDP through and not TCP, or the other way round; or a path with a smaller MTU."

      - alert: GossipsaFlapping
        expr: gossipsa_members_flapping > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} gateways keep failing and returning, as {{ $labels.instance }} sees it"
          description: "An unsteady path, or a host with too little processor time."

      - alert: GossipsaTrouble
        expr: >
          sum by (instance, event) (increase(gossipsa_events_total{event=~"address-clash|address-contested|address-failed|client-given-up|client-held|client-lost|clients-left-behind|fence-hit|no-lane|reload-refused|send-failed|state-write-failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reported {{ $labels.event }}"
          description: "`gossipsa events` and the log say more; docs/monitoring.md says what it means."

      - alert: GossipsaRestarts
        expr: changes(process_start_time_seconds{job="gossipsa"}[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "gossipsa on {{ $labels.instance }} restarted {{ $value }} times within 15 minutes"
          description: "journalctl -u gossipsa says why."
