# Recording rules for consumer lag, and alerts. The scrape job must be named `kastle`.
groups:
  - name: kastle-lag
    rules:
      # Nodes report this series themselves. The rule only adds the lag that no node reports, so that a sum counts each
      # lag once: for nodes of an earlier release, and for series beyond metrics.max.series.
      - record: kafka_consumergroup_lag
        expr: |
          clamp_min(
            max by (topic, partition) (kafka_log_log_logendoffset)
              - on (topic, partition) group_right ()
            max by (consumergroup, topic, partition) (kafka_consumergroup_current_offset),
          0)
            unless on (consumergroup, topic, partition)
          kafka_consumergroup_lag{instance!=""}
      # Lag for read_committed consumers, which cannot read past the last stable offset.
      - record: kastle_consumergroup_lag_committed
        expr: |
          clamp_min(
            max by (consumergroup, topic, partition) (kafka_consumergroup_lag)
              - on (topic, partition) group_left ()
            max by (topic, partition) (kafka_cluster_partition_laststableoffsetlag),
          0)
      # Lag in seconds as the nodes report it, or else estimated from the produce rate of the last 10 minutes.
      - record: kastle_consumergroup_lag_seconds
        expr: |
          max by (consumergroup, topic, partition) (kafka_consumergroup_lag_seconds)
            or
          max by (consumergroup, topic, partition) (kafka_consumergroup_lag)
            / on (topic, partition) group_left ()
          clamp_min(max by (topic, partition) (rate(kafka_log_log_logendoffset[10m])), 1 / 600)

  - name: kastle-alerts
    rules:
      - alert: KastleNodeDown
        expr: up{job="kastle"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is down or unreachable"
          remedy: Check the node's log and restart it. Its replicated partitions fail over to other brokers in the meantime.

      - alert: KastleNodeNotServing
        expr: kastle_serving == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is running but not serving clients"
          remedy: Request /readyz from the node for the reason.

      - alert: KastleBrokerDegraded
        expr: kastle_broker_degraded == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has a hung or slow disk, or its metadata does not advance"
          remedy: Run `kastle doctor` for the cause, and check the disks. Restart no other broker until this one has recovered.

      - alert: KafkaNoActiveController
        expr: sum(kafka_controller_kafkacontroller_activecontrollercount{job="kastle"}) < 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: There is no active controller; topics cannot be changed and leaders cannot be elected
          remedy: Start the controllers that are down. A majority of them must be able to reach each other.

      - alert: KastleVoterNotInSync
        expr: min by (replica) (kastle_quorum_voter_in_sync{job="kastle"}) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Controller {{ $labels.replica }} is down, lags behind the metadata log or has lost its disk"
          remedy: Run `kastle cluster check`, which names the cause and the fix.

      - alert: KastleQuorumAtRisk
        expr: min(kastle_quorum_spare_voters{job="kastle"}) <= 0 and min(kastle_quorum_voter_in_sync{job="kastle"}) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The metadata quorum loses its majority if one more controller fails
          remedy: Do not stop a controller. Repair the voters that `kastle cluster check` names.

      - alert: KafkaOfflinePartitions
        expr: max(kafka_controller_kafkacontroller_offlinepartitionscount{job="kastle"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions are offline; they have no leader and cannot be written or read"
          remedy: Start the brokers that host their replicas.

      - alert: KafkaUnderMinIsrPartitions
        expr: sum(kafka_server_replicamanager_underminisrpartitioncount{job="kastle"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions are below min.insync.replicas and reject writes with acks=all"
          remedy: Start the brokers that are down, or find out why their replicas do not catch up.

      - alert: KafkaUnderReplicatedPartitions
        expr: sum(kafka_server_replicamanager_underreplicatedpartitions{job="kastle"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          remedy: Check for brokers that are down, overloaded or out of disk space.

      - alert: KastleDiskFillsUp
        expr: predict_linear(kastle_log_dir_free_bytes[1h], 4 * 3600) < 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} will be full within 4 hours at the last hour's growth rate"
          remedy: Reduce the retention of large topics, or reassign partitions to another broker.

      - alert: KastleShareRecordsGivenUp
        expr: sum by (group) (increase(kastle_share_records_used_up_total{group!=""}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} records of share group {{ $labels.group }} reached the delivery count limit"
          remedy: Find out why the consumers fail to process them. If the group has a dead-letter queue, the records are there.

      - alert: KastleDeadLettersLost
        expr: sum by (group) (increase(kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total{group!=""}[10m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Records of share group {{ $labels.group }} could not be written to its dead-letter queue"
          remedy: Check the log of the partition's leader for the affected records and the cause.

      - alert: KastleShareConsumersRefused
        expr: increase(kastle_share_sessions_refused_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} rejected share sessions because it reached the session limit"
          remedy: Increase group.share.max.share.sessions on that broker, or add a broker.

      - alert: KastleRemoteStorageFails
        expr: increase(kafka_server_brokertopicmetrics_remotecopyerrors_total[15m]) > 0 and kastle_remote_copy_lag_seconds > 900
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot upload to remote storage; the segments stay on its local disks"
          remedy: Check the node's log for the cause. Mount the storage or free up space in it before the local disks are full.

      - alert: KastleRemoteUploadsStalled
        expr: kastle_remote_stalled_partitions > 0 or kastle_remote_location_failing > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Uploads from {{ $labels.instance }} to remote storage are stalled"
          remedy: Run `kastle cluster check`, which names the partitions, the cause and the fix.

      - alert: KastleBalancerBlocked
        expr: (kastle_balancer_problems > 0 and on (instance) kastle_balancer_state{mode="automatic"} == 1) or kastle_balancer_state{mode="automatic",state="paused"} == 1
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "The balancer on {{ $labels.instance }} is paused, or cannot repair a partition or relieve a disk"
          remedy: Run `kastle balancer status`, which names the cause.

      - alert: KastleMirrorFailed
        expr: kastle_mirror_partitions{state="failed"} > 0 or kastle_mirror_missed_offsets > 0
        labels: { severity: critical }
        annotations:
          summary: "Mirror {{ $labels.mirror }} differs from its source on {{ $labels.instance }}"
          remedy: Run `kastle mirrors describe`, which names the partitions, the cause and the fix.

      - alert: KastleMirrorLags
        expr: kastle_mirror_partitions{state="stalled"} > 0 or kastle_mirror_lag_seconds > 300 or time() - kastle_mirror_offsets_synced_timestamp_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Mirror {{ $labels.mirror }} on {{ $labels.instance }} lags behind its source; a failover would lose or repeat records"
          remedy: Run `kastle mirrors describe`, and check the source, the network and the rate limit.

      - alert: KastleMetricsLeftOut
        expr: kastle_metrics_left_out > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops {{ $value }} series; dashboards and consumer lag may be incomplete"
          remedy: Increase metrics.max.series on that node and restart it.

      - alert: KastleReplicaDamaged
        expr: kastle_damaged_replicas > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} damaged replicas that are not repaired yet"
          remedy: Run `kastle doctor`, which shows the state of each repair. Keep the damaged logs in place.

      # `increase` would miss damage that was found at startup, before the first scrape.
      - alert: KastleDamageFound
        expr: kastle_damage_detections_total > 0 unless kastle_damage_detections_total == kastle_damage_detections_total offset 1h
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} found damage in a log, which may be repaired already"
          remedy: Check its disks and kernel log, and run `kastle replicas verify --broker ID`.

      - alert: KastleReplicasDiffer
        expr: increase(kastle_replica_differences_total[1d]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} found intact replicas with different records at equal offsets"
          remedy: Keep all replicas, and run `kastle doctor`.

      - alert: KastleScrubOverdue
        expr: kastle_scrub_age_seconds > 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has completed no scrub for 30 days"
          remedy: Check its log and log.scrub.interval.ms, or raise log.scrub.max.bytes.per.second.

      - alert: KastleClockSkew
        expr: abs(kastle_clock_skew_seconds) > 5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} has jumped or differs from the other nodes by more than 5 s"
          remedy: Synchronize the clock with NTP. Until then, the node erases data only by the earlier time.

      - alert: KastleSettingDiffers
        expr: kastle_setting_differs > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $labels.key }}={{ $labels.own }}, but the cluster's agreed value {{ $labels.agreed }} applies"
          remedy: Correct that broker's configuration, or complete the change on all brokers.

      - alert: KastleCertificateExpires
        expr: kastle_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires within 14 days or has expired"
          remedy: Replace the file at ssl.keystore.location. The node reloads it without a restart.
