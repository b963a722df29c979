# Tests of alerts.yaml: promtool test rules config/monitoring/alerts.test.yaml
# Each rule fires on its condition, and none fires on a healthy cluster.

rule_files:
  - alerts.yaml
evaluation_interval: 1m

tests:
  - name: a healthy cluster fires no alert
    interval: 1m
    input_series:
      - series: 'up{job="placement-center", instance="a"}'
        values: "1x60"
      - series: 'etcd_server_has_leader{job="placement-center", instance="a"}'
        values: "1x60"
      - series: 'etcd_server_leader_changes_seen_total{job="placement-center", instance="a"}'
        values: "1x30 2x30"
      - series: 'placement_peer_silent_seconds{job="placement-center", instance="a", peer="2"}'
        values: "0.1x60"
      - series: 'placement_peer_lag_entries{job="placement-center", instance="a", peer="2"}'
        values: "0 50000 3 0x60"
      - series: 'placement_membership_change_pending{job="placement-center", instance="a"}'
        values: "0 1 1 0x60"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="placement-center", instance="a", le="0.004"}'
        values: "0+1000x60"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="placement-center", instance="a", le="+Inf"}'
        values: "0+1001x60"
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="placement-center", instance="a"}'
        values: "79x60"
      - series: 'etcd_server_quota_backend_bytes{job="placement-center", instance="a"}'
        values: "100x60"
      - series: 'placement_shards{job="placement-center", instance="a", state="unavailable"}'
        values: "0x60"
      - series: 'placement_shards{job="placement-center", instance="a", state="ailing"}'
        values: "5x60"
      - series: 'placement_grpc_panics_total{job="placement-center", instance="a"}'
        values: "1x60"
      - series: 'placement_http_panics_total{job="placement-center", instance="a"}'
        values: "0x60"
      - series: 'placement_broker_utilization_ratio{job="placement-center", instance="a", cluster="main", node="1", resource="requests"}'
        values: "0.8x60"
      - series: 'placement_brokers_above_watermark{job="placement-center", instance="a", cluster="main", watermark="low"}'
        values: "2x60"
    promql_expr_test:
      - expr: count(ALERTS) or vector(0)
        eval_time: 60m
        exp_samples:
          - labels: "{}"
            value: 0

  - name: an unhealthy etcd in another job fires no alert
    interval: 1m
    input_series:
      - series: 'up{job="etcd", instance="e"}'
        values: "0x60"
      - series: 'etcd_server_has_leader{job="etcd", instance="e"}'
        values: "0x60"
      - series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="e"}'
        values: "0+1x60"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="e", le="0.004"}'
        values: "0+900x60"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="e", le="0.128"}'
        values: "0+1000x60"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="e", le="+Inf"}'
        values: "0+1000x60"
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="e"}'
        values: "81x60"
      - series: 'etcd_server_quota_backend_bytes{job="etcd", instance="e"}'
        values: "100x60"
      - series: 'etcd_server_proposals_failed_total{job="etcd", instance="e"}'
        values: "0+120x60"
      - series: 'process_open_fds{job="etcd", instance="e"}'
        values: "90x60"
      - series: 'process_max_fds{job="etcd", instance="e"}'
        values: "100x60"
    promql_expr_test:
      - expr: count(ALERTS) or vector(0)
        eval_time: 60m
        exp_samples:
          - labels: "{}"
            value: 0

  - name: each alert fires on its condition
    interval: 1m
    input_series:
      - series: 'up{job="placement-center", instance="a"}'
        values: "0x60"
      - series: 'etcd_server_has_leader{job="placement-center", instance="a"}'
        values: "0x60"
      - series: 'etcd_server_leader_changes_seen_total{job="placement-center", instance="a"}'
        values: "0+1x60"
      - series: 'placement_peer_silent_seconds{job="placement-center", instance="a", peer="2"}'
        values: "0+60x60"
      - series: 'placement_peer_lag_entries{job="placement-center", instance="a", peer="2"}'
        values: "20000x60"
      - series: 'placement_membership_change_pending{job="placement-center", instance="a"}'
        values: "1x60"
      - series: 'placement_snapshots_failed_total{job="placement-center", instance="a", direction="sent"}'
        values: "0+1x60"
      - series: 'placement_snapshots_installed_total{job="placement-center", instance="a", direction="sent"}'
        values: "0x60"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="placement-center", instance="a", le="0.004"}'
        values: "0+900x60"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="placement-center", instance="a", le="0.128"}'
        values: "0+1000x60"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="placement-center", instance="a", le="+Inf"}'
        values: "0+1000x60"
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="placement-center", instance="a"}'
        values: "81x60"
      - series: 'etcd_server_quota_backend_bytes{job="placement-center", instance="a"}'
        values: "100x60"
      - series: 'etcd_server_proposals_failed_total{job="placement-center", instance="a"}'
        values: "0+120x60"
      - series: 'process_open_fds{job="placement-center", instance="a"}'
        values: "90x60"
      - series: 'process_max_fds{job="placement-center", instance="a"}'
        values: "100x60"
      - series: 'placement_tls_certificate_expiry_timestamp_seconds{job="placement-center", instance="a", ports="client"}'
        values: "90000x60"
      - series: 'placement_grpc_panics_total{job="placement-center", instance="a"}'
        values: "0x30 1x30"
      - series: 'placement_http_panics_total{job="placement-center", instance="a"}'
        values: "0x60"
      - series: 'placement_shards{job="placement-center", instance="a", state="unavailable"}'
        values: "3x60"
      - series: 'placement_shards{job="placement-center", instance="a", state="under_min_isr"}'
        values: "12x60"
      - series: 'placement_brokers_suspect{job="placement-center", instance="a", cluster="main", symptom="lagging"}'
        values: "1x60"
      - series: 'placement_brokers_frozen{job="placement-center", instance="a", cluster="main"}'
        values: "2x60"
      - series: 'placement_alarm{job="placement-center", instance="a", alarm="CORRUPT"}'
        values: "1x60"
      - series: 'placement_broker_utilization_ratio{job="placement-center", instance="a", cluster="main", node="1", resource="requests"}'
        values: "0.95x60"
      - series: 'placement_shards_too_hot{job="placement-center", instance="a", cluster="main"}'
        values: "1x60"
      - series: 'placement_brokers_above_watermark{job="placement-center", instance="a", cluster="main", watermark="high"}'
        values: "1x60"
      - series: 'placement_brokers_without_load{job="placement-center", instance="a", cluster="main"}'
        values: "1x60"
      - series: 'placement_rule_violations{job="placement-center", instance="a", cluster="main"}'
        values: "4x60"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - labels: '{alertname="PlacementAlarm"}'
            value: 1
          - labels: '{alertname="PlacementBrokerDiskFull"}'
            value: 1
          - labels: '{alertname="PlacementBrokerOverloaded"}'
            value: 1
          - labels: '{alertname="PlacementBrokersFrozen"}'
            value: 1
          - labels: '{alertname="PlacementBrokersSuspect"}'
            value: 1
          - labels: '{alertname="PlacementCenterDown"}'
            value: 1
          - labels: '{alertname="PlacementCertificateExpires"}'
            value: 1
          - labels: '{alertname="PlacementDiskSlow"}'
            value: 1
          - labels: '{alertname="PlacementFileDescriptorsLow"}'
            value: 1
          - labels: '{alertname="PlacementLeaderChanges"}'
            value: 1
          - labels: '{alertname="PlacementLoadReportsMissing"}'
            value: 1
          - labels: '{alertname="PlacementMemberLags"}'
            value: 1
          - labels: '{alertname="PlacementMemberSilent"}'
            value: 1
          - labels: '{alertname="PlacementMembershipChangePending"}'
            value: 1
          - labels: '{alertname="PlacementNoLeader"}'
            value: 1
          - labels: '{alertname="PlacementPanics"}'
            value: 1
          - labels: '{alertname="PlacementRulesViolated"}'
            value: 1
          - labels: '{alertname="PlacementShardsTooHot"}'
            value: 1
          - labels: '{alertname="PlacementShardsUnavailable"}'
            value: 1
          - labels: '{alertname="PlacementShardsUnderMinIsr"}'
            value: 1
          - labels: '{alertname="PlacementSnapshotsFail"}'
            value: 1
          - labels: '{alertname="PlacementSpaceLow"}'
            value: 1
          - labels: '{alertname="PlacementWritesFail"}'
            value: 1

  - name: leases near their limit, and deadlines that stay late
    interval: 1m
    input_series:
      - series: 'placement_leases{job="placement", instance="full"}'
        values: "900x10"
      - series: 'placement_leases{job="placement", instance="calm"}'
        values: "700x10"
      - series: 'placement_leases_max{job="placement", instance="full"}'
        values: "1000x10"
      - series: 'placement_leases_max{job="placement", instance="calm"}'
        values: "1000x10"
      - series: 'placement_key_deadline_delay_seconds{job="placement", instance="full"}'
        values: "90x10"
      - series: 'placement_key_deadline_delay_seconds{job="placement", instance="calm"}'
        values: "30x10"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", instance=~"full|calm"})
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="PlacementKeyDeadlinesLate", instance="full"}'
            value: 1
          - labels: '{alertname="PlacementLeasesNearLimit", instance="full"}'
            value: 1

  - name: a backup is overdue after two intervals, and if there is none
    interval: 1m
    input_series:
      - series: 'placement_backup_age_seconds{instance="fresh"}'
        values: "3000+60x30"
      - series: 'placement_backup_interval_seconds{instance="fresh"}'
        values: "3600+0x30"
      - series: 'placement_backup_age_seconds{instance="old"}'
        values: "7000+60x30"
      - series: 'placement_backup_interval_seconds{instance="old"}'
        values: "3600+0x30"
      - series: 'placement_backup_age_seconds{instance="none"}'
        values: "Inf+0x30"
      - series: 'placement_backup_interval_seconds{instance="none"}'
        values: "3600+0x30"
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PlacementBackupOverdue", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - labels: '{instance="none"}'
            value: 1
          - labels: '{instance="old"}'
            value: 1

  - name: the problems of cluster health fire, and so does unknown health
    interval: 1m
    input_series:
      - series: 'placement_cluster_problem{cluster="sick", problem="brokers_down"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="sick", problem="under_replicated"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="sick", problem="blocked"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="sick", problem="address_clash"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="sick", problem="overloaded"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="sick", problem="load_unknown"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="sick", problem="failing"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="sick", problem="starting"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="sick", problem="spread_broken"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="sick", problem="no_capacity"}'
        values: "1x30"
      - series: 'placement_cluster_problem{cluster="well", problem="blocked"}'
        values: "0x30"
      - series: 'placement_cluster_health_known{cluster="well"}'
        values: "1x30"
      - series: 'placement_cluster_health_known{cluster="unknown"}'
        values: "0x30"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", cluster!=""})
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="PlacementBrokersDown"}'
            value: 1
          - labels: '{alertname="PlacementShardsUnderReplicated"}'
            value: 1
          - labels: '{alertname="PlacementClusterProblem"}'
            value: 8
          - labels: '{alertname="PlacementClusterHealthUnknown"}'
            value: 1

  - name: unusable TLS files fire unless they are corrected soon
    interval: 1m
    input_series:
      - series: 'placement_tls_files_usable{instance="a"}'
        values: "0x10"
      - series: 'placement_tls_files_usable{instance="b"}'
        values: "0 1x10"
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PlacementTlsFilesUnusable", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{instance="a"}'
            value: 1

  - name: every rule of the broker library fires for the troubled broker alone
    interval: 1m
    input_series:
      - series: 'placement_broker_appends_total{instance="a", outcome="overloaded"}'
        values: "0+9x20"
      - series: 'placement_broker_appends_total{instance="b", outcome="overloaded"}'
        values: "5x20"
      - series: 'placement_broker_sync_seconds_bucket{instance="a", le="1"}'
        values: "0x20"
      - series: 'placement_broker_sync_seconds_bucket{instance="b", le="1"}'
        values: "0+9x20"
      - series: 'placement_broker_sync_seconds_bucket{instance="a", le="5"}'
        values: "0+9x20"
      - series: 'placement_broker_sync_seconds_bucket{instance="b", le="5"}'
        values: "0+9x20"
      - series: 'placement_broker_sync_seconds_bucket{instance="a", le="+Inf"}'
        values: "0+9x20"
      - series: 'placement_broker_sync_seconds_bucket{instance="b", le="+Inf"}'
        values: "0+9x20"
      - series: 'placement_broker_follower_slow{instance="a", follower="3"}'
        values: "1x20"
      - series: 'placement_broker_follower_slow{instance="b", follower="3"}'
        values: "0x20"
      - series: 'placement_broker_blocked{instance="a"}'
        values: "1x20"
      - series: 'placement_broker_blocked{instance="b"}'
        values: "0x20"
      - series: 'placement_broker_damages_total{instance="a"}'
        values: "0 1x20"
      - series: 'placement_broker_damages_total{instance="b"}'
        values: "0x20"
      - series: 'placement_broker_refused_connections_total{instance="a"}'
        values: "0+9x20"
      - series: 'placement_broker_refused_connections_total{instance="b"}'
        values: "5x20"
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname=~"PlacementLibrary.*", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - labels: '{instance="a"}'
            value: 6

  - name: consumer groups
    interval: 1m
    input_series:
      - series: 'placement_consumer_lag_records{consumer="slow"}'
        values: "0+9x20"
      - series: 'placement_consumer_members{consumer="slow"}'
        values: "1x20"
      - series: 'placement_consumer_lag_records{consumer="recovering"}'
        values: "900-9x20"
      - series: 'placement_consumer_members{consumer="recovering"}'
        values: "1x20"
      - series: 'placement_consumer_lag_records{consumer="gone"}'
        values: "0+9x20"
      - series: 'placement_consumer_members{consumer="gone"}'
        values: "0x20"
      - series: 'placement_consumer_lag_records{consumer="done"}'
        values: "0x20"
      - series: 'placement_consumer_members{consumer="done"}'
        values: "0x20"
      - series: 'placement_consumer_lag_records{consumer="busier"}'
        values: "0+9x20"
      - series: 'placement_consumer_members{consumer="busier"}'
        values: "1x20"
      - series: 'placement_consumer_warning{consumer="busier", warning="none"}'
        values: "0x20"
      - series: 'placement_consumer_lag_records{consumer="external"}'
        values: "0+9x20"
      - series: 'placement_consumer_members{consumer="external"}'
        values: "0x20"
      - series: 'placement_consumer_warning{consumer="external", warning="growing"}'
        values: "1x20"
      - series: 'placement_consumer_warning{consumer="late", warning="skipped"}'
        values: "_x19 1 1"
      - series: 'placement_consumer_warning{consumer="gone", warning="abandoned"}'
        values: "1x20"
      - series: 'placement_consumer_warning{consumer="gone", warning="expired"}'
        values: "1x20"
      - series: 'placement_consumer_warning{consumer="poisoned", warning="stuck"}'
        values: "1x20"
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertname=~"PlacementConsumer.*", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="PlacementConsumerLagGrows", consumer="slow"}'
            value: 1
          - labels: '{alertname="PlacementConsumerLagGrows", consumer="external"}'
            value: 1
          - labels: '{alertname="PlacementConsumerLosesRecords", consumer="late"}'
            value: 1
          - labels: '{alertname="PlacementConsumerStuck", consumer="poisoned"}'
            value: 1
          - labels: '{alertname="PlacementConsumerGroupAbandoned", consumer="gone"}'
            value: 1
