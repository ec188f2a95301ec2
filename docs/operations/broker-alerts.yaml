# Alert rules of Prometheus for brokers. Add this file to rule_files.
#
# brokers.md explains the metrics and the repairs. A broker that does not run has no metrics, so also alert on "up" of its job.
groups:
  - name: leat-brokers
    rules:
      - alert: LeatTruncatedRecords
        expr: leat_truncated_logs > 0
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} has kept committed records that a leader lacked"
          description: "Append them again with `leat log repair DIR/truncated/TIME/TOPIC-PARTITION`, or delete that directory."
      # The election often happens after a restart, before the first scrape. The counter then shows no increase.
      - alert: LeatUncleanElection
        expr: increase(leat_unclean_elections_total[1h]) > 0 or (leat_unclean_elections_total > 0 unless leat_unclean_elections_total offset 1h > 0)
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} has elected leaders that may lack committed records"
          description: "Its log names the partitions. Start the absent brokers with their disks. If they have more records, they keep them."
      - alert: LeatDamagedPartitions
        expr: leat_partitions_failed > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} has damaged partitions that no other replica has replaced"
          description: "Start the brokers with the other replicas. If there are none, stop this broker and run `leat log repair`."
      - alert: LeatDamageFound
        expr: increase(leat_verification_damage_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} has found damaged records"
          description: "Check its disk. `leat partition verify` shows whether the partition in its log is repaired."
      - alert: LeatDiskFailed
        expr: leat_directory_damaged > 0 or leat_disk_hung > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} cannot use its disk"
          description: "Repair or replace the disk, and restart the broker."
      - alert: LeatUnderMinISR
        expr: leat_partitions_under_min_isr > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} rejects writes with acks=all, because too few replicas are in sync"
          description: "Start the brokers that are down."
      - alert: LeatUnderReplicated
        expr: leat_partitions_under_replicated > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} leads partitions that lack replicas"
          description: "Start the brokers that are down, and read the logs of those that do not catch up."
