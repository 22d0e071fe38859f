groups:
  - name: quorate-brokers
    rules:
      - alert: "QuorateNotScraped"
        expr: "up{job=\"@JOB@\"} == 0 and on (job) max_over_time(quorate_build_info{job=\"@JOB@\"}[1d])"
        for: "2m"
        labels:
          severity: "warning"
        annotations:
          summary: "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} does not respond to Prometheus."
          runbook_url: "@RUNBOOK@#a-broker-is-down"
      - alert: "QuorateClusterDown"
        expr: "(group by (job) (last_over_time(quorate_build_info{job=\"@JOB@\"}[1d])) unless on (job) quorate_build_info{job=\"@JOB@\"}) or absent(up{job=\"@JOB@\"}) or max by (job) (up{job=\"@JOB@\"}) == 0"
        for: "2m"
        labels:
          severity: "critical"
        annotations:
          summary: "Nothing of {{ $labels.job }} responds to Prometheus."
          runbook_url: "@RUNBOOK@#a-broker-is-down"
      - alert: "QuorateBrokerDown"
        expr: "max by (job) (quorate_brokers_fenced{job=\"@JOB@\"}) > 0"
        for: "2m"
        labels:
          severity: "critical"
        annotations:
          summary: "Brokers of {{ $labels.job }} that are down: {{ $value }}."
          runbook_url: "@RUNBOOK@#a-broker-is-down"
      - alert: "QuorateBrokerNotReady"
        expr: "quorate_ready{job=\"@JOB@\"} == 0"
        for: "10m"
        labels:
          severity: "warning"
        annotations:
          summary: "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} is not ready for clients. Its /readyz has the reasons."
          runbook_url: "@RUNBOOK@#a-broker-is-down"
      - alert: "QuorateBrokerRestarting"
        expr: "changes(process_start_time_seconds{job=\"@JOB@\"}[30m]) > 2 and on (job, instance) max_over_time(quorate_build_info{job=\"@JOB@\"}[30m])"
        for: "1m"
        labels:
          severity: "warning"
        annotations:
          summary: "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} has restarted {{ $value }} times in half an hour."
          runbook_url: "@RUNBOOK@#a-broker-has-ended"
      - alert: "QuorateBrokerSlow"
        expr: "quorate_health_warnings{job=\"@JOB@\", cause=\"broker_slow\"} > 0"
        for: "2m"
        labels:
          severity: "warning"
        annotations:
          summary: "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} stands still for a quarter of the time or more."
          runbook_url: "@RUNBOOK@#a-broker-is-slow"
      - alert: "QuorateNoController"
        expr: "max by (job) (quorate_metadata_controller{job=\"@JOB@\"}) < 0"
        for: "1m"
        labels:
          severity: "critical"
        annotations:
          summary: "No broker of {{ $labels.job }} knows a controller."
          runbook_url: "@RUNBOOK@#no-controller-or-partitions-without-a-leader"
      - alert: "QuoratePartitionsOffline"
        expr: "max by (job) (quorate_cluster_partitions_offline{job=\"@JOB@\"}) > 0"
        for: "1m"
        labels:
          severity: "critical"
        annotations:
          summary: "Partitions of {{ $labels.job }} without a leader: {{ $value }}."
          runbook_url: "@RUNBOOK@#no-controller-or-partitions-without-a-leader"
      - alert: "QuoratePartitionsUnderMinIsr"
        expr: "sum by (job) (quorate_partitions_under_min_isr{job=\"@JOB@\"}) > 0"
        for: "2m"
        labels:
          severity: "critical"
        annotations:
          summary: "Partitions of {{ $labels.job }} below min.insync.replicas: {{ $value }}."
          runbook_url: "@RUNBOOK@#replicas-are-behind"
      - alert: "QuoratePartitionsUnderReplicated"
        expr: "sum by (job) (quorate_partitions_under_replicated{job=\"@JOB@\"} - quorate_partitions_reassigning{job=\"@JOB@\"}) > 0"
        for: "10m"
        labels:
          severity: "warning"
        annotations:
          summary: "Partitions of {{ $labels.job }} with a replica that is down or behind: {{ $value }}."
          runbook_url: "@RUNBOOK@#replicas-are-behind"
      - alert: "QuorateReplicasOffline"
        expr: "quorate_replicas_offline{job=\"@JOB@\"} > 0"
        for: "1m"
        labels:
          severity: "critical"
        annotations:
          summary: "Replicas on {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} that are damaged or out of reach: {{ $value }}."
          runbook_url: "@RUNBOOK@#corrupt-replica"
      - alert: "QuorateDiskFull"
        expr: "quorate_disk_nearly_full{job=\"@JOB@\"} == 1"
        for: "1m"
        labels:
          severity: "critical"
        annotations:
          summary: "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} refuses writes, because its disk is nearly full."
          runbook_url: "@RUNBOOK@#full-disk"
      - alert: "QuorateDiskFillingUp"
        expr: "quorate_disk_free_bytes{job=\"@JOB@\"} - quorate_disk_free_min_bytes{job=\"@JOB@\"} < 0.25 * quorate_disk_size_bytes{job=\"@JOB@\"} and predict_linear(quorate_disk_free_bytes{job=\"@JOB@\"}[1h], 6 * 3600) < quorate_disk_free_min_bytes{job=\"@JOB@\"}"
        for: "30m"
        labels:
          severity: "warning"
        annotations:
          summary: "At the rate of the last hour, the disk of {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} is full within six hours."
          runbook_url: "@RUNBOOK@#full-disk"
      - alert: "QuorateDiskSlow"
        expr: "rate(quorate_wal_sync_seconds_sum{job=\"@JOB@\"}[5m]) / rate(quorate_wal_sync_seconds_count{job=\"@JOB@\"}[5m]) > 0.25"
        for: "10m"
        labels:
          severity: "warning"
        annotations:
          summary: "A sync on {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} takes {{ $value | humanizeDuration }} on average."
          runbook_url: "@RUNBOOK@#slow-disk"
      - alert: "QuorateDiskReadsFailing"
        expr: "rate(quorate_disk_read_failures_total{job=\"@JOB@\"}[5m]) > 0"
        for: "10m"
        labels:
          severity: "warning"
        annotations:
          summary: "Reads of old data on {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} fail or time out."
          runbook_url: "@RUNBOOK@#slow-disk"
      - alert: "QuorateCompactionFailing"
        expr: "quorate_partitions_uncleanable{job=\"@JOB@\"} > 0"
        for: "30m"
        labels:
          severity: "warning"
        annotations:
          summary: "Partitions that {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} cannot compact: {{ $value }}."
          runbook_url: "@RUNBOOK@#a-compacted-topic-keeps-growing"
      - alert: "QuorateTieredStorageFailing"
        expr: "quorate_remote_failing{job=\"@JOB@\"} == 1"
        for: "15m"
        labels:
          severity: "warning"
        annotations:
          summary: "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} has a problem with the object store."
          runbook_url: "@RUNBOOK@#tiered-storage-fails"
      - alert: "QuorateClientsRefused"
        expr: "sum by (job, cause) (quorate_health_warnings{job=\"@JOB@\", cause=~\"writes_refused|no_group_coordinator|coordinator_failed|shared_address\"}) > 0"
        for: "2m"
        labels:
          severity: "critical"
        annotations:
          summary: "Clients of {{ $labels.job }} fail: {{ $labels.cause }}. `quorate cluster health` says where."
          runbook_url: "@RUNBOOK@#warnings"
      - alert: "QuorateCoordinatorFailing"
        expr: "max by (job, topic, partition) (max_over_time(quorate_coordinator_failed{job=\"@JOB@\"}[2m])) > 0"
        for: "3m"
        labels:
          severity: "critical"
        annotations:
          summary: "The coordinator of {{ $labels.topic }}-{{ $labels.partition }} in {{ $labels.job }} keeps failing."
          runbook_url: "@RUNBOOK@#a-coordinator-has-failed"
      - alert: "QuorateHealthWarning"
        expr: "sum by (job, cause) (quorate_health_warnings{job=\"@JOB@\", cause!~\"writes_refused|no_group_coordinator|coordinator_failed|shared_address|broker_slow|certificate_expires|disk_full|draining|waiting_room_keeps_records\"}) > 0"
        for: "15m"
        labels:
          severity: "warning"
        annotations:
          summary: "`quorate cluster status` has a warning about {{ $labels.job }}: {{ $labels.cause }}."
          runbook_url: "@RUNBOOK@#warnings"
      - alert: "QuorateExceptionContained"
        expr: "increase(quorate_contained_exceptions_total{job=\"@JOB@\"}[15m]) > 0 or (quorate_contained_exceptions_total{job=\"@JOB@\"} unless quorate_contained_exceptions_total{job=\"@JOB@\"} offset 15m)"
        for: "1m"
        labels:
          severity: "warning"
        annotations:
          summary: "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} has contained an unexpected exception in {{ $labels.place }}."
          runbook_url: "@RUNBOOK@#an-exception-was-contained"
  - name: quorate-clients
    rules:
      - alert: "QuorateCertificateExpiring"
        expr: "quorate_certificate_expiry_timestamp_seconds{job=\"@JOB@\"} - time() < 1209600"
        for: "5m"
        labels:
          severity: "warning"
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} expires soon, or has expired."
          runbook_url: "@RUNBOOK@#a-certificate-expires"
      - alert: "QuorateTrustedCertificateExpiring"
        expr: "0 < quorate_truststore_expiry_timestamp_seconds{job=\"@JOB@\"} - time() < 1209600"
        for: "5m"
        labels:
          severity: "warning"
        annotations:
          summary: "A certificate that {{ $labels.listener }} on {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} trusts expires soon."
          runbook_url: "@RUNBOOK@#a-certificate-expires"
      - alert: "QuorateLoginsFailing"
        expr: "sum by (job, listener) (rate(quorate_logins_failed_total{job=\"@JOB@\"}[5m])) > 0.1"
        for: "10m"
        labels:
          severity: "warning"
        annotations:
          summary: "Authentications keep failing on {{ $labels.listener }} of {{ $labels.job }}."
          runbook_url: "@RUNBOOK@#authentication-fails-or-connections-are-refused"
      - alert: "QuorateConnectionsRefused"
        expr: "sum by (job, instance, broker, reason) (rate(quorate_connections_refused_total{job=\"@JOB@\"}[5m])) > 0.1"
        for: "10m"
        labels:
          severity: "warning"
        annotations:
          summary: "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} keeps refusing connections: {{ $labels.reason }}."
          runbook_url: "@RUNBOOK@#authentication-fails-or-connections-are-refused"
      - alert: "QuorateGroupLagging"
        expr: "max by (job, group) ((max by (job, group, topic, partition) (quorate_group_lag_age_seconds{job=\"@JOB@\"}) > 600 unless max by (job, group, topic, partition) (max_over_time(quorate_group_lag_age_seconds{job=\"@JOB@\"}[5m])) < max by (job, group, topic, partition) (max_over_time(quorate_group_lag_age_seconds{job=\"@JOB@\"}[5m] offset 10m)) - 60) and on (job, group, topic, partition) changes(quorate_group_committed_offset{job=\"@JOB@\"}[10m]) > 0) or (max by (job, group) (quorate_group_lag_age_seconds{job=\"@JOB@\"} and on (job, group, topic, partition) quorate_group_committed_offset{job=\"@JOB@\"} or quorate_group_lag_age_seconds{job=\"@JOB@\"} unless on (job, group) quorate_group_committed_offset{job=\"@JOB@\"}) > 93600 or max by (job, group) (quorate_group_lag_age_seconds{job=\"@JOB@\"} and on (job, group, topic, partition) quorate_group_committed_offset{job=\"@JOB@\"} or quorate_group_lag_age_seconds{job=\"@JOB@\"} unless on (job, group) quorate_group_committed_offset{job=\"@JOB@\"}) > 600 and (max by (job, group) (quorate_group_members{job=\"@JOB@\"}) > 0 or avg_over_time((max by (job, group) (quorate_group_members{job=\"@JOB@\"}) > bool 0)[2d:10m]) > 0.4)) and max by (job, group) (quorate_group_lag_records{job=\"@JOB@\", group!=\"\"}) > 1000 unless max by (job, group) (changes(quorate_group_committed_offset{job=\"@JOB@\"}[10m])) > 0"
        for: "15m"
        labels:
          severity: "warning"
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind, and does not catch up."
          runbook_url: "@RUNBOOK@#a-group-lags"
      - alert: "QuorateGroupStuck"
        expr: "max by (job, group, topic, partition) (quorate_group_stalled_seconds{job=\"@JOB@\"}) > 600 unless on (job, group, topic, partition) (quorate_share_group_locked_records{job=\"@JOB@\"} > 0 or quorate_share_group_backoff_records{job=\"@JOB@\"} > 0) unless on (job, group) ((max by (job, group) (quorate_group_lag_records{job=\"@JOB@\", group!=\"\"}) or sum by (job, group) (quorate_share_group_lag{job=\"@JOB@\"})) <= 1000 unless count_over_time((max by (job, group) (quorate_group_members{job=\"@JOB@\"}) > 0)[2h:1m]) >= 20) unless on (job, group) (max by (job, group) (quorate_group_lag{job=\"@JOB@\"}) <= 100 unless on (job, group) quorate_group_committed_offset{job=\"@JOB@\"})"
        for: "5m"
        labels:
          severity: "warning"
        annotations:
          summary: "Group {{ $labels.group }} has left a record of {{ $labels.topic }}-{{ $labels.partition }} waiting for {{ $value | humanizeDuration }}."
          runbook_url: "@RUNBOOK@#a-group-lags"
      - alert: "QuorateShareGroupLagging"
        expr: "max by (job, group) (max by (job, group, topic, partition) (quorate_share_group_lag_age_seconds{job=\"@JOB@\"}) > 600 unless max by (job, group, topic, partition) (max_over_time(quorate_share_group_lag_age_seconds{job=\"@JOB@\"}[5m])) < max by (job, group, topic, partition) (max_over_time(quorate_share_group_lag_age_seconds{job=\"@JOB@\"}[5m] offset 10m)) - 60) and sum by (job, group) (increase(quorate_share_group_deliveries_total{job=\"@JOB@\"}[10m])) > 0 unless sum by (job, group) (quorate_share_group_lag{job=\"@JOB@\"}) <= sum by (job, group) (increase(quorate_share_group_deliveries_total{job=\"@JOB@\"}[5m])) + sum by (job, group) (quorate_share_group_locked_records{job=\"@JOB@\"}) + sum by (job, group) (quorate_share_group_backoff_records{job=\"@JOB@\"}) or (max by (job, group) (quorate_share_group_lag_age_seconds{job=\"@JOB@\"}) > 93600 or max by (job, group) (quorate_share_group_lag_age_seconds{job=\"@JOB@\"}) > 600 and (max by (job, group) (quorate_group_members{job=\"@JOB@\"}) > 0 or avg_over_time((max by (job, group) (quorate_group_members{job=\"@JOB@\"}) > bool 0)[2d:10m]) > 0.4)) and sum by (job, group) (quorate_share_group_lag{job=\"@JOB@\"}) > 1000 unless max by (job, group) (increase(quorate_share_group_deliveries_total{job=\"@JOB@\"}[10m])) > 0"
        for: "15m"
        labels:
          severity: "warning"
        annotations:
          summary: "Share group {{ $labels.group }} is {{ $value | humanizeDuration }} behind, and does not catch up."
          runbook_url: "@RUNBOOK@#a-group-lags"
      - alert: "QuorateGroupRebalancing"
        expr: "sum by (job, group) (increase(quorate_group_rebalances_total{job=\"@JOB@\"}[10m])) > 5"
        for: "30m"
        labels:
          severity: "warning"
        annotations:
          summary: "Group {{ $labels.group }} keeps rebalancing. Its coordinator's log has the causes."
          runbook_url: "@RUNBOOK@#a-group-keeps-rebalancing"
      - alert: "QuorateTransactionStuck"
        expr: "max by (job, topic, partition) (quorate_partition_last_stable_offset_lag{job=\"@JOB@\"}) > 0 and max by (job, topic, partition) (changes(quorate_partition_last_stable_offset{job=\"@JOB@\"}[5m])) == 0"
        for: "20m"
        labels:
          severity: "warning"
        annotations:
          summary: "Consumers of {{ $labels.topic }}-{{ $labels.partition }} wait for an open transaction."
          runbook_url: "@RUNBOOK@#consumers-wait-for-a-transaction"
      - alert: "QuorateDelayedRecordsRefused"
        expr: "sum by (job) (quorate_delay_kept_records{job=\"@JOB@\"}) > 0 or sum by (job) (increase(quorate_delay_refused_records_total{job=\"@JOB@\"}[15m])) > 0"
        for: "1m"
        labels:
          severity: "warning"
        annotations:
          summary: "The target of a delay topic of {{ $labels.job }} has refused records."
          runbook_url: "@RUNBOOK@#delayed-records-do-not-arrive"
      - alert: "QuorateDeadLettersStuck"
        expr: "quorate_dead_letters_stuck_seconds{job=\"@JOB@\"} > 300"
        for: "1m"
        labels:
          severity: "warning"
        annotations:
          summary: "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} cannot write dead letters."
          runbook_url: "@RUNBOOK@#dead-letters-are-stuck"
  - name: quorate-copies
    rules:
      - alert: "QuorateCopyDown"
        expr: "group by (job) (up{job=\"@JOB@\"} == 0 and on (job, instance) last_over_time(quorate_copy_lag_seconds{job=\"@JOB@\"}[1d])) or (group by (job) (last_over_time(quorate_copy_lag_seconds{job=\"@JOB@\"}[1d])) unless on (job) quorate_copy_lag_seconds{job=\"@JOB@\"})"
        for: "10m"
        labels:
          severity: "critical"
        annotations:
          summary: "A backup or a mirror of {{ $labels.job }} does not respond to Prometheus."
          runbook_url: "@RUNBOOK@#a-backup-or-a-mirror-fails"
      - alert: "QuorateCopyLagging"
        expr: "quorate_copy_lag_seconds{job=\"@JOB@\"} > 900"
        for: "5m"
        labels:
          severity: "warning"
        annotations:
          summary: "The backup or mirror {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} is {{ $value | humanizeDuration }} behind its source."
          runbook_url: "@RUNBOOK@#a-backup-or-a-mirror-fails"
      - alert: "QuorateCopyRefused"
        expr: "quorate_copy_refused_changes{job=\"@JOB@\"} > 0"
        for: "5m"
        labels:
          severity: "warning"
        annotations:
          summary: "The target of the mirror {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} refuses offsets, settings, ACLs, quotas or users."
          runbook_url: "@RUNBOOK@#a-backup-or-a-mirror-fails"
      - alert: "QuorateCopyIncomplete"
        expr: "quorate_copy_stopped_topics{job=\"@JOB@\"} > 0 or increase(quorate_copy_faults_total{job=\"@JOB@\"}[15m]) > 0 or (quorate_copy_faults_total{job=\"@JOB@\"} > 0 unless quorate_copy_faults_total{job=\"@JOB@\"} offset 15m)"
        for: "1m"
        labels:
          severity: "critical"
        annotations:
          summary: "The backup or mirror {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} could not continue a partition."
          runbook_url: "@RUNBOOK@#a-backup-or-a-mirror-fails"
  - name: quorate-store
    rules:
      - alert: "QuorateStoreNoLeader"
        expr: "(etcd_server_has_leader{job=\"@JOB@\"} == 0) and on (job, instance) quorate_store_feature_level{job=\"@JOB@\"}"
        for: "1m"
        labels:
          severity: "critical"
        annotations:
          summary: "The store's member {{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }} knows no leader."
          runbook_url: "@RUNBOOK@#the-store-has-no-leader-or-lacks-a-member"
      - alert: "QuorateStoreMemberDown"
        expr: "max by (job, Remote) ((etcd_network_active_peers{job=\"@JOB@\"} == 0 and on (job, instance, broker) etcd_server_is_leader{job=\"@JOB@\"} == 1) and on (job, instance) quorate_store_feature_level{job=\"@JOB@\"})"
        for: "5m"
        labels:
          severity: "warning"
        annotations:
          summary: "The leader of the store {{ $labels.job }} does not hear member {{ $labels.Remote }}."
          runbook_url: "@RUNBOOK@#the-store-has-no-leader-or-lacks-a-member"
      - alert: "QuorateStoreNearlyFull"
        expr: "max by (job) ((etcd_mvcc_db_total_size_in_bytes{job=\"@JOB@\"} / etcd_server_quota_backend_bytes{job=\"@JOB@\"}) and on (job, instance) quorate_store_feature_level{job=\"@JOB@\"}) > 0.95"
        for: "5m"
        labels:
          severity: "critical"
        annotations:
          summary: "The store {{ $labels.job }} uses {{ $value | humanizePercentage }} of its quota."
          runbook_url: "@RUNBOOK@#the-store-is-full"
