# What people are woken up for, and the lag of consumer groups. The scrape job is called `kastle`.
groups:
  - name: kastle-lag
    rules:
      - record: kafka_consumergroup_lag
        expr: |
          clamp_min(
            max by (topic, partition) (kafka_log_log_logendoffset)
              - on (topic, partition) group_right ()
            max by (consumergroup, topic, partition) (kafka_consumergroup_current_offset),
          0)
      # Readers of committed data cannot have what waits for the end of a transaction.
      - record: kastle_consumergroup_lag_committed
        expr: |
          clamp_min(
            kafka_consumergroup_lag
              - on (topic, partition) group_left ()
            max by (topic, partition) (kafka_cluster_partition_laststableoffsetlag),
          0)
      # How long ago the next record to be read was written, as fast as records came lately.
      - record: kastle_consumergroup_lag_seconds
        expr: |
          kafka_consumergroup_lag
            / on (topic, partition) group_left ()
          clamp_min(max by (topic, partition) (rate(kafka_log_log_logendoffset[10m])), 1 / 600)

  - name: kastle-alerts
    rules:
      - alert: KastleNodeDown
        expr: up{job="kastle"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          remedy: Look at the node's log; start it again. Other nodes lead its partitions meanwhile.

      - alert: KastleNodeNotServing
        expr: kastle_serving == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} runs and does not serve its clients"
          remedy: Its page /readyz says why.

      - alert: KafkaNoActiveController
        expr: sum(kafka_controller_kafkacontroller_activecontrollercount{job="kastle"}) < 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No controller is active; topics and leaders cannot change
          remedy: Start the controllers that are down. A majority of them has to reach each other.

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
          summary: "{{ $value }} partitions have no leader; nobody can write or read them"
          remedy: Start the nodes that hold their replicas.

      - alert: KafkaUnderMinIsrPartitions
        expr: sum(kafka_server_replicamanager_underminisrpartitioncount{job="kastle"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions refuse records of producers with acks=all"
          remedy: Start the nodes that are down, or look why their replicas do not catch up.

      - alert: KafkaUnderReplicatedPartitions
        expr: sum(kafka_server_replicamanager_underreplicatedpartitions{job="kastle"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions have replicas that are not in sync"
          remedy: Look for nodes that are down, overloaded or out of disk room.

      - alert: KastleDiskFillsUp
        expr: predict_linear(kastle_log_dir_free_bytes[1h], 4 * 3600) < 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} is full in four hours, as it has grown in the last one"
          remedy: Shorten the retention of large topics, or move partitions to another broker.

      - alert: KastleShareRecordsGivenUp
        expr: sum by (group) (increase(kastle_share_records_used_up_total{group!=""}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Consumers of share group {{ $labels.group }} failed at {{ $value }} records until they were given up"
          remedy: Look why they fail. The group's dead-letter topic has the records, if it names one.

      - alert: KastleDeadLettersLost
        expr: sum by (group) (increase(kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total{group!=""}[10m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "The dead-letter topic of share group {{ $labels.group }} did not take records that the group gave up"
          remedy: The log of the partition's leader says which, and what the topic lacks.

      - alert: KastleShareConsumersRefused
        expr: increase(kastle_share_sessions_refused_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} turned share consumers away"
          remedy: Raise group.share.max.share.sessions there, or add a broker.

      - alert: KastleRemoteStorageFails
        expr: increase(kafka_server_brokertopicmetrics_remotecopyerrors_total[15m]) > 0 and kastle_remote_copy_lag_seconds > 900
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot bring records to the remote storage; they stay on its disks"
          remedy: Its log says why. Mount the storage, or make room there, before the disks are full.

      - alert: KastleRemoteUploadsStalled
        expr: kastle_remote_stalled_partitions > 0 or kastle_remote_location_failing > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Uploads from {{ $labels.instance }} to the remote storage are stalled"
          remedy: Run kastle cluster check, which names the partitions, the cause and what to do.

      - alert: KastleMetricsLeftOut
        expr: kastle_metrics_left_out > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} leaves out {{ $value }} series; dashboards and consumer lag may be incomplete"
          remedy: Raise metrics.max.series on that node and restart it.

      - alert: KastleCertificateExpires
        expr: kastle_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} ends in two weeks or has ended"
          remedy: Put a new one in the file that ssl.keystore.location names; the node takes it without a restart.
