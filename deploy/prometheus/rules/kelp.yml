# Alerts for clusters of Kelp. Each has a part in docs/operations/monitoring.md that says what to do.
# `critical` wants a person now; `warning` wants one today.
#
# A job is a cluster. The names of jobs are expected to begin with "kelp". The external label `kelp_docs` of Prometheus
# says where people read the pages of this repository.
#
# A node that was removed from its cluster may stay among the targets of Prometheus for a while. What is down is a
# member only if fewer targets answer than there are members.
#
# A product with `kelp_raft_term ^ 0`, which is 1, gives a series the label `group`: the shard of its node.

groups:
  - name: kelp-cluster
    rules:
      - alert: KelpNodeDown
        expr: |
          up{job=~"kelp.*"} == 0
          unless on (job) (
            sum by (job) (up{job=~"kelp.*"}) >= (
              max by (job) (sum by (job, instance) (kelp_shard_nodes))
              or max by (job) (sum by (job, instance) (kelp_raft_members))
            )
          )
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} does not answer"
          description: "Prometheus has not reached it for 30 seconds. The others go on while a majority is up."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpnodedown"

      - alert: KelpMajorityDown
        expr: |
          sum by (job) (up{job=~"kelp.*"}) <= (
            max by (job) (sum by (job, instance) (kelp_shard_nodes{role="member"}))
            or max by (job) (sum by (job, instance) (kelp_raft_members))
            or count by (job) (up{job=~"kelp.*"})
          ) / 2
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "Most nodes of {{ $labels.job }} do not answer"
          description: "Only {{ $value }} nodes answer Prometheus. Without a majority writes and linearizable reads are refused."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpmajoritydown"

      # The other shards know of one that has no node left.
      - alert: KelpShardDown
        expr: |
          (count by (job, group) (kelp_raft_term) or 0 * max by (job, group) (kelp_shard_nodes))
          <= max by (job, group) (kelp_shard_nodes{role="member"}) / 2
          and on (job) count by (job) (max by (job, group) (kelp_shard_nodes)) > 1
          or min by (job, group) (kelp_shard_slots{state="suspended"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Shard {{ $labels.group }} of {{ $labels.job }} does not serve all its slots"
          description: "Half of its nodes do not answer, or a split or a recovery has suspended slots. `kelp shard list` shows which."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpsharddown"

      - alert: KelpNoLeader
        expr: max by (job, group) (kelp_raft_role{role="leader"}) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: "No node that answers leads group {{ $labels.group }}: writes and linearizable reads are refused."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpnoleader"

      # Voters that follow a leader, beside half of all voters: with one node less there is no majority.
      - alert: KelpQuorumAtRisk
        expr: |
          count by (job, group) (
            kelp_raft_leader_contact_seconds < 5
            and on (job, instance, group) (kelp_raft_role{role=~"leader|follower"} == 1)
          )
          <= on (job, group) floor(max by (job, group) (kelp_raft_members{role="voter"}) / 2) + 1
          and on (job, group) max by (job, group) (kelp_raft_members{role="voter"}) >= 3
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} would lose its majority with the next node"
          description: "Only {{ $value }} voters of group {{ $labels.group }} follow the leader. One more failure stops writes."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpquorumatrisk"

      - alert: KelpElections
        expr: max by (job, group) (changes(kelp_raft_term[15m])) > 4
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} keeps electing leaders"
          description: "The term of group {{ $labels.group }} has changed {{ $value }} times within 15 minutes. Each election stops writes for about a second."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpelections"

      - alert: KelpNodeRestarts
        expr: changes(kelp_node_start_timestamp_seconds[30m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} keeps restarting"
          description: "It has started {{ $value }} times within 30 minutes; its log says why it ended."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpnoderestarts"

      - alert: KelpReplicationLag
        expr: max by (job, group, peer) (kelp_raft_replication_lag_entries) > 10000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.peer }} of {{ $labels.job }} lags behind the leader"
          description: "It lacks {{ $value }} entries of group {{ $labels.group }}, for two minutes. Until it has caught up it does not count as a spare."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpreplicationlag"

      - alert: KelpApplyLag
        expr: kelp_raft_apply_lag_entries > 1000
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} is late with applying"
          description: "{{ $value }} committed entries are not applied yet. Reads on this node wait, and time out."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpapplylag"

      - alert: KelpSlowApply
        expr: increase(kelp_raft_slow_applies_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} needed more than a second to apply an entry"
          description: "Its reads and writes waited meanwhile. The node's log names the commands."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpslowapply"

      # Followers may do without a connection with each other. Not while a node is down: KelpNodeDown says so.
      - alert: KelpLinkCut
        expr: |
          kelp_peer_connected == 0
          and on (job, instance) (kelp_raft_role{role="leader"} == 1)
          unless on (job) (
            sum by (job) (up{job=~"kelp.*"}) < (
              max by (job) (sum by (job, instance) (kelp_shard_nodes))
              or max by (job) (sum by (job, instance) (kelp_raft_members))
            )
          )
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.job }} has no connection with node {{ $labels.peer }}"
          description: "Both nodes run, but no TCP connection between them is open in either direction."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelplinkcut"

      - alert: KelpPeersRefused
        expr: increase(kelp_peer_refusals_total{reason=~"cluster|target|identity|emptied"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} refuses a peer: {{ $labels.reason }}"
          description: "A node with a certificate of another cluster or node, or with an emptied directory, wants to take part."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelppeersrefused"

      # The others know of it; the node itself is down.
      - alert: KelpQuarantined
        expr: max by (job, peer) (kelp_peer_quarantined) == 1
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.peer }} of {{ $labels.job }} has stopped: its data cannot be trusted"
          description: "Its disk gave back other bytes than were written, or none, or it held something else than the others. It does not start again on this directory; the others hold its data, with one spare less."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpquarantined"

      - alert: KelpReplicasDiffer
        expr: kelp_raft_differing_members > 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} holds other data than {{ $value }} of the others"
          description: "No majority of the voters agrees, so nobody can tell which replica is right. All go on."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpreplicasdiffer"

      - alert: KelpHeartbeatsBlocked
        expr: kelp_heartbeat_blocked == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "No UDP comes from node {{ $labels.peer }} to node {{ $labels.instance }} of {{ $labels.job }}"
          description: "Both are connected over TCP, but heartbeats do not arrive. The cluster works, with one hint less about who is alive."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpheartbeatsblocked"

      - alert: KelpHeartbeatsLost
        expr: |
          kelp_heartbeat_lost_ratio > 0.2
          unless on (job, instance, peer) (kelp_heartbeat_blocked == 1 or kelp_peer_connected == 0)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} loses heartbeats of node {{ $labels.peer }}"
          description: "{{ $value | humanizePercentage }} of the last hundred did not arrive. TCP hides such losses, as slowness."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpheartbeatslost"

      - alert: KelpHeartbeatsForged
        expr: increase(kelp_heartbeat_refused_total{reason="mac"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} receives forged heartbeats"
          description: "They name a key of the cluster and have a wrong MAC. They have no effect."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpheartbeatsforged"

      - alert: KelpClockOffset
        expr: abs(kelp_node_clock_ahead_seconds) > 0.1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clock of node {{ $labels.instance }} of {{ $labels.job }} is wrong"
          description: "It differs by {{ $value | humanizeDuration }} from most others. Deadlines that are dates go by the clocks of a majority."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpclockoffset"

      - alert: KelpLogGrows
        expr: kelp_raft_log_bytes > 2 * 1024 * 1024 * 1024
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The Raft log of node {{ $labels.instance }} of {{ $labels.job }} grows"
          description: "It keeps {{ $value | humanize1024 }}B of entries, for ten minutes: a flush or a transfer to a peer holds them."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelploggrows"

      - alert: KelpSnapshotsRepeat
        expr: max by (job) (sum by (job, group) (increase(kelp_raft_snapshots_sent_total[30m]))) > 5
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} sends snapshot after snapshot"
          description: "More than five within half an hour: a member falls behind again as soon as it has caught up."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpsnapshotsrepeat"

  - name: kelp-clients
    rules:
      - alert: KelpErrors
        expr: |
          sum by (job) (
            rate(kelp_client_requests_total{status=~"no_leader|overloaded|unavailable|outcome_unknown"}[5m])
            or rate(kelp_resp_failures_total{status=~"no_leader|overloaded|unavailable|outcome_unknown"}[5m])
          ) / sum by (job) (rate(kelp_client_requests_total[5m]) or rate(kelp_resp_commands_total[5m])) > 0.01
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} fails {{ $value | humanizePercentage }} of its requests"
          description: "Requests that were not executed, or whose outcome is unknown, over five minutes. Faults of clients do not count."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelperrors"

      - alert: KelpSlowRequests
        expr: |
          histogram_quantile(0.99, sum by (job, op, le) (
            rate(kelp_client_request_duration_seconds_bucket{op=~"get|scan|put|delete|cas|incr|expire|batch|txn"}[5m])
          )) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is slow with {{ $labels.op }}"
          description: "One of a hundred takes longer than {{ $value | humanizeDuration }}, over five minutes."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpslowrequests"

      - alert: KelpClientsTurnedAway
        expr: sum by (job, instance) (rate(kelp_client_refused_connections_total{reason=~"full|crowded"}[5m])) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} turns clients away"
          description: "As many clients as it takes are connected, or too many open connections without saying hello."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpclientsturnedaway"

      - alert: KelpMemoryShort
        expr: sum by (job, instance) (increase(kelp_memory_shortages_total[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} lacks memory for its clients"
          description: "It has refused requests or closed connections to stay below its ceiling. Its log names the closed clients."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpmemoryshort"

      - alert: KelpClientsRefused
        expr: |
          sum by (job, instance, reason) (
            increase(kelp_client_refused_connections_total{reason!~"full|crowded"}[10m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} refuses clients: {{ $labels.reason }}"
          description: "Its log says who they are. An expired certificate stops a program that worked until today."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpclientsrefused"

      - alert: KelpLoginsRefused
        expr: |
          sum by (job, port, result) (
            rate(kelp_logins_total{result!~"ok|no_credential|unconfirmed"}[2m])
          ) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} refuses logins on the {{ $labels.port }} port: {{ $labels.result }}"
          description: "For five minutes. The logs of the nodes have the addresses."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelploginsrefused"

      - alert: KelpClusterOpen
        expr: |
          max by (job, user) (
            kelp_access_exposed == 1 and on (job, instance) kelp_node_uptime_seconds > 3600
          )
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is open to other hosts as the user {{ $labels.user }}"
          description: "Authentication is off. `kelp status` lists the clients that have no user of their own."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpclusteropen"

      # Many fast reads must not hide slow writes. The second half also sees other commands.
      - alert: KelpSlowRedis
        expr: |
          histogram_quantile(0.99, sum by (job, kind, le) (
            rate(kelp_node_request_duration_seconds_bucket{port="redis"}[5m])
          )) > 0.5
          or on (job) histogram_quantile(0.99, sum by (job, le) (
            rate(kelp_resp_command_duration_seconds_bucket[5m])
          )) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is slow with Redis {{ or $labels.kind \"command\" }}s"
          description: "One of a hundred takes longer than {{ $value | humanizeDuration }}, over five minutes."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpslowredis"

  - name: kelp-storage
    rules:
      - alert: KelpDiskDoubtful
        expr: increase(kelp_storage_rereads_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The disk of node {{ $labels.instance }} of {{ $labels.job }} needs a second look"
          description: "Reads failed or gave wrong bytes within the last hour, and were right when they were repeated."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpdiskdoubtful"

      - alert: KelpDiskFull
        expr: kelp_storage_disk_full == 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "The disk of node {{ $labels.instance }} of {{ $labels.job }} is full"
          description: "Less is free than the node keeps for itself. Data is taken while a majority has space."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpdiskfull"

      - alert: KelpSlowSync
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(kelp_storage_wal_sync_duration_seconds_bucket[5m])
          )) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of node {{ $labels.instance }} of {{ $labels.job }} syncs slowly"
          description: "One sync of a hundred takes longer than {{ $value | humanizeDuration }}. Every write waits for syncs; near the election time the leader loses its leadership."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpslowsync"

      - alert: KelpStuckSync
        expr: kelp_storage_wal_sync_running_seconds > 2
        for: 5s
        labels: { severity: critical }
        annotations:
          summary: "The disk of node {{ $labels.instance }} of {{ $labels.job }} does not answer"
          description: "One sync has been running for {{ $value | humanizeDuration }}."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpstucksync"

      - alert: KelpMemtablesPile
        expr: kelp_storage_memtables{state="frozen"} >= 4
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} cannot flush as fast as it is written to"
          description: "{{ $value }} frozen memtables wait, for a minute. With two more, writes wait too."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpmemtablespile"

      - alert: KelpFlushFails
        expr: increase(kelp_storage_flush_failures_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} cannot write a table"
          description: "Flushes have failed within ten minutes and are tried again. Until one succeeds, memory and log grow."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpflushfails"

      - alert: KelpCompactionDebt
        expr: kelp_storage_compaction_debt_bytes > 4 * 1024 * 1024 * 1024
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} is late with compaction"
          description: "{{ $value | humanize1024 }}B are still to be moved, for a quarter of an hour. Reads get slower, and the disk holds more than it need."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpcompactiondebt"

      - alert: KelpStalls
        expr: increase(kelp_storage_stalls_total[5m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} makes writes wait"
          description: "Several times within five minutes writes stalled: flush or compaction is slower than the load."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpstalls"

      - alert: KelpDiskLow
        expr: kelp_storage_disk_free_bytes < 2 * 1024 * 1024 * 1024
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of node {{ $labels.instance }} of {{ $labels.job }} is almost full"
          description: "{{ $value | humanize1024 }}B are left."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpdisklow"

      - alert: KelpDiskFills
        expr: |
          predict_linear(kelp_storage_disk_free_bytes[1h], 6 * 3600) < 0
          and kelp_storage_disk_free_bytes < 50 * 1024 * 1024 * 1024
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of node {{ $labels.instance }} of {{ $labels.job }} will be full within six hours"
          description: "So says the last hour, if it goes on like this."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpdiskfills"

  - name: kelp-node
    rules:
      # A short-lived certificate counts only in the last part of its lifetime.
      - alert: KelpCertificateExpires
        expr: |
          kelp_node_certificate_expiry_timestamp_seconds - time() < 30 * 86400
          unless kelp_node_certificate_expiry_timestamp_seconds - time() >= kelp_node_certificate_lifetime_seconds / 4
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of node {{ $labels.instance }} of {{ $labels.job }} expires"
          description: "It is valid for another {{ $value | humanizeDuration }}. After that the node is cut off from its peers."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpcertificateexpires"

      - alert: KelpCertificateExpiresNow
        expr: |
          kelp_node_certificate_expiry_timestamp_seconds - time() < 2 * 86400
          unless kelp_node_certificate_expiry_timestamp_seconds - time() >= kelp_node_certificate_lifetime_seconds / 10
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The certificate of node {{ $labels.instance }} of {{ $labels.job }} is about to expire"
          description: "It is valid for another {{ $value | humanizeDuration }}. After that the node is cut off from its peers."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpcertificateexpiresnow"

      - alert: KelpCaExpires
        expr: |
          kelp_node_tls_expiry_timestamp_seconds{certificate=~"cluster_ca|client_ca"} - time() < 30 * 86400
          unless kelp_node_tls_expiry_timestamp_seconds - time() >= kelp_node_tls_lifetime_seconds / 4
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A CA that node {{ $labels.instance }} of {{ $labels.job }} trusts expires"
          description: "After that the node refuses the certificates that it has issued. `kelp certs list` names it."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpcaexpires"

      # ACME clients and cert-manager renew 30 days before the end.
      - alert: KelpPortCertificateExpires
        expr: |
          kelp_node_tls_expiry_timestamp_seconds{certificate="client_ports"} - time() < 14 * 86400
          unless kelp_node_tls_expiry_timestamp_seconds - time() >= kelp_node_tls_lifetime_seconds / 4
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of the client ports of node {{ $labels.instance }} of {{ $labels.job }} expires"
          description: "After that clients refuse the node. It is the one in `client_certs`."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpportcertificateexpires"

      - alert: KelpCertificateFilesRefused
        expr: kelp_node_tls_files_refused == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} cannot use its certificate files"
          description: "It keeps the earlier ones, but may not start again. Its log has the reason."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpcertificatefilesrefused"

      # A target that hangs shows only in the age of the archive. A break is over when its backup is complete.
      - alert: KelpBackupFails
        expr: |
          max by (job) (kelp_backup_failing) == 1
          or time() - max by (job) (kelp_backup_archive_timestamp_seconds) > 300
          or time() - min by (job) (max by (job, group) (
            kelp_backup_archive_timestamp_seconds * on (job, instance) group_left (group) (kelp_raft_term ^ 0)
          )) > 300
          or time() - min by (job) (max by (job, group) (
            kelp_backup_restorable_timestamp_seconds * on (job, instance) group_left (group) (kelp_raft_term ^ 0)
          )) > 600
          or sum by (job) (increase(kelp_backup_archive_breaks_total[15m])) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The backups of {{ $labels.job }} fail"
          description: "Recent writes cannot be restored. `kelp status` shows the cause."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpbackupfails"

      # Nodes forget at a restart when a client has copied them; Prometheus remembers for a week.
      - alert: KelpBackupOld
        expr: |
          time() - max by (job) (last_over_time(kelp_node_last_backup_timestamp_seconds[7d])) > 2 * 86400
          or time() - min by (job) (max by (job, group) (
            last_over_time(kelp_node_last_backup_timestamp_seconds[7d]) * on (job, instance) group_left (group) (kelp_raft_term ^ 0)
          )) > 2 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The last backup of {{ $labels.job }} is old"
          description: "It was complete {{ $value | humanizeDuration }} ago."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpbackupold"

      - alert: KelpDescriptors
        expr: process_open_fds{job=~"kelp.*"} / process_max_fds{job=~"kelp.*"} > 0.8
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of {{ $labels.job }} is short of file descriptors"
          description: "{{ $value | humanizePercentage }} of those that the system allows are open."
          runbook_url: "{{ $externalLabels.kelp_docs }}/docs/operations/monitoring.md#kelpdescriptors"
