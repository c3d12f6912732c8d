# Every alert of ../rules/kelp.yml, firing and not: `promtool test rules`.
# Values are `first+step x count`: one more sample per interval.

rule_files:
  - ../rules/kelp.yml

evaluation_interval: 5s

tests:
  - name: a node that does not answer
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'up{job="kelp", instance="n1"}'
        values: '1x8'
      - series: 'up{job="kelp", instance="n2"}'
        values: '1x2 0x6'
      - series: 'up{job="other", instance="n9"}'
        values: '0x8'
    alert_rule_test:
      - eval_time: 45s
        alertname: KelpNodeDown
        exp_alerts: []
      - eval_time: 60s
        alertname: KelpNodeDown
        exp_alerts: []
      - eval_time: 90s
        alertname: KelpNodeDown
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n2 }
            exp_annotations:
              summary: "Node n2 of kelp does not answer"
              description: "Prometheus has not reached it for 30 seconds. The others go on while a majority is up."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpnodedown

  - name: a member that is removed and ends, and then one that is down
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'up{job="kelp", instance="n1"}'
        values: '1x20'
      - series: 'up{job="kelp", instance="n2"}'
        values: '1x12 0x8'
      - series: 'up{job="kelp", instance="n3"}'
        values: '1x2 0x18'
      - series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="voter"}'
        values: '3 3 2x18'
      - series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="learner"}'
        values: '0x20'
      - series: 'kelp_raft_role{job="kelp", instance="n1", group="0", role="leader"}'
        values: '1x20'
      - series: 'kelp_peer_connected{job="kelp", instance="n1", peer="2"}'
        values: '1x4 0x16'
    alert_rule_test:
      - eval_time: 150s
        alertname: KelpNodeDown
        exp_alerts: []
      - eval_time: 150s
        alertname: KelpMajorityDown
        exp_alerts: []
      - eval_time: 150s
        alertname: KelpLinkCut
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, peer: "2" }
            exp_annotations:
              summary: "The leader of kelp has no connection with node 2"
              description: "Both nodes run, but no TCP connection between them is open in either direction."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelplinkcut
      - eval_time: 270s
        alertname: KelpMajorityDown
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp }
            exp_annotations:
              summary: "Most nodes of kelp do not answer"
              description: "Only 1 nodes answer Prometheus. Without a majority writes and linearizable reads are refused."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpmajoritydown

  - name: the only node of one of two shards goes down
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'up{job="kelp", instance="n1"}'
        values: '1x12'
      - series: 'up{job="kelp", instance="n2"}'
        values: '1x4 0x8'
      - series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="voter"}'
        values: '1x12'
      - series: 'kelp_raft_term{job="kelp", instance="n1", group="0"}'
        values: '1x12'
      - series: 'kelp_raft_term{job="kelp", instance="n2", group="1"}'
        values: '1x4 stale'
      - series: 'kelp_shard_nodes{job="kelp", instance="n1", group="0", role="member"}'
        values: '1x12'
      - series: 'kelp_shard_nodes{job="kelp", instance="n1", group="1", role="member"}'
        values: '1x12'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpShardDown
        exp_alerts: []
      - eval_time: 150s
        alertname: KelpShardDown
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, group: "1" }
            exp_annotations:
              summary: "Shard 1 of kelp does not serve all its slots"
              description: "Half of its nodes do not answer, or a split or a recovery has suspended slots. `kelp shard list` shows which."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpsharddown
      - eval_time: 150s
        alertname: KelpNodeDown
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n2 }
            exp_annotations:
              summary: "Node n2 of kelp does not answer"
              description: "Prometheus has not reached it for 30 seconds. The others go on while a majority is up."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpnodedown

  - name: the new node of a split is not started, and later the split is not decided
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'up{job="kelp", instance="n1"}'
        values: '1x12'
      - series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="voter"}'
        values: '1x12'
      - series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="learner"}'
        values: '1x12'
      - series: 'kelp_shard_nodes{job="kelp", instance="n1", group="0", role="member"}'
        values: '1x12'
      - series: 'kelp_shard_nodes{job="kelp", instance="n1", group="0", role="new"}'
        values: '1x12'
      - series: 'kelp_shard_slots{job="kelp", instance="n1", group="0", state="suspended"}'
        values: '0x4 8192x8'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpMajorityDown
        exp_alerts: []
      - eval_time: 90s
        alertname: KelpShardDown
        exp_alerts: []
      - eval_time: 150s
        alertname: KelpShardDown
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, group: "0" }
            exp_annotations:
              summary: "Shard 0 of kelp does not serve all its slots"
              description: "Half of its nodes do not answer, or a split or a recovery has suspended slots. `kelp shard list` shows which."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpsharddown

  - name: the archive of one of two shards hangs
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_term{job="kelp", instance="n1", group="0"}'
        values: '1x10'
      - series: 'kelp_raft_term{job="kelp", instance="n2", group="1"}'
        values: '1x10'
      - series: 'kelp_backup_archive_timestamp_seconds{job="kelp", instance="n1"}'
        values: '0+60x10'
      - series: 'kelp_backup_archive_timestamp_seconds{job="kelp", instance="n2"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: KelpBackupFails
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp }
            exp_annotations:
              summary: "The backups of kelp fail"
              description: "Recent writes cannot be restored. `kelp status` shows the cause."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpbackupfails

  - name: a node closes a client for lack of memory
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_memory_shortages_total{job="kelp", instance="n1", action="closed"}'
        values: '0x4 1x10'
      - series: 'kelp_memory_shortages_total{job="kelp", instance="n2", action="refused"}'
        values: '7x15'
    alert_rule_test:
      - eval_time: 3m
        alertname: KelpMemoryShort
        exp_alerts: []
      - eval_time: 6m
        alertname: KelpMemoryShort
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1 }
            exp_annotations:
              summary: "Node n1 of kelp lacks memory for its clients"
              description: "It has refused requests or closed connections to stay below its ceiling. Its log names the closed clients."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpmemoryshort
      - eval_time: 12m
        alertname: KelpMemoryShort
        exp_alerts: []

  - name: clients with expired certificates, and too many clients
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_client_refused_connections_total{job="kelp", instance="n1", reason="expired"}'
        values: '0x4 1x10'
      - series: 'kelp_client_refused_connections_total{job="kelp", instance="n1", reason="full"}'
        values: '0+5x14'
    alert_rule_test:
      - eval_time: 3m
        alertname: KelpClientsRefused
        exp_alerts: []
      - eval_time: 7m
        alertname: KelpClientsRefused
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, reason: expired }
            exp_annotations:
              summary: "Node n1 of kelp refuses clients: expired"
              description: "Its log says who they are. An expired certificate stops a program that worked until today."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpclientsrefused

  - name: an outdated password, a few typing errors, and clients that first try without a login
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_logins_total{job="kelp", instance="n1", port="redis", method="password", result="wrong_password"}'
        values: '0x9 1+1x10'
      - series: 'kelp_logins_total{job="kelp", instance="n1", port="client", method="password", result="wrong_password"}'
        values: '0 1 3x18'
      - series: 'kelp_logins_total{job="kelp", instance="n1", port="http", method="anonymous", result="no_credential"}'
        values: '0+9x20'
      - series: 'kelp_logins_total{job="kelp", instance="n1", port="redis", method="password", result="ok"}'
        values: '0+9x20'
    alert_rule_test:
      - eval_time: 7m
        alertname: KelpLoginsRefused
        exp_alerts: []
      - eval_time: 17m
        alertname: KelpLoginsRefused
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, port: redis, result: wrong_password }
            exp_annotations:
              summary: "kelp refuses logins on the redis port: wrong_password"
              description: "For five minutes. The logs of the nodes have the addresses."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelploginsrefused

  - name: a new cluster that stays open, and one on loopback
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_access_exposed{job="kelp", instance="n1", user="legacy"}'
        values: '1x70'
      - series: 'kelp_node_uptime_seconds{job="kelp", instance="n1"}'
        values: '0+60x70'
      - series: 'kelp_access_exposed{job="kelp-dev", instance="n1", user="legacy"}'
        values: '0x70'
      - series: 'kelp_node_uptime_seconds{job="kelp-dev", instance="n1"}'
        values: '9000+60x70'
    alert_rule_test:
      - eval_time: 59m
        alertname: KelpClusterOpen
        exp_alerts: []
      - eval_time: 63m
        alertname: KelpClusterOpen
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, user: legacy }
            exp_annotations:
              summary: "kelp is open to other hosts as the user legacy"
              description: "Authentication is off. `kelp status` lists the clients that have no user of their own."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpclusteropen

  - name: a backup of almost two days ago, whose node was restarted
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_node_last_backup_timestamp_seconds{job="kelp", instance="n1"}'
        values: '-172000x4 stale'
    alert_rule_test:
      - eval_time: 13m
        alertname: KelpBackupOld
        exp_alerts: []
      - eval_time: 15m
        alertname: KelpBackupOld
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp }
            exp_annotations:
              summary: "The last backup of kelp is old"
              description: "It was complete 2d 0h 1m 40s ago."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpbackupold

  - name: a target of backups that hangs
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_backup_archive_timestamp_seconds{job="kelp", instance="n1"}'
        values: '0+60x5 300x10'
    alert_rule_test:
      - eval_time: 10m
        alertname: KelpBackupFails
        exp_alerts: []
      - eval_time: 14m
        alertname: KelpBackupFails
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp }
            exp_annotations:
              summary: "The backups of kelp fail"
              description: "Recent writes cannot be restored. `kelp status` shows the cause."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpbackupfails

  - name: an archive that broke off, and began again at once
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_backup_archive_breaks_total{job="kelp", instance="n1"}'
        values: '0x5 1x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: KelpBackupFails
        exp_alerts: []
      - eval_time: 9m
        alertname: KelpBackupFails
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp }
            exp_annotations:
              summary: "The backups of kelp fail"
              description: "Recent writes cannot be restored. `kelp status` shows the cause."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpbackupfails

  - name: one node of three that is down, then two
    interval: 5s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'up{job="kelp", instance="n1"}'
        values: '1x40'
      - series: 'up{job="kelp", instance="n2"}'
        values: '1x2 0x38'
      - series: 'up{job="kelp", instance="n3"}'
        values: '1x14 0x26'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpMajorityDown
        exp_alerts: []
      - eval_time: 2m
        alertname: KelpMajorityDown
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp }
            exp_annotations:
              summary: "Most nodes of kelp do not answer"
              description: "Only 1 nodes answer Prometheus. Without a majority writes and linearizable reads are refused."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpmajoritydown

  - name: a leader that goes, and the next one
    interval: 5s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_role{job="kelp", instance="n1", group="0", role="leader"}'
        values: '1x2 0x20'
      - series: 'kelp_raft_role{job="kelp", instance="n1", group="0", role="follower"}'
        values: '0x2 1x20'
      - series: 'kelp_raft_role{job="kelp", instance="n2", group="0", role="leader"}'
        values: '0x12 1x10'
      - series: 'kelp_raft_role{job="kelp", instance="n2", group="0", role="follower"}'
        values: '1x12 0x10'
    alert_rule_test:
      - eval_time: 10s
        alertname: KelpNoLeader
        exp_alerts: []
      - eval_time: 35s
        alertname: KelpNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, group: "0" }
            exp_annotations:
              summary: "kelp has no leader"
              description: "No node that answers leads group 0: writes and linearizable reads are refused."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpnoleader
      - eval_time: 70s
        alertname: KelpNoLeader
        exp_alerts: []

  - name: three voters of which one is away
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_role{job="kelp", instance="n1", group="0", role="leader"}'
        values: '1x16'
      - series: 'kelp_raft_role{job="kelp", instance="n1", group="0", role="follower"}'
        values: '0x16'
      - series: 'kelp_raft_role{job="kelp", instance="n2", group="0", role="leader"}'
        values: '0x16'
      - series: 'kelp_raft_role{job="kelp", instance="n2", group="0", role="follower"}'
        values: '1x16'
      - series: 'kelp_raft_role{job="kelp", instance="n3", group="0", role="leader"}'
        values: '0x16'
      - series: 'kelp_raft_role{job="kelp", instance="n3", group="0", role="follower"}'
        values: '1x16'
      - series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="voter"}'
        values: '3x16'
      - series: 'kelp_raft_leader_contact_seconds{job="kelp", instance="n1", group="0"}'
        values: '0.05x16'
      - series: 'kelp_raft_leader_contact_seconds{job="kelp", instance="n2", group="0"}'
        values: '0.05x16'
      - series: 'kelp_raft_leader_contact_seconds{job="kelp", instance="n3", group="0"}'
        values: '0.05x4 15+15x11'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpQuorumAtRisk
        exp_alerts: []
      - eval_time: 3m
        alertname: KelpQuorumAtRisk
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, group: "0" }
            exp_annotations:
              summary: "kelp would lose its majority with the next node"
              description: "Only 2 voters of group 0 follow the leader. One more failure stops writes."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpquorumatrisk

  - name: one node alone is at nobody else's mercy
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_role{job="kelp", instance="n1", group="0", role="leader"}'
        values: '1x16'
      - series: 'kelp_raft_role{job="kelp", instance="n1", group="0", role="follower"}'
        values: '0x16'
      - series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="voter"}'
        values: '1x16'
      - series: 'kelp_raft_leader_contact_seconds{job="kelp", instance="n1", group="0"}'
        values: '0.05x16'
    alert_rule_test:
      - eval_time: 3m
        alertname: KelpQuorumAtRisk
        exp_alerts: []

  - name: a term that settles, and one that rises each minute
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_term{job="kelp", instance="n1", group="0"}'
        values: '1 2x14 3+1x10'
    alert_rule_test:
      - eval_time: 14m
        alertname: KelpElections
        exp_alerts: []
      - eval_time: 20m
        alertname: KelpElections
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, group: "0" }
            exp_annotations:
              summary: "kelp keeps electing leaders"
              description: "The term of group 0 has changed 5 times within 15 minutes. Each election stops writes for about a second."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpelections

  - name: a node that starts again and again
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_node_start_timestamp_seconds{job="kelp", instance="n1"}'
        values: '1000x9 2000x9 3000x5 4000x5'
      - series: 'kelp_node_start_timestamp_seconds{job="kelp", instance="n2"}'
        values: '1000x28'
    alert_rule_test:
      - eval_time: 15m
        alertname: KelpNodeRestarts
        exp_alerts: []
      - eval_time: 27m
        alertname: KelpNodeRestarts
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1 }
            exp_annotations:
              summary: "Node n1 of kelp keeps restarting"
              description: "It has started 3 times within 30 minutes; its log says why it ended."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpnoderestarts

  - name: a member that cannot keep up
    interval: 30s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_replication_lag_entries{job="kelp", instance="n1", group="0", peer="2"}'
        values: '20000x10'
      - series: 'kelp_raft_replication_lag_entries{job="kelp", instance="n1", group="0", peer="3"}'
        values: '50x10'
    alert_rule_test:
      - eval_time: 1m
        alertname: KelpReplicationLag
        exp_alerts: []
      - eval_time: 3m
        alertname: KelpReplicationLag
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, group: "0", peer: "2" }
            exp_annotations:
              summary: "Node 2 of kelp lags behind the leader"
              description: "It lacks 20000 entries of group 0, for two minutes. Until it has caught up it does not count as a spare."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpreplicationlag

  - name: an applier that is late for a moment, and for long
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_apply_lag_entries{job="kelp", instance="n1", group="0"}'
        values: '0 5000 0x20'
      - series: 'kelp_raft_apply_lag_entries{job="kelp", instance="n2", group="0"}'
        values: '0x4 5000x20'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpApplyLag
        exp_alerts: []
      - eval_time: 3m
        alertname: KelpApplyLag
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n2, group: "0" }
            exp_annotations:
              summary: "Node n2 of kelp is late with applying"
              description: "5000 committed entries are not applied yet. Reads on this node wait, and time out."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpapplylag

  - name: an entry that was slow to apply, now and long ago
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_slow_applies_total{job="kelp", instance="n1", group="0"}'
        values: '3x60'
      - series: 'kelp_raft_slow_applies_total{job="kelp", instance="n2", group="0"}'
        values: '0x4 1x55'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpSlowApply
        exp_alerts: []
      - eval_time: 2m
        alertname: KelpSlowApply
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n2, group: "0" }
            exp_annotations:
              summary: "Node n2 of kelp needed more than a second to apply an entry"
              description: "Its reads and writes waited meanwhile. The node's log names the commands."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpslowapply
      - eval_time: 13m
        alertname: KelpSlowApply
        exp_alerts: []

  - name: a link of the leader that is cut while both ends run, one between followers, and the links of a dead node
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'up{job="kelp", instance="n1"}'
        values: '1x40'
      - series: 'up{job="kelp", instance="n2"}'
        values: '1x12 0x28'
      - series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="voter"}'
        values: '2x40'
      - series: 'kelp_raft_role{job="kelp", instance="n1", group="0", role="leader"}'
        values: '1x40'
      - series: 'kelp_raft_role{job="kelp", instance="n2", group="0", role="leader"}'
        values: '0x40'
      - series: 'kelp_peer_connected{job="kelp", instance="n1", peer="2"}'
        values: '1x2 0x38'
      - series: 'kelp_peer_connected{job="kelp", instance="n1", peer="3"}'
        values: '1x40'
      - series: 'kelp_peer_connected{job="kelp", instance="n2", peer="3"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 30s
        alertname: KelpLinkCut
        exp_alerts: []
      - eval_time: 2m
        alertname: KelpLinkCut
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, peer: "2" }
            exp_annotations:
              summary: "The leader of kelp has no connection with node 2"
              description: "Both nodes run, but no TCP connection between them is open in either direction."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelplinkcut
      - eval_time: 5m
        alertname: KelpLinkCut
        exp_alerts: []

  - name: a foreign node on the peer port, and a busy one
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_peer_refusals_total{job="kelp", instance="n1", reason="identity"}'
        values: '0x3 0+1x10'
      - series: 'kelp_peer_refusals_total{job="kelp", instance="n1", reason="busy"}'
        values: '0+5x13'
    alert_rule_test:
      - eval_time: 2m
        alertname: KelpPeersRefused
        exp_alerts: []
      - eval_time: 6m
        alertname: KelpPeersRefused
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, reason: identity }
            exp_annotations:
              summary: "Node n1 of kelp refuses a peer: identity"
              description: "A node with a certificate of another cluster or node, or with an emptied directory, wants to take part."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelppeersrefused

  - name: errors that are the cluster's
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_client_requests_total{job="kelp", instance="n1", op="put", status="ok"}'
        values: '0+950x60'
      - series: 'kelp_client_requests_total{job="kelp", instance="n1", op="put", status="unavailable"}'
        values: '0x20 0+50x40'
      - series: 'kelp_client_requests_total{job="kelp", instance="n1", op="put", status="too_large"}'
        values: '0+500x60'
    alert_rule_test:
      - eval_time: 5m
        alertname: KelpErrors
        exp_alerts: []
      - eval_time: 15m
        alertname: KelpErrors
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp }
            exp_annotations:
              summary: "kelp fails 3.333% of its requests"
              description: "Requests that were not executed, or whose outcome is unknown, over five minutes. Faults of clients do not count."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelperrors

  - name: Redis clients make mistakes, and then the cluster fails them
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_client_requests_total{job="kelp", instance="n1", op="put", status="unavailable"}'
        values: '0x60'
      - series: 'kelp_resp_commands_total{job="kelp", instance="n1", command="set"}'
        values: '0+1000x60'
      - series: 'kelp_resp_failures_total{job="kelp", instance="n1", status="bad_request"}'
        values: '0+500x60'
      - series: 'kelp_resp_failures_total{job="kelp", instance="n1", status="no_leader"}'
        values: '0x32 0+50x28'
    alert_rule_test:
      - eval_time: 8m
        alertname: KelpErrors
        exp_alerts: []
      - eval_time: 15m
        alertname: KelpErrors
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp }
            exp_annotations:
              summary: "kelp fails 5% of its requests"
              description: "Requests that were not executed, or whose outcome is unknown, over five minutes. Faults of clients do not count."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelperrors

  - name: slow Redis writes among many fast reads, and an idle watch
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_node_request_duration_seconds_bucket{job="kelp", instance="n1", port="redis", kind="write", le="0.268435456"}'
        values: '0+50x60'
      - series: 'kelp_node_request_duration_seconds_bucket{job="kelp", instance="n1", port="redis", kind="write", le="2.147483648"}'
        values: '0+100x60'
      - series: 'kelp_node_request_duration_seconds_bucket{job="kelp", instance="n1", port="redis", kind="write", le="+Inf"}'
        values: '0+100x60'
      - series: 'kelp_resp_command_duration_seconds_bucket{job="kelp", instance="n1", le="0.268435456"}'
        values: '0+90050x60'
      - series: 'kelp_resp_command_duration_seconds_bucket{job="kelp", instance="n1", le="2.147483648"}'
        values: '0+90100x60'
      - series: 'kelp_resp_command_duration_seconds_bucket{job="kelp", instance="n1", le="+Inf"}'
        values: '0+90100x60'
      - series: 'kelp_client_request_duration_seconds_bucket{job="kelp", instance="n1", op="watch", le="0.268435456"}'
        values: '0+0x60'
      - series: 'kelp_client_request_duration_seconds_bucket{job="kelp", instance="n1", op="watch", le="2.147483648"}'
        values: '0+15x60'
      - series: 'kelp_client_request_duration_seconds_bucket{job="kelp", instance="n1", op="watch", le="+Inf"}'
        values: '0+15x60'
    alert_rule_test:
      - eval_time: 12m
        alertname: KelpSlowRequests
        exp_alerts: []
      - eval_time: 12m
        alertname: KelpSlowRedis
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, kind: write }
            exp_annotations:
              summary: "kelp is slow with Redis writes"
              description: "One of a hundred takes longer than 2.11s, over five minutes."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpslowredis

  - name: puts of a quarter of a second and of two seconds
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_client_request_duration_seconds_bucket{job="kelp", instance="n1", op="get", le="0.268435456"}'
        values: '0+100x60'
      - series: 'kelp_client_request_duration_seconds_bucket{job="kelp", instance="n1", op="get", le="2.147483648"}'
        values: '0+100x60'
      - series: 'kelp_client_request_duration_seconds_bucket{job="kelp", instance="n1", op="get", le="+Inf"}'
        values: '0+100x60'
      - series: 'kelp_client_request_duration_seconds_bucket{job="kelp", instance="n1", op="put", le="0.268435456"}'
        values: '0+50x60'
      - series: 'kelp_client_request_duration_seconds_bucket{job="kelp", instance="n1", op="put", le="2.147483648"}'
        values: '0+100x60'
      - series: 'kelp_client_request_duration_seconds_bucket{job="kelp", instance="n1", op="put", le="+Inf"}'
        values: '0+100x60'
    alert_rule_test:
      - eval_time: 4m
        alertname: KelpSlowRequests
        exp_alerts: []
      - eval_time: 12m
        alertname: KelpSlowRequests
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, op: put }
            exp_annotations:
              summary: "kelp is slow with put"
              description: "One of a hundred takes longer than 2.11s, over five minutes."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpslowrequests

  - name: clients that are turned away because there are too many
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_client_refused_connections_total{job="kelp", instance="n1", reason="full"}'
        values: '0x8 0+3x40'
      - series: 'kelp_client_refused_connections_total{job="kelp", instance="n2", reason="plaintext"}'
        values: '0+3x48'
    alert_rule_test:
      - eval_time: 2m
        alertname: KelpClientsTurnedAway
        exp_alerts: []
      - eval_time: 6m
        alertname: KelpClientsTurnedAway
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1 }
            exp_annotations:
              summary: "Node n1 of kelp turns clients away"
              description: "As many clients as it takes are connected, or too many open connections without saying hello."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpclientsturnedaway

  - name: a disk that is full for a moment, and for long
    interval: 5s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_disk_full{job="kelp", instance="n1"}'
        values: '0 1 0x20'
      - series: 'kelp_storage_disk_full{job="kelp", instance="n2"}'
        values: '0x4 1x20'
    alert_rule_test:
      - eval_time: 10s
        alertname: KelpDiskFull
        exp_alerts: []
      - eval_time: 60s
        alertname: KelpDiskFull
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, instance: n2 }
            exp_annotations:
              summary: "The disk of node n2 of kelp is full"
              description: "Less is free than the node keeps for itself. Data is taken while a majority has space."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpdiskfull

  - name: a quick and a slow disk
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_wal_sync_duration_seconds_bucket{job="kelp", instance="n1", le="0.033554432"}'
        values: '0+100x60'
      - series: 'kelp_storage_wal_sync_duration_seconds_bucket{job="kelp", instance="n1", le="0.268435456"}'
        values: '0+100x60'
      - series: 'kelp_storage_wal_sync_duration_seconds_bucket{job="kelp", instance="n1", le="+Inf"}'
        values: '0+100x60'
      - series: 'kelp_storage_wal_sync_duration_seconds_bucket{job="kelp", instance="n2", le="0.033554432"}'
        values: '0+90x60'
      - series: 'kelp_storage_wal_sync_duration_seconds_bucket{job="kelp", instance="n2", le="0.268435456"}'
        values: '0+100x60'
      - series: 'kelp_storage_wal_sync_duration_seconds_bucket{job="kelp", instance="n2", le="+Inf"}'
        values: '0+100x60'
    alert_rule_test:
      - eval_time: 4m
        alertname: KelpSlowSync
        exp_alerts: []
      - eval_time: 12m
        alertname: KelpSlowSync
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n2 }
            exp_annotations:
              summary: "The disk of node n2 of kelp syncs slowly"
              description: "One sync of a hundred takes longer than 244.9ms. Every write waits for syncs; near the election time the leader loses its leadership."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpslowsync

  - name: a sync that does not end
    interval: 5s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_wal_sync_running_seconds{job="kelp", instance="n1"}'
        values: '0 0.01 0 5+5x10'
    alert_rule_test:
      - eval_time: 10s
        alertname: KelpStuckSync
        exp_alerts: []
      - eval_time: 30s
        alertname: KelpStuckSync
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, instance: n1 }
            exp_annotations:
              summary: "The disk of node n1 of kelp does not answer"
              description: "One sync has been running for 20s."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpstucksync

  - name: certificates of ten days, of one day and of a year
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_node_certificate_expiry_timestamp_seconds{job="kelp", instance="n1"}'
        values: '864000x4'
      - series: 'kelp_node_certificate_expiry_timestamp_seconds{job="kelp", instance="n2"}'
        values: '86520x4'
      - series: 'kelp_node_certificate_expiry_timestamp_seconds{job="kelp", instance="n3"}'
        values: '31536000x4'
    alert_rule_test:
      - eval_time: 0s
        alertname: KelpCertificateExpires
        exp_alerts: []
      - eval_time: 0s
        alertname: KelpCertificateExpiresNow
        exp_alerts: []
      - eval_time: 2m
        alertname: KelpCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1 }
            exp_annotations:
              summary: "The certificate of node n1 of kelp expires"
              description: "It is valid for another 9d 23h 58m 0s. After that the node is cut off from its peers."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpcertificateexpires
          - exp_labels: { severity: warning, job: kelp, instance: n2 }
            exp_annotations:
              summary: "The certificate of node n2 of kelp expires"
              description: "It is valid for another 1d 0h 0m 0s. After that the node is cut off from its peers."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpcertificateexpires
      - eval_time: 2m
        alertname: KelpCertificateExpiresNow
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, instance: n2 }
            exp_annotations:
              summary: "The certificate of node n2 of kelp is about to expire"
              description: "It is valid for another 1d 0h 0m 0s. After that the node is cut off from its peers."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpcertificateexpiresnow

  - name: certificates of one day that are new, or have five hours or two hours left
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_node_certificate_expiry_timestamp_seconds{job="kelp", instance="n1"}'
        values: '86400x4'
      - series: 'kelp_node_certificate_lifetime_seconds{job="kelp", instance="n1"}'
        values: '86400x4'
      - series: 'kelp_node_certificate_expiry_timestamp_seconds{job="kelp", instance="n2"}'
        values: '18120x4'
      - series: 'kelp_node_certificate_lifetime_seconds{job="kelp", instance="n2"}'
        values: '86400x4'
      - series: 'kelp_node_certificate_expiry_timestamp_seconds{job="kelp", instance="n3"}'
        values: '7320x4'
      - series: 'kelp_node_certificate_lifetime_seconds{job="kelp", instance="n3"}'
        values: '86400x4'
      - series: 'kelp_node_tls_expiry_timestamp_seconds{job="kelp", instance="n1", certificate="cluster_ca"}'
        values: '86400x4'
      - series: 'kelp_node_tls_lifetime_seconds{job="kelp", instance="n1", certificate="cluster_ca"}'
        values: '86400x4'
      - series: 'kelp_node_tls_expiry_timestamp_seconds{job="kelp", instance="n1", certificate="client_ports"}'
        values: '86400x4'
      - series: 'kelp_node_tls_lifetime_seconds{job="kelp", instance="n1", certificate="client_ports"}'
        values: '86400x4'
      - series: 'kelp_node_tls_expiry_timestamp_seconds{job="kelp", instance="n2", certificate="cluster_ca"}'
        values: '18120x4'
      - series: 'kelp_node_tls_lifetime_seconds{job="kelp", instance="n2", certificate="cluster_ca"}'
        values: '86400x4'
      - series: 'kelp_node_tls_expiry_timestamp_seconds{job="kelp", instance="n2", certificate="client_ports"}'
        values: '18120x4'
      - series: 'kelp_node_tls_lifetime_seconds{job="kelp", instance="n2", certificate="client_ports"}'
        values: '86400x4'
    alert_rule_test:
      - eval_time: 0m
        alertname: KelpCertificateExpires
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname=~"Kelp.*Expires.*", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="KelpCertificateExpires", instance="n2"}', value: 1 }
          - { labels: '{alertname="KelpCertificateExpires", instance="n3"}', value: 1 }
          - { labels: '{alertname="KelpCertificateExpiresNow", instance="n3"}', value: 1 }
          - { labels: '{alertname="KelpCaExpires", instance="n2"}', value: 1 }
          - { labels: '{alertname="KelpPortCertificateExpires", instance="n2"}', value: 1 }

  - name: CAs and port certificates of ten and twenty days, and files that are refused for long or briefly
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_node_tls_expiry_timestamp_seconds{job="kelp", instance="n1", certificate="cluster_ca"}'
        values: '1728000x4'
      - series: 'kelp_node_tls_expiry_timestamp_seconds{job="kelp", instance="n1", certificate="client_ca"}'
        values: '31536000x4'
      - series: 'kelp_node_tls_expiry_timestamp_seconds{job="kelp", instance="n1", certificate="client_ports"}'
        values: '864000x4'
      - series: 'kelp_node_tls_expiry_timestamp_seconds{job="kelp", instance="n2", certificate="client_ports"}'
        values: '1728000x4'
      - series: 'kelp_node_tls_files_refused{job="kelp", instance="n1"}'
        values: '1x4'
      - series: 'kelp_node_tls_files_refused{job="kelp", instance="n2"}'
        values: '0 0 1 1 0'
    alert_rule_test:
      - eval_time: 0s
        alertname: KelpCaExpires
        exp_alerts: []
      - eval_time: 2m
        alertname: KelpCaExpires
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, certificate: cluster_ca }
            exp_annotations:
              summary: "A CA that node n1 of kelp trusts expires"
              description: "After that the node refuses the certificates that it has issued. `kelp certs list` names it."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpcaexpires
      - eval_time: 0s
        alertname: KelpPortCertificateExpires
        exp_alerts: []
      - eval_time: 2m
        alertname: KelpPortCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, certificate: client_ports }
            exp_annotations:
              summary: "The certificate of the client ports of node n1 of kelp expires"
              description: "After that clients refuse the node. It is the one in `client_certs`."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpportcertificateexpires
      - eval_time: 0s
        alertname: KelpCertificateFilesRefused
        exp_alerts: []
      - eval_time: 3m
        alertname: KelpCertificateFilesRefused
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1 }
            exp_annotations:
              summary: "Node n1 of kelp cannot use its certificate files"
              description: "It keeps the earlier ones, but may not start again. Its log has the reason."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpcertificatefilesrefused

  - name: a node that opens more and more
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'process_open_fds{job="kelp", instance="n1"}'
        values: '100+100x20'
      - series: 'process_max_fds{job="kelp", instance="n1"}'
        values: '1024x20'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpDescriptors
        exp_alerts: []
      - eval_time: 5m
        alertname: KelpDescriptors
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1 }
            exp_annotations:
              summary: "Node n1 of kelp is short of file descriptors"
              description: "205.1% of those that the system allows are open."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpdescriptors

  - name: UDP that is blocked in one direction
    interval: 5s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_heartbeat_blocked{job="kelp", instance="n1", peer="2"}'
        values: '0x4 1x20'
      - series: 'kelp_heartbeat_blocked{job="kelp", instance="n2", peer="1"}'
        values: '0x24'
    alert_rule_test:
      - eval_time: 20s
        alertname: KelpHeartbeatsBlocked
        exp_alerts: []
      - eval_time: 90s
        alertname: KelpHeartbeatsBlocked
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, peer: "2" }
            exp_annotations:
              summary: "No UDP comes from node 2 to node n1 of kelp"
              description: "Both are connected over TCP, but heartbeats do not arrive. The cluster works, with one hint less about who is alive."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpheartbeatsblocked

  - name: heartbeats of which a third is lost; all of them are another matter, and so is a dead peer
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_heartbeat_lost_ratio{job="kelp", instance="n1", peer="2"}'
        values: '0x4 0.3x20'
      - series: 'kelp_heartbeat_lost_ratio{job="kelp", instance="n1", peer="3"}'
        values: '0x4 1x20'
      - series: 'kelp_heartbeat_blocked{job="kelp", instance="n1", peer="2"}'
        values: '0x24'
      - series: 'kelp_heartbeat_blocked{job="kelp", instance="n1", peer="3"}'
        values: '0x4 1x20'
      - series: 'kelp_heartbeat_lost_ratio{job="kelp", instance="n2", peer="3"}'
        values: '1x24'
      - series: 'kelp_peer_connected{job="kelp", instance="n2", peer="3"}'
        values: '0x24'
      - series: 'kelp_peer_connected{job="kelp", instance="n1", peer="2"}'
        values: '1x24'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpHeartbeatsLost
        exp_alerts: []
      - eval_time: 4m
        alertname: KelpHeartbeatsLost
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, peer: "2" }
            exp_annotations:
              summary: "Node n1 of kelp loses heartbeats of node 2"
              description: "30% of the last hundred did not arrive. TCP hides such losses, as slowness."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpheartbeatslost

  - name: forged heartbeats, and old keys after a restart
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_heartbeat_refused_total{job="kelp", instance="n1", reason="mac"}'
        values: '0x3 2x10'
      - series: 'kelp_heartbeat_refused_total{job="kelp", instance="n1", reason="key"}'
        values: '0+5x13'
    alert_rule_test:
      - eval_time: 2m
        alertname: KelpHeartbeatsForged
        exp_alerts: []
      - eval_time: 6m
        alertname: KelpHeartbeatsForged
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, reason: mac }
            exp_annotations:
              summary: "Node n1 of kelp receives forged heartbeats"
              description: "They name a key of the cluster and have a wrong MAC. They have no effect."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpheartbeatsforged

  - name: a clock that is half a second off
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_node_clock_ahead_seconds{job="kelp", instance="n1"}'
        values: '0.004x20'
      - series: 'kelp_node_clock_ahead_seconds{job="kelp", instance="n2"}'
        values: '-0.5x20'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpClockOffset
        exp_alerts: []
      - eval_time: 4m
        alertname: KelpClockOffset
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n2 }
            exp_annotations:
              summary: "The clock of node n2 of kelp is wrong"
              description: "It differs by 500ms from most others. Deadlines that are dates go by the clocks of a majority."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpclockoffset

  - name: memtables that wait for a moment, and for long
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_memtables{job="kelp", instance="n1", state="frozen"}'
        values: '0 5 5 1x20'
      - series: 'kelp_storage_memtables{job="kelp", instance="n2", state="frozen"}'
        values: '1x4 5x20'
      - series: 'kelp_storage_memtables{job="kelp", instance="n1", state="active"}'
        values: '5x24'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpMemtablesPile
        exp_alerts: []
      - eval_time: 4m
        alertname: KelpMemtablesPile
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n2, state: frozen }
            exp_annotations:
              summary: "Node n2 of kelp cannot flush as fast as it is written to"
              description: "5 frozen memtables wait, for a minute. With two more, writes wait too."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpmemtablespile

  - name: a flush that fails
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_flush_failures_total{job="kelp", instance="n1"}'
        values: '0x3 2x10'
    alert_rule_test:
      - eval_time: 2m
        alertname: KelpFlushFails
        exp_alerts: []
      - eval_time: 6m
        alertname: KelpFlushFails
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1 }
            exp_annotations:
              summary: "Node n1 of kelp cannot write a table"
              description: "Flushes have failed within ten minutes and are tried again. Until one succeeds, memory and log grow."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpflushfails

  - name: a member that is stopped by damage, until it is back
    interval: 5s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_peer_quarantined{job="kelp", instance="n1", peer="2"}'
        values: '0x4 1x8 0x8'
      - series: 'kelp_peer_quarantined{job="kelp", instance="n3", peer="2"}'
        values: '0x6 1x6 0x8'
      - series: 'kelp_peer_quarantined{job="kelp", instance="n1", peer="3"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 15s
        alertname: KelpQuarantined
        exp_alerts: []
      - eval_time: 40s
        alertname: KelpQuarantined
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, peer: "2" }
            exp_annotations:
              summary: "Node 2 of kelp has stopped: its data cannot be trusted"
              description: "Its disk gave back other bytes than were written, or none, or it held something else than the others. It does not start again on this directory; the others hold its data, with one spare less."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpquarantined
      - eval_time: 90s
        alertname: KelpQuarantined
        exp_alerts: []

  - name: replicas that differ without a majority
    interval: 5s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_differing_members{job="kelp", instance="n1", group="0"}'
        values: '0x4 1x10'
      - series: 'kelp_raft_differing_members{job="kelp", instance="n2", group="0"}'
        values: '0x6 1 0x10'
    alert_rule_test:
      - eval_time: 25s
        alertname: KelpReplicasDiffer
        exp_alerts: []
      - eval_time: 40s
        alertname: KelpReplicasDiffer
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, instance: n1, group: "0" }
            exp_annotations:
              summary: "Node n1 of kelp holds other data than 1 of the others"
              description: "No majority of the voters agrees, so nobody can tell which replica is right. All go on."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpreplicasdiffer

  - name: a read that had to be repeated
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_rereads_total{job="kelp", instance="n1"}'
        values: '0x5 1x10'
      - series: 'kelp_storage_rereads_total{job="kelp", instance="n2"}'
        values: '7x15'
    alert_rule_test:
      - eval_time: 4m
        alertname: KelpDiskDoubtful
        exp_alerts: []
      - eval_time: 10m
        alertname: KelpDiskDoubtful
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1 }
            exp_annotations:
              summary: "The disk of node n1 of kelp needs a second look"
              description: "Reads failed or gave wrong bytes within the last hour, and were right when they were repeated."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpdiskdoubtful

  - name: debt that is paid, and debt that stays
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_compaction_debt_bytes{job="kelp", instance="n1"}'
        values: '6442450944x10 0x20'
      - series: 'kelp_storage_compaction_debt_bytes{job="kelp", instance="n2"}'
        values: '6442450944x30'
    alert_rule_test:
      - eval_time: 12m
        alertname: KelpCompactionDebt
        exp_alerts: []
      - eval_time: 25m
        alertname: KelpCompactionDebt
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n2 }
            exp_annotations:
              summary: "Node n2 of kelp is late with compaction"
              description: "6GiB are still to be moved, for a quarter of an hour. Reads get slower, and the disk holds more than it need."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpcompactiondebt

  - name: a stall, and many
    interval: 30s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_stalls_total{job="kelp", instance="n1"}'
        values: '0x4 1x20'
      - series: 'kelp_storage_stalls_total{job="kelp", instance="n2"}'
        values: '0x10 0+2x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: KelpStalls
        exp_alerts: []
      - eval_time: 9m
        alertname: KelpStalls
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n2 }
            exp_annotations:
              summary: "Node n2 of kelp makes writes wait"
              description: "Several times within five minutes writes stalled: flush or compaction is slower than the load."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpstalls

  - name: a disk with one gibibyte left
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_disk_free_bytes{job="kelp", instance="n1"}'
        values: '107374182400x20'
      - series: 'kelp_storage_disk_free_bytes{job="kelp", instance="n2"}'
        values: '3221225472x4 1073741824x16'
    alert_rule_test:
      - eval_time: 60s
        alertname: KelpDiskLow
        exp_alerts: []
      - eval_time: 3m
        alertname: KelpDiskLow
        exp_alerts:
          - exp_labels: { severity: critical, job: kelp, instance: n2 }
            exp_annotations:
              summary: "The disk of node n2 of kelp is almost full"
              description: "1GiB are left."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpdisklow

  - name: a disk that loses ten gibibytes an hour, and a large one that does
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_storage_disk_free_bytes{job="kelp", instance="n1"}'
        values: '48318382080-178956970x120'
      - series: 'kelp_storage_disk_free_bytes{job="kelp", instance="n2"}'
        values: '966367641600-178956970x120'
      - series: 'kelp_storage_disk_free_bytes{job="kelp", instance="n3"}'
        values: '42949672960x120'
    alert_rule_test:
      - eval_time: 10m
        alertname: KelpDiskFills
        exp_alerts: []
      - eval_time: 90m
        alertname: KelpDiskFills
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1 }
            exp_annotations:
              summary: "The disk of node n1 of kelp will be full within six hours"
              description: "So says the last hour, if it goes on like this."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpdiskfills

  - name: Redis commands of two seconds
    interval: 15s
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_resp_command_duration_seconds_bucket{job="kelp", instance="n1", le="0.268435456"}'
        values: '0+50x60'
      - series: 'kelp_resp_command_duration_seconds_bucket{job="kelp", instance="n1", le="2.147483648"}'
        values: '0+100x60'
      - series: 'kelp_resp_command_duration_seconds_bucket{job="kelp", instance="n1", le="+Inf"}'
        values: '0+100x60'
    alert_rule_test:
      - eval_time: 4m
        alertname: KelpSlowRedis
        exp_alerts: []
      - eval_time: 12m
        alertname: KelpSlowRedis
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp }
            exp_annotations:
              summary: "kelp is slow with Redis commands"
              description: "One of a hundred takes longer than 2.11s, over five minutes."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpslowredis

  - name: a log of three gibibytes
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_log_bytes{job="kelp", instance="n1", group="0"}'
        values: '1073741824x4 3221225472x20'
      - series: 'kelp_raft_log_bytes{job="kelp", instance="n2", group="0"}'
        values: '1073741824x24'
    alert_rule_test:
      - eval_time: 8m
        alertname: KelpLogGrows
        exp_alerts: []
      - eval_time: 20m
        alertname: KelpLogGrows
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp, instance: n1, group: "0" }
            exp_annotations:
              summary: "The Raft log of node n1 of kelp grows"
              description: "It keeps 3GiB of entries, for ten minutes: a flush or a transfer to a peer holds them."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelploggrows

  - name: a snapshot after a long absence, and one after the other
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - series: 'kelp_raft_snapshots_sent_total{job="kelp", instance="n1", group="0"}'
        values: '0x10 1x20 1+1x20'
    alert_rule_test:
      - eval_time: 25m
        alertname: KelpSnapshotsRepeat
        exp_alerts: []
      - eval_time: 45m
        alertname: KelpSnapshotsRepeat
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp }
            exp_annotations:
              summary: "kelp sends snapshot after snapshot"
              description: "More than five within half an hour: a member falls behind again as soon as it has caught up."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpsnapshotsrepeat
