# Alerting rules of Prometheus for placement centers. In prometheus.yml:
#   rule_files: ["/etc/prometheus/placement-center.yaml"]
# Members are told from those of a real etcd by their job, whose name has to contain "placement".
# `severity: page` means that somebody should look now, `ticket` that it can wait until morning.
# docs/troubleshooting.md says more about each.

groups:
  - name: placement-center
    rules:
      - alert: PlacementCenterDown
        expr: up{job=~".*placement.*"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Start it. The others go on while a majority of them runs."

      - alert: PlacementNoLeader
        expr: etcd_server_has_leader{job=~".*placement.*"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "It can neither write nor read what is newest. A majority of the members must run and reach each other's peer ports."

      - alert: PlacementLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*placement.*"}[15m])) > 3
        labels:
          severity: ticket
        annotations:
          summary: "The leader changes often"
          description: "The network between members or a disk is slow. Look at the sync time, then at raft.election_ms."

      - alert: PlacementMemberSilent
        expr: placement_peer_silent_seconds > 30
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "Member {{ $labels.peer }} has been silent for {{ $value | humanizeDuration }}"
          description: "It is down or cut off. With three members, the next failure stops all writes."

      - alert: PlacementMemberLags
        expr: min_over_time(placement_peer_lag_entries[10m]) > 10000
        labels:
          severity: ticket
        annotations:
          summary: "Member {{ $labels.peer }} lacks {{ $value }} entries and does not catch up"
          description: "Its disk or its network is slower than what is written."

      - alert: PlacementMembershipChangePending
        expr: min_over_time(placement_membership_change_pending[10m]) == 1
        labels:
          severity: page
        annotations:
          summary: "A change of members has been waiting for 10 minutes"
          description: "A majority of the old or of the new voters is missing: start them."

      - alert: PlacementSnapshotsFail
        expr: >-
          increase(placement_snapshots_failed_total[30m]) > 3
          and increase(placement_snapshots_installed_total[30m]) == 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: snapshots fail ({{ $labels.direction }})"
          description: "A member cannot be brought back. The logs of both sides say why."

      - alert: PlacementDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*placement.*"}[5m]))) > 0.025
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: one sync in a hundred takes {{ $value | humanizeDuration }}"
          description: "Every write waits for it. Give data_path a local SSD that nothing else keeps busy."

      - alert: PlacementAlarm
        expr: placement_alarm{job=~".*placement.*"} == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} refuses requests: alarm {{ $labels.alarm }}"
          description: "`placement-ctl doctor` names the cause. Replace a corrupt member; free space for NOSPACE."

      - alert: PlacementSpaceLow
        expr: >-
          etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*placement.*"}
          / etcd_server_quota_backend_bytes{job=~".*placement.*"} > 0.8
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the quota is used"
          description: "Above the quota, writes that grow the store are refused. Compact, delete, or raise storage.quota_mib."

      - alert: PlacementWritesFail
        expr: rate(etcd_server_proposals_failed_total{job=~".*placement.*"}[5m]) > 1
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize }} writes fail each second"
          description: "The log of the leader says why; slow.log shows what took long."

      - alert: PlacementFileDescriptorsLow
        expr: process_open_fds{job=~".*placement.*"} / process_max_fds{job=~".*placement.*"} > 0.8
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the file descriptors are open"
          description: "Connections are about to be refused. Raise LimitNOFILE, or see who opens so many."

      - alert: PlacementCertificateExpires
        expr: placement_tls_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: a certificate ends in {{ $value | humanizeDuration }}"
          description: "Put the new one in place; it is taken within ten seconds, without a restart."

      - alert: PlacementPanics
        expr: increase(placement_grpc_panics_total[1h]) + increase(placement_http_panics_total[1h]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: a request ended in a panic"
          description: "That is a bug: please report it, with server.log."

      - alert: PlacementShardsUnavailable
        expr: max by (job) (placement_shards{state="unavailable"}) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $value }} shards have no live leader"
          description: "`placement-ctl shard list --only unavailable` names them, `shard explain` says what is missing."

      - alert: PlacementShardsUnderMinIsr
        expr: max by (job) (placement_shards{state=~"under_min_isr|stalled"}) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $value }} shards refuse writes: too few live replicas are in sync"
          description: "`placement-ctl cluster health` names the brokers that are down. Start them, or drain them."

      - alert: PlacementBrokersFrozen
        expr: max by (job) (placement_brokers_frozen) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $value }} brokers are silent and not fenced"
          description: "Too many were fenced lately, so the network of the center is as likely to be at fault: look there first."
