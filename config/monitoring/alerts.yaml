# Prometheus alerting rules for placement centers. In prometheus.yml:
#   rule_files: ["/etc/prometheus/placement-center.yaml"]
# The job name must contain "placement", which distinguishes the members from a real etcd.
# `severity: page` needs attention now; `ticket` can wait until morning.
# docs/guides/monitoring.md explains the metrics, and the remedy for each problem of a broker cluster.

groups:
  - name: placement-center
    rules:
      - alert: PlacementCenterDown
        expr: up{job=~".*placement.*"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "Start it. The cluster stays available while a majority of the members runs."

      - alert: PlacementNoLeader
        expr: etcd_server_has_leader{job=~".*placement.*"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: "It cannot serve writes or linearizable reads. A majority of the members must run and reach each other's peer ports."

      - alert: PlacementLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*placement.*"}[15m])) > 3
        labels:
          severity: ticket
        annotations:
          summary: "The leader changes often"
          description: "The network between members or a disk is slow. Check the log sync latency, then raft.election_ms."

      - alert: PlacementMemberSilent
        expr: placement_peer_silent_seconds > 30
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "Member {{ $labels.peer }} has been unresponsive for {{ $value | humanizeDuration }}"
          description: "It is down or partitioned. With three members, the next failure stops all writes."

      - alert: PlacementMemberLags
        expr: min_over_time(placement_peer_lag_entries[10m]) > 10000
        labels:
          severity: ticket
        annotations:
          summary: "Member {{ $labels.peer }} lags by {{ $value }} entries and is not catching up"
          description: "Its disk or its network cannot keep up with the write rate."

      - alert: PlacementMembershipChangePending
        expr: min_over_time(placement_membership_change_pending[10m]) == 1
        labels:
          severity: page
        annotations:
          summary: "A membership change has been pending for 10 minutes"
          description: "A majority of the old or of the new voters is missing: start them."

      - alert: PlacementBackupOverdue
        expr: placement_backup_age_seconds > 2 * placement_backup_interval_seconds
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has no recent backup"
          description: "Its log says why the scheduled backup fails. Check the space and the permissions of backup.path."

      - alert: PlacementSnapshotsFail
        expr: >-
          increase(placement_snapshots_failed_total[30m]) > 3
          and increase(placement_snapshots_installed_total[30m]) == 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: snapshots are failing ({{ $labels.direction }})"
          description: "A member cannot catch up. See the logs of the sender and the receiver."

      - alert: PlacementDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*placement.*"}[5m]))) > 0.025
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: p99 log sync latency is {{ $value | humanizeDuration }}"
          description: "Every write waits for it. Put data_path on a dedicated local SSD."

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

      - alert: PlacementLeasesNearLimit
        expr: placement_leases{job=~".*placement.*"} / placement_leases_max{job=~".*placement.*"} > 0.8
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of limits.leases_max is used"
          description: "At the limit, nobody gets a lease. Each put with ?ttl= grants one, and one with ?expire_after= needs none."

      - alert: PlacementKeyDeadlinesLate
        expr: placement_key_deadline_delay_seconds{job=~".*placement.*"} > 60
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: keys expire or become due {{ $value | humanizeDuration }} late"
          description: "More deadlines pass than the center can act on, or storage.deadline_grace_ms holds them back."

      - alert: PlacementWritesFail
        expr: rate(etcd_server_proposals_failed_total{job=~".*placement.*"}[5m]) > 1
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize }} writes fail per second"
          description: "See the leader's log for the cause, and slow.log for slow operations."

      - alert: PlacementFileDescriptorsLow
        expr: process_open_fds{job=~".*placement.*"} / process_max_fds{job=~".*placement.*"} > 0.8
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the file descriptors are open"
          description: "Connections are about to be refused. Raise LimitNOFILE, or find the client that opens so many."

      - alert: PlacementCertificateExpires
        expr: >-
          placement_tls_certificate_expiry_timestamp_seconds - time() < 7 * 86400
          or placement_tls_ca_expiry_timestamp_seconds - time() < 30 * 86400
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: a certificate expires in {{ $value | humanizeDuration }}"
          description: "Replace the file; it is reloaded within ten seconds, without a restart."

      - alert: PlacementPanics
        expr: increase(placement_grpc_panics_total[1h]) + increase(placement_http_panics_total[1h]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }}: a request handler panicked"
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
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "{{ $value }} brokers are down, and their repair is delayed"
          description: "Too many were fenced recently, so the center's network is as likely to be at fault. Check it first."

      - alert: PlacementBrokersSuspect
        expr: max by (job, kind, cluster, symptom) (placement_brokers_suspect) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} brokers of cluster {{ $labels.cluster }} are suspect: {{ $labels.symptom }}"
          description: "`placement-ctl cluster health` names them, with the remedy."

      - alert: PlacementBrokerOverloaded
        expr: max by (job, kind, cluster, node, resource) (placement_broker_utilization_ratio{resource!="disk"}) > 0.9
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Broker {{ $labels.node }} of {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its {{ $labels.resource }}"
          description: "See `placement-ctl load show`. If the lower bound is as high, no move can help: add capacity."

      - alert: PlacementShardsTooHot
        expr: max by (job, kind, cluster) (placement_shards_too_hot) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} shards of {{ $labels.cluster }} exceed the capacity of every broker"
          description: "`placement-ctl load show` names them. Throttle their clients, spread their keys, or add a larger broker."

      - alert: PlacementBrokerDiskFull
        expr: max by (job, kind, cluster) (placement_brokers_above_watermark{watermark="high"}) > 0
        for: 30m
        labels:
          severity: page
        annotations:
          summary: "{{ $value }} brokers of {{ $labels.cluster }} stay above the high disk watermark"
          description: "`placement-ctl cluster health` says why their replicas cannot move. Add brokers, or free space."

      - alert: PlacementLoadReportsMissing
        expr: max by (job, kind, cluster) (placement_brokers_without_load) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} brokers of {{ $labels.cluster }} have no fresh load reports"
          description: "Load balancing leaves them out. `placement-ctl load show` names them; their logs say whether reports are rejected."

      - alert: PlacementRulesViolated
        expr: max by (job, kind, cluster) (placement_rule_violations) > 0
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} shards of {{ $labels.cluster }} violate the rules of their group"
          description: "`placement-ctl cluster health` says what blocks the repair. Add brokers with the labels, or change the rules."

      - alert: PlacementBrokersDown
        expr: max by (job, kind, cluster) (placement_cluster_problem{problem="brokers_down"}) > 0
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "Brokers of {{ $labels.cluster }} are down without a clean shutdown"
          description: "`placement-ctl cluster health` names them. Start them; drain and remove those that will not return."

      - alert: PlacementShardsUnderReplicated
        expr: max by (job, kind, cluster) (placement_cluster_problem{problem="under_replicated"}) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Shards of {{ $labels.cluster }} lack in-sync replicas"
          description: "`placement-ctl shard list --only under-replicated` lists them. Start the brokers that are down, or add some."

      # Every problem of `cluster health` that has no rule of its own.
      - alert: PlacementClusterProblem
        expr: >-
          max by (job, kind, cluster, problem) (placement_cluster_problem{
          problem!~"unavailable|under_min_isr|stalled|fencing_frozen|suspect|too_hot|brokers_down|under_replicated"}) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Cluster {{ $labels.cluster }} has the problem {{ $labels.problem }}"
          description: "`placement-ctl cluster health` shows the details and the remedy; see also docs/guides/monitoring.md."

      - alert: PlacementClusterHealthUnknown
        expr: max by (job, kind, cluster) (placement_cluster_health_known) == 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "No member can tell the health of {{ $labels.cluster }}"
          description: "Its other alerts are silent meanwhile. Run `placement-ctl doctor`: the center has no leader, or is too slow."

      - alert: PlacementTlsFilesUnusable
        expr: placement_tls_files_usable == 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} would not work with its {{ $labels.ports }} TLS files after a restart"
          description: "Its log says why. Correct the files before you restart any member."

      # From the brokers of the library, if they are scraped.
      - alert: PlacementLibraryOverloaded
        expr: rate(placement_broker_appends_total{outcome="overloaded"}[5m]) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Broker {{ $labels.instance }} refuses appends for overload"
          description: "Its replicas cannot store them fast enough. Slow the producers, or add brokers or faster disks."

      - alert: PlacementLibrarySlowDisk
        expr: histogram_quantile(0.9, rate(placement_broker_sync_seconds_bucket[5m])) > 1
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Broker {{ $labels.instance }} takes over a second to sync"
          description: "Appends wait for these syncs. Check its disk."

      - alert: PlacementLibrarySlowFollower
        expr: placement_broker_follower_slow == 1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "Broker {{ $labels.instance }} has a slow follower, broker {{ $labels.follower }}"
          description: "Check that broker's disk and network."

      - alert: PlacementLibraryBlocked
        expr: placement_broker_blocked == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "Broker {{ $labels.instance }} is blocked in its log"
          description: "It serves no request. Check its disk."

      - alert: PlacementLibraryCorruption
        expr: increase(placement_broker_damages_total[1h]) > 0 or placement_broker_local_replicas{state="damaged"} > 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "Broker {{ $labels.instance }} has found corrupt records"
          description: "Its log says whether they were repaired. Check its disk."

      - alert: PlacementLibraryOutOfDescriptors
        expr: rate(placement_broker_refused_connections_total[5m]) > 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "Broker {{ $labels.instance }} refuses connections for lack of file descriptors"
          description: "Raise its limit, or close idle clients."

  - name: placement-consumers
    rules:
      - alert: PlacementConsumerLagGrows
        expr: |
          min by (job, kind, cluster, group, consumer) (min_over_time(placement_consumer_lag_records[5m]))
            > min by (job, kind, cluster, group, consumer) (min_over_time(placement_consumer_lag_records[5m] offset 5m))
          unless on (job, kind, cluster, group, consumer) placement_consumer_warning{warning="abandoned"}
          unless max by (job, kind, cluster, group, consumer) (max_over_time(placement_consumer_warning[5m])) == 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The lag of consumer group {{ $labels.consumer }} of {{ $labels.group }} grows"
          description: "`placement-ctl doctor` names the group, and `consumer show` has each member's lag."

      - alert: PlacementConsumerLosesRecords
        expr: |
          max by (job, kind, cluster, group, consumer) (
            max_over_time(placement_consumer_warning{warning=~"expired|skipped"}[2m])
          )
          unless on (job, kind, cluster, group, consumer)
            max_over_time(placement_consumer_warning{warning="abandoned"}[2m])
        labels:
          severity: ticket
        annotations:
          summary: "Records of {{ $labels.group }} were deleted before consumer group {{ $labels.consumer }} read them"
          description: "`placement-ctl doctor` names the group. Add consumers, raise the retention, or reset it."

      - alert: PlacementConsumerStuck
        expr: |
          max by (job, kind, cluster, group, consumer) (
            max_over_time(placement_consumer_warning{warning=~"stuck|stalled|beyond_end"}[2m])
          )
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "Consumer group {{ $labels.consumer }} of {{ $labels.group }} makes no progress"
          description: "`placement-ctl doctor` names the group, the cause and the remedy."

      - alert: PlacementConsumerGroupAbandoned
        expr: |
          max by (job, kind, cluster, group, consumer) (
            placement_consumer_warning{warning="abandoned"}
          )
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Consumer group {{ $labels.consumer }} of {{ $labels.group }} has lag and no member"
          description: "`placement-ctl doctor` names the group. Start a consumer, or delete the group."
