# Prometheus alerting rules for Lacewing. Add this file to rule_files in prometheus.yml.
#
# The rules work with any job name. Severity "critical" means that clients are being rejected or acknowledged messages
# are being lost, "warning" needs attention soon, and "info" can be normal. `lacewing ctl alerts` shows the details.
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

      # This also covers network partitions, and nodes that service discovery has removed from the targets.
      - alert: LacewingPeerDown
        expr: lacewing_alarms{name="node_down"} > 0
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
        expr: lacewing_replication_under_replicated_homes > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} sees {{ $value }} homes with too few copies
          description: The loss of another node can make sessions unavailable or lose them. Run `lacewing ctl cluster status`, and restart or replace the missing node.

      - alert: LacewingHomeUnavailable
        expr: >-
          sum without (state) (lacewing_replication_homes{state="down"})
          + sum without (state) (lacewing_replication_homes{state="adopting"}) > 0
          and lacewing_replication_wanted_copies > 1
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

      # As in EMQ, this counter includes messages that had no subscriber. Remove the rule if that is normal for you.
      - alert: LacewingMessagesDropped
        expr: rate(emqx_messages_dropped[5m]) > 0 and on (job, instance) lacewing_raft_has_leader
        for: 15m
        labels: {severity: info}
        annotations:
          summary: Lacewing node {{ $labels.instance }} is dropping {{ $value | humanize }} messages per second
          description: The messages had no subscriber, were denied, or did not fit in a queue. See `lacewing ctl events --kind dropped`.

      - alert: LacewingConnectorDown
        expr: lacewing_connector_running == 0 and lacewing_connector_queue > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} on {{ $labels.instance }} is not sending its queue
          description: The remote system is unreachable or rejects everything, or the connector is stopped. Run `lacewing ctl alerts`.

      - alert: LacewingConnectorDropping
        expr: increase(lacewing_connector_dropped_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} on {{ $labels.instance }} is dropping messages
          description: Its queue is full, or the remote system is rejecting messages.

  - name: lacewing-resources
    rules:
      - alert: LacewingStoreRejecting
        expr: lacewing_store_refusing == 1
        labels: {severity: critical}
        annotations:
          summary: The message store on {{ $labels.instance }} is rejecting messages
          description: The store or its disk is full, or the disk has failed. Messages that must be persisted are rejected.

      - alert: LacewingStoreNearlyFull
        expr: >-
          sum without (kind, severity) (lacewing_alerts{kind="disk_full"}) > 0
          or lacewing_store_bytes / (lacewing_store_max_bytes > 0) > 0.8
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
      # A catch-all for the node's own critical alerts. It can fire together with a more specific rule above.
      - alert: LacewingCriticalAlert
        expr: lacewing_alerts{severity="critical"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Lacewing node {{ $labels.instance }} reports a critical {{ $labels.kind }} alert
          description: Run `lacewing ctl alerts`, or open the console's overview, for the details.

      # The same for alarms that are warnings.
      - alert: LacewingAlarm
        expr: lacewing_alerts{kind="alarm",severity="warning"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Lacewing node {{ $labels.instance }} has {{ $value }} active alarms
          description: Run `lacewing ctl alarms` for the details.
