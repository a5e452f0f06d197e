# Prometheus alerting rules for Lacewing. Add this file to rule_files in prometheus.yml.
#
# The rules work with any job name. Severity "critical" means that clients are being rejected or acknowledged messages
# are being lost, "warning" needs attention soon, and "info" can be normal. `lacewing ctl alerts` shows the details.
#
# A rule about an effect is silent while the rule about its cause is active. For that, give each cluster a job name of its own.
groups:
  - name: lacewing-cluster
    rules:
      # A target counts as a Lacewing node if it served Lacewing's metrics within the last day.
      - alert: LacewingNodeDown
        expr: up == 0 and on (job, instance) last_over_time(lacewing_raft_has_leader[1d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} is down
          description: Prometheus cannot scrape the node. Without replication, its sessions and queued messages are unavailable until it returns.

      # This covers network partitions, and nodes that service discovery has removed from the targets.
      - alert: LacewingPeerDown
        expr: >-
          lacewing_alarms{name="node_down"} > 0
          unless on (job, instance) lacewing_raft_has_leader == 0
          unless on (job, instance) lacewing_alarms{name="node_down"} <= on (job) group_left ()
          count by (job) (up == 0 and on (job, instance) last_over_time(lacewing_raft_has_leader[1d]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} cannot reach another node
          description: Run `lacewing ctl cluster status` to see which node is down, and check the network between the nodes.

      - alert: LacewingNoLeader
        expr: lacewing_raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} has no cluster leader
          description: Settings, users and bans cannot be changed. Check that a quorum of nodes is running and connected.

      - alert: LacewingSessionsLost
        expr: >-
          sum without (name, severity) (lacewing_alarms{name="sessions_lost"}) > 0
          or increase(lacewing_messages_lost_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} has given up persistent sessions
          description: Their home node stayed down for longer than cluster.takeover.wait_home, or was removed. Their messages are lost.

  - name: lacewing-replication
    rules:
      # The delay allows for a rolling restart, during which each node's copies are briefly unreachable.
      - alert: LacewingUnderReplicated
        expr: lacewing_replication_under_replicated_homes > 0 unless on (job, instance) lacewing_alarms{name="node_down"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} sees {{ $value }} homes with too few copies
          description: The loss of another node can make sessions unavailable or lose them. Run `lacewing ctl cluster status`, and check the copies that are missing or lag behind.

      - alert: LacewingHomeUnavailable
        expr: >-
          sum without (state) (lacewing_replication_homes{state="down"})
          + sum without (state) (lacewing_replication_homes{state="adopting"}) > 0
          and lacewing_replication_wanted_copies > 1
          unless on (job, instance) lacewing_raft_has_leader == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} sees replicated sessions that no node serves
          description: Their clients cannot connect. Run `lacewing ctl cluster status`, and check that a quorum of the copies is reachable.

  - name: lacewing-messages
    rules:
      - alert: LacewingQueuesOverflowing
        expr: sum without (severity) (lacewing_alerts{kind="queue_full"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Queues on {{ $labels.instance }} are full and dropping messages
          description: Run `lacewing ctl alerts` to find the clients and their limits. Raise those limits, or end their sessions.

      - alert: LacewingSlowConsumers
        expr: >-
          sum without (kind, severity) (lacewing_alerts{kind="slow_consumer"}) > 0
          or rate(emqx_output_dropped[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Subscribers on {{ $labels.instance }} are not keeping up
          description: Their messages are piling up or being dropped. Run `lacewing ctl top` to find the clients.

      # As in EMQ, the first counter includes messages that had no subscriber. The threshold is below one message in five minutes.
      - alert: LacewingMessagesDropped
        expr: rate(emqx_messages_dropped[5m]) - rate(emqx_messages_no_subscribers[5m]) > 0.001 and on (job, instance) lacewing_raft_has_leader
        for: 15m
        labels: {severity: info}
        annotations:
          summary: Lacewing node {{ $labels.instance }} is dropping {{ $value | humanize }} messages per second
          description: The messages were denied, or did not fit in a queue. See `lacewing ctl events --kind dropped`.

      - alert: LacewingConnectorDown
        expr: lacewing_connector_running == 0 and lacewing_connector_queue > 0 or lacewing_connector_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} on {{ $labels.instance }} is not working
          description: The remote system is unreachable or rejects everything, or the connector is stopped. Run `lacewing ctl alerts`.

      - alert: LacewingConnectorDropping
        expr: increase(lacewing_connector_dropped_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} on {{ $labels.instance }} is dropping messages
          description: Its queue is full, or the remote system is rejecting messages.

  - name: lacewing-resources
    rules:
      - alert: LacewingAPIOverloaded
        expr: rate(lacewing_http_requests_rejected_total[2m]) > 0 unless on (job, instance) lacewing_raft_has_leader == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The listener {{ $labels.listener }} on {{ $labels.instance }} is rejecting API requests
          description: Too many requests are in progress. Send fewer at a time, spread them over the nodes, or raise max_clients.

      # A store also rejects messages without a quorum, which is not a fault of its disk.
      - alert: LacewingStoreRejecting
        expr: lacewing_store_refusing == 1 and on (job, instance) lacewing_alerts{kind=~"disk_full|disk_fault"} > 0
        labels: {severity: critical}
        annotations:
          summary: The message store on {{ $labels.instance }} is rejecting messages
          description: The store or its disk is full, or the disk has failed. Messages that must be persisted are rejected.

      - alert: LacewingStoreNearlyFull
        expr: >-
          (sum without (kind, severity) (lacewing_alerts{kind="disk_full"}) > 0
          or lacewing_store_bytes / (lacewing_store_max_bytes > 0) > 0.8)
          unless lacewing_store_refusing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The message store or disk on {{ $labels.instance }} is nearly full
          description: The largest queues and streams drop or reject messages. Find them with lacewing ctl top --by disk, free disk space, or raise store.max_bytes.

      - alert: LacewingMemoryLimit
        expr: lacewing_alarms{name="memory_limit"} > 0
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} is near its memory limit
          description: The largest users of memory cannot grow. Find them with lacewing ctl top --by memory, or give the node more memory.

      # A short-lived certificate is always within these limits. It is renewed with at least a quarter of its lifetime left.
      - alert: LacewingCertificateExpiring
        expr: >-
          lacewing_certificate_expiry_timestamp_seconds - time() < 14 * 86400 > 86400
          unless lacewing_certificate_expiry_timestamp_seconds - time() > lacewing_certificate_lifetime_seconds / 5
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: Replace the certificate files and reload them.

      - alert: LacewingCertificateExpired
        expr: >-
          lacewing_certificate_expiry_timestamp_seconds - time() <= 86400
          unless lacewing_certificate_expiry_timestamp_seconds - time() > lacewing_certificate_lifetime_seconds / 6
        labels: {severity: critical}
        annotations:
          summary: The certificate of {{ $labels.listener }} on {{ $labels.instance }} has expired or expires within a day
          description: Clients that verify an expired certificate cannot connect. Replace the certificate files and reload them.

      - alert: LacewingLogLinesDropped
        expr: increase(lacewing_log_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Lacewing node {{ $labels.instance }} is dropping log lines
          description: The log output is blocked, too slow or failing. Check the log collector, or lower the log verbosity.

  - name: lacewing-backups
    rules:
      - alert: LacewingBackupFailed
        expr: lacewing_alarms{name="backup_failed"} > 0
        labels: {severity: warning}
        annotations:
          summary: The last full backup through {{ $labels.instance }} failed
          description: Run `lacewing ctl alarms` for the cause, and repeat the backup.

      # This expects a daily backup, and applies for a month after the last one. A node forgets the time when it restarts.
      # If several clusters share a job name, add the label that tells them apart.
      - alert: LacewingBackupOverdue
        expr: time() - (max by (job) (max_over_time(lacewing_backup_last_success_timestamp_seconds[30d])) > 0) > 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: The last complete backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old
          description: Check the job that runs `lacewing ctl backup --full`.

  - name: lacewing-alerts
    rules:
      # A catch-all for the node's own critical alerts, except those that a rule above reports.
      - alert: LacewingCriticalAlert
        expr: >-
          (lacewing_alerts{severity="critical",kind!~"alarm|node_away|no_majority|disk_full|memory_high|certificate_ends|queue_full|slow_consumer"} > 0
          or lacewing_alarm_alerts{severity="critical",name!~"under_replicated|adoption_stalled|sessions_lost|outbox_drops"}
          or lacewing_alarm_alerts{name="replication_no_quorum"})
          unless (lacewing_alerts{kind="disk_fault"} and on (job, instance) lacewing_store_refusing == 1)
          unless (lacewing_alarm_alerts{name="replication_no_quorum"} and on (job, instance) lacewing_raft_has_leader == 0)
          unless (lacewing_alerts{kind="plugin_unhealthy"} <= on (job, instance) group_left () sum by (job, instance) (lacewing_connector_failing))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} reports a critical {{ or $labels.name $labels.kind }} alert
          description: Run `lacewing ctl alerts`, or open the console's overview, for the details.

      # The same for alarms that are warnings.
      - alert: LacewingAlarm
        expr: lacewing_alarm_alerts{severity="warning",name!~"backup_failed|under_replicated|replication_no_quorum"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Lacewing node {{ $labels.instance }} has the alarm {{ $labels.name }}
          description: Run `lacewing ctl alarms` for the details.
