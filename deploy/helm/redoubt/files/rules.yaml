# Alert rules for Redoubt. `promtool check rules` reads this file, and the chart makes a PrometheusRule of it.
# A target counts as Redoubt by the name of its job, or by a metric that Redis lacks. The chart puts the labels of its release into the braces.
groups:
  - name: redoubt
    rules:
      - alert: RedoubtDown
        expr: up{job=~".*redoubt.*"} == 0 or (up{} == 0 and on (job, instance) last_over_time(redoubt_memory_limit_bytes{}[1d]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Redoubt at {{ $labels.instance }} does not answer"
          description: "Look at the pod's or the unit's log. The other nodes of a deployment go on while more than half of them are there."
          runbook: "docs/recovery.md#a-node-is-down"
      - alert: RedoubtGone
        expr: count by (namespace, job) (last_over_time(up{job=~".*redoubt.*"}[1d]) or last_over_time(redoubt_memory_limit_bytes{}[1d])) unless count by (namespace, job) (up{})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus finds no node of {{ or $labels.job $labels.service }}"
          description: "All pods are gone, or cannot be scheduled. Look at the events of the StatefulSet."
          runbook: "docs/recovery.md#a-node-is-down"
      - alert: RedoubtSlotsLackMemory
        expr: redoubt_ha_slots_lacking_bytes{} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The slots of {{ $labels.instance }} cannot move: the other shards lack {{ $value | humanize1024 }}B"
          description: "Raise maxmemory or scale up again, before the grace period of a leaving pod ends."
          runbook: "docs/cluster.md#fewer-nodes"
      - alert: RedoubtNoPrimary
        expr: sum by (namespace, job) (redoubt_ha_serving{}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no primary: writes are refused"
          description: "A majority of the nodes must reach each other. 'redis-cli INFO ha' on each node tells whom it hears."
          runbook: "docs/recovery.md#no-primary"
      - alert: RedoubtWritesStopped
        expr: redoubt_writes_stopped{} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The primary {{ $labels.instance }} runs no writes ({{ $labels.cause }})"
          description: "{{ $labels.remedy }}"
          runbook: "docs/recovery.md#writes-that-do-not-run"
      - alert: RedoubtWritesLost
        expr: max by (namespace, job) (redoubt_ha_recent_loss{}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} may have lost acknowledged writes within the last day"
          description: "Check the data, and restore a backup if keys are missing. CONFIG SET ha-last-loss-time 0 ends this alert."
          runbook: "docs/recovery.md#lost-writes"
      - alert: RedoubtShardLost
        expr: max by (namespace, job) ((redis_cluster_slots_pfail{} + redis_cluster_slots_fail{}) and redoubt_ha_majority{} == 1) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} slots of {{ $labels.job }} have no server: their keys are not answered"
          description: "All nodes of a shard are down, or those that are left lack acknowledged writes. Start them again. The status page of any other node names them."
          runbook: "docs/recovery.md#a-shard-is-lost"
      - alert: RedoubtZoneLossNotSurvived
        expr: max by (namespace, job) (redoubt_ha_survives_zone_loss{} and redoubt_ha_zones{} > 1) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} would stop if it lost one of its zones"
          description: "One zone has a majority of the votes, or the copies that a shard needs. INFO ha lists them. It takes three zones."
          runbook: "docs/membership.md#zones"
      - alert: RedoubtStandbyBehind
        expr: redoubt_ha_follow_lag_seconds{} > 30 or redoubt_ha_follow_ok{} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.instance }} does not keep up with its source"
          description: "An unplanned switch would lose writes or users. 'redoubt-server status' names the cause."
          runbook: "docs/standby.md#watching-it"
      - alert: RedoubtNodeUnfit
        expr: redoubt_ha_fit{} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is alive, but cannot do all its work"
          description: "Another failure may stop writes. 'redoubt-server status' names the cause."
          runbook: "docs/failures.md#a-sick-machine"
      - alert: RedoubtClockWrong
        expr: redoubt_ha_clock_wrong{} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is far from those of the other nodes"
          description: "Keys would expire at the wrong time if it took over. Check the time service of its machine."
          runbook: "docs/membership.md#clocks"
      - alert: RedoubtCopiesDiffer
        expr: redoubt_ha_verify_differing_slots{} > 0 or increase(redoubt_ha_verify_mismatches_total{}[1h]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The copies of the shard of {{ $labels.instance }} have differed"
          description: "Its log names the slots, and the node that is repaired. With two copies nothing is overwritten."
          runbook: "docs/repair.md#copies-that-differ"
      - alert: RedoubtCopiesNotCompared
        expr: time() - (redoubt_ha_verify_last_timestamp_seconds{} > 0) > 172800
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The data of {{ $labels.instance }} have not been compared for two days"
          description: "Run 'redoubt-server verify', which says why a pass does not end."
          runbook: "docs/repair.md#copies-that-differ"
      - alert: RedoubtCopyLost
        expr: redoubt_ha_copy_lost{} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The files of {{ $labels.instance }} are damaged, and it has no new copy yet"
          description: "ha_damage of INFO ha names the file. The disk needs room for a snapshot beside the damaged files."
          runbook: "docs/repair.md#damaged-data-files"
      - alert: RedoubtNoMajority
        expr: redoubt_ha_majority{} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not reach a majority of its deployment"
          description: "It serves nothing until it does. Check the network between the nodes' ports (the client port + 10000)."
          runbook: "docs/recovery.md#no-primary"
      - alert: RedoubtNotInSync
        expr: redoubt_ha_in_sync_nodes{} < redoubt_ha_shard_nodes{} and redoubt_ha_serving{} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} nodes have all data that {{ $labels.instance }} serves"
          description: "Another failure may stop writes. 'redis-cli INFO ha' tells which node lags behind, and its log why."
          runbook: "docs/recovery.md#a-replica-stays-behind"
      - alert: RedoubtFailsOverOften
        expr: increase(redoubt_ha_unplanned_failovers_total{}[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has lost a primary {{ $value | printf \"%.0f\" }} times within an hour"
          description: "The status page tells why each time. Too little CPU makes a node look dead."
          runbook: "docs/sizing.md#cpu"
      - alert: RedoubtMemoryHigh
        expr: (redis_memory_used_bytes{} / redis_memory_max_bytes{} > 0.9 and redis_memory_max_bytes{} > 0) and on (job, instance) (up{job=~".*redoubt.*"} or redoubt_memory_limit_bytes{})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 90% of maxmemory"
          description: "Soon keys are evicted, or writes refused, as maxmemory-policy says."
          runbook: "docs/sizing.md#memory"
      - alert: RedoubtDiskRefuses
        expr: (redis_rdb_last_bgsave_status{} == 0 or redis_aof_last_write_status{} == 0) and on (job, instance) (up{job=~".*redoubt.*"} or redoubt_memory_limit_bytes{})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not take what is written"
          description: "It may be full. The log names the file and the error."
          runbook: "docs/sizing.md#disk"
      - alert: RedoubtJobFails
        expr: redoubt_job_failed{} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The background job {{ $labels.task }} fails on {{ $labels.instance }}"
          description: "redoubt-server status names the effect, and the log names the cause."
          runbook: "docs/monitoring.md#background-jobs"
      - alert: RedoubtClientsNearLimit
        expr: (redis_connected_clients{} / redis_config_maxclients{} > 0.9) and on (job, instance) (up{job=~".*redoubt.*"} or redoubt_memory_limit_bytes{})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has more than 90% of the clients that it may have"
          description: "Look for programs that do not close their connections, or raise maxclients."
          runbook: "docs/sizing.md#connections"
      - alert: RedoubtCertificateEnds
        expr: redoubt_tls_certificate_expires_seconds{} < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} is good for {{ $value | humanizeDuration }} only"
          description: "Replace its files. The server reads them again by itself."
          runbook: "docs/security.md#renewing-a-certificate"
