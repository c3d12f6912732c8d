# What the injected faults of `cargo xtask check deploy alerts` cannot show. They make each alert fire once. These cases
# have what only looks like a fault, further causes of an alert, and thresholds that a small cluster does not reach.
#
# Each case lists all alerts that fire. Values are `first+step x count`: one more sample per interval.

rule_files:
  - ../rules/kelp.yml

evaluation_interval: 15s

tests:
  - name: a removed member and a target of another job are not down, but a remaining member is
    interval: 15s
    input_series:
      - { series: 'up{job="kelp", instance="n1"}', values: 1x20 }
      - { series: 'up{job="kelp", instance="n2"}', values: 1x12 0x8 }
      - { series: 'up{job="kelp", instance="n3"}', values: 1x2 0x18 }
      - { series: 'up{job="other", instance="n9"}', values: 0x20 }
      - { series: 'kelp_raft_members{job="kelp", instance="n1", role="voter"}', values: 3 3 2x18 }
      - { series: 'kelp_raft_role{job="kelp", instance="n1", role="leader"}', values: 1x20 }
      - { series: 'kelp_raft_role{job="kelp", instance="n2", role="leader"}', values: 0x20 }
      - { series: 'kelp_peer_connected{job="kelp", instance="n1", peer="2"}', values: 1x4 0x16 }
      # Followers need no link with each other.
      - { series: 'kelp_peer_connected{job="kelp", instance="n2", peer="4"}', values: 0x20 }
    promql_expr_test:
      - expr: &firing group without (alertstate, severity, job) (ALERTS{alertstate="firing"})
        eval_time: 150s
        exp_samples:
          - { labels: '{alertname="KelpLinkCut", instance="n1", peer="2"}', value: 1 }
      - expr: *firing
        eval_time: 270s
        exp_samples:
          - { labels: '{alertname="KelpMajorityDown"}', value: 1 }
          - { labels: '{alertname="KelpNodeDown", instance="n2"}', value: 1 }
          - { labels: '{alertname="KelpNodeDown", instance="n3"}', value: 1 }

  - name: the targets count as members if no node reports any
    interval: 15s
    input_series:
      - { series: 'up{job="kelp", instance="n1"}', values: 1x8 }
      - { series: 'up{job="kelp", instance="n2"}', values: 0x8 }
      - { series: 'up{job="kelp", instance="n3"}', values: 1x4 0x4 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="KelpNodeDown", instance="n2"}', value: 1 }
      - expr: *firing
        eval_time: 90s
        exp_samples:
          - { labels: '{alertname="KelpMajorityDown"}', value: 1 }
          - { labels: '{alertname="KelpNodeDown", instance="n2"}', value: 1 }

  - name: the only node of another shard is a member
    interval: 15s
    input_series:
      - { series: 'up{job="kelp", instance="n1"}', values: 1x4 }
      - { series: 'up{job="kelp", instance="n2"}', values: 0x4 }
      - { series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="voter"}', values: 1x4 }
      - { series: 'kelp_raft_term{job="kelp", instance="n1", group="0"}', values: 1x4 }
      - { series: 'kelp_shard_nodes{job="kelp", instance="n1", group="0", role="member"}', values: 1x4 }
      - { series: 'kelp_shard_nodes{job="kelp", instance="n1", group="1", role="member"}', values: 1x4 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="KelpMajorityDown"}', value: 1 }
          - { labels: '{alertname="KelpNodeDown", instance="n2"}', value: 1 }
          - { labels: '{alertname="KelpShardDown", group="1"}', value: 1 }

  - name: the new node of a split is not started, and later the split is not decided
    interval: 15s
    input_series:
      - { series: 'up{job="kelp", instance="n1"}', values: 1x12 }
      - { series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="voter"}', values: 1x12 }
      - { series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="learner"}', values: 1x12 }
      - { series: 'kelp_shard_nodes{job="kelp", instance="n1", group="0", role="member"}', values: 1x12 }
      - { series: 'kelp_shard_nodes{job="kelp", instance="n1", group="0", role="new"}', values: 1x12 }
      - { series: 'kelp_shard_slots{job="kelp", instance="n1", group="0", state="suspended"}', values: 0x4 8192x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 90s, exp_samples: [] }
      - expr: *firing
        eval_time: 150s
        exp_samples:
          - { labels: '{alertname="KelpShardDown", group="0"}', value: 1 }

  - name: a quorum is at risk with a voter that runs but has no leader, and never with a single voter
    interval: 1m
    input_series:
      - { series: 'kelp_raft_members{job="kelp", instance="n1", group="0", role="voter"}', values: 3x2 }
      - { series: 'kelp_raft_role{job="kelp", instance="n1", group="0", role="leader"}', values: 1x2 }
      - { series: 'kelp_raft_role{job="kelp", instance="n2", group="0", role="follower"}', values: 1x2 }
      - { series: 'kelp_raft_role{job="kelp", instance="n3", group="0", role="follower"}', values: 1x2 }
      - { series: 'kelp_raft_leader_contact_seconds{job="kelp", instance="n1", group="0"}', values: 0.05x2 }
      - { series: 'kelp_raft_leader_contact_seconds{job="kelp", instance="n2", group="0"}', values: 0.05x2 }
      - { series: 'kelp_raft_leader_contact_seconds{job="kelp", instance="n3", group="0"}', values: 15+60x2 }
      - { series: 'kelp_raft_members{job="kelp", instance="n4", group="1", role="voter"}', values: 1x2 }
      - { series: 'kelp_raft_role{job="kelp", instance="n4", group="1", role="leader"}', values: 1x2 }
      - { series: 'kelp_raft_leader_contact_seconds{job="kelp", instance="n4", group="1"}', values: 0.05x2 }
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="KelpQuorumAtRisk", group="0"}', value: 1 }

  - name: ordinary events and short faults raise no alert
    interval: 15s
    input_series:
      - { series: 'kelp_raft_term{job="kelp"}', values: 1 2x80 }
      - { series: 'kelp_raft_role{job="kelp", role="leader"}', values: 1 0 1x80 }
      - { series: 'kelp_node_start_timestamp_seconds{job="kelp"}', values: 1000x9 2000x70 }
      - { series: 'kelp_raft_snapshots_sent_total{job="kelp"}', values: 0x10 1x70 }
      - { series: 'kelp_storage_stalls_total{job="kelp"}', values: 0x4 1x80 }
      # For a moment, or for less than the rule allows.
      - { series: 'kelp_raft_apply_lag_entries{job="kelp"}', values: 0 5000 0x80 }
      - { series: 'kelp_raft_differing_members{job="kelp"}', values: 0 1 0x80 }
      - { series: 'kelp_storage_disk_full{job="kelp"}', values: 0 1 0x80 }
      - { series: 'kelp_storage_memtables{job="kelp", state="frozen"}', values: 0 5 5 1x80 }
      - { series: 'kelp_storage_compaction_debt_bytes{job="kelp"}', values: 6e9x40 0x40 }
      - { series: 'kelp_node_tls_files_refused{job="kelp"}', values: 0 1x4 0x80 }
      - { series: 'kelp_logins_total{job="kelp", result="wrong_password"}', values: 0 1 3x80 }
      # Long ago.
      - { series: 'kelp_raft_slow_applies_total{job="kelp"}', values: 3x80 }
      - { series: 'kelp_memory_shortages_total{job="kelp"}', values: 7x80 }
      - { series: 'kelp_storage_rereads_total{job="kelp"}', values: 7x80 }
      # With a label that the rule leaves out.
      - { series: 'kelp_storage_memtables{job="kelp", state="active"}', values: 5x80 }
      - { series: 'kelp_peer_refusals_total{job="kelp", reason="busy"}', values: 0+5x80 }
      - { series: 'kelp_heartbeat_refused_total{job="kelp", reason="key"}', values: 0+5x80 }
      - { series: 'kelp_logins_total{job="kelp", result="no_credential"}', values: 0+9x80 }
      - { series: 'kelp_logins_total{job="kelp", result="ok"}', values: 0+9x80 }
      - { series: 'kelp_client_requests_total{job="kelp", status="too_large"}', values: 0+500x80 }
      - { series: 'kelp_client_request_duration_seconds_bucket{job="kelp", op="watch", le="1"}', values: 0x80 }
      - { series: 'kelp_client_request_duration_seconds_bucket{job="kelp", op="watch", le="+Inf"}', values: 0+15x80 }
      # KelpHeartbeatsLost leaves out a dead peer.
      - { series: 'kelp_heartbeat_lost_ratio{job="kelp", instance="n2", peer="3"}', values: 1x80 }
      - { series: 'kelp_peer_connected{job="kelp", instance="n2", peer="3"}', values: 0x80 }
    promql_expr_test:
      - { expr: 'max_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: [] }

  - name: similar faults raise one alert each
    interval: 1m
    input_series:
      - { series: 'kelp_client_refused_connections_total{instance="n1", reason="full"}', values: 0+5x5 }
      - { series: 'kelp_client_refused_connections_total{instance="n2", reason="expired"}', values: 0+5x5 }
      - { series: 'kelp_heartbeat_lost_ratio{instance="n1", peer="3"}', values: 1x5 }
      - { series: 'kelp_heartbeat_blocked{instance="n1", peer="3"}', values: 1x5 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="KelpClientsTurnedAway", instance="n1"}', value: 1 }
          - { labels: '{alertname="KelpClientsRefused", instance="n2", reason="expired"}', value: 1 }
          - { labels: '{alertname="KelpHeartbeatsBlocked", instance="n1", peer="3"}', value: 1 }

  - name: the thresholds that the injected faults replace, and a clock that is behind
    interval: 1m
    input_series:
      - { series: 'kelp_raft_replication_lag_entries{peer="2"}', values: 20000x16 }
      - { series: 'kelp_raft_replication_lag_entries{peer="3"}', values: 5000x16 }
      - { series: 'kelp_raft_apply_lag_entries{instance="n1"}', values: 2000x16 }
      - { series: 'kelp_raft_apply_lag_entries{instance="n2"}', values: 500x16 }
      - { series: 'kelp_raft_log_bytes{instance="n1"}', values: 3e9x16 }
      - { series: 'kelp_raft_log_bytes{instance="n2"}', values: 1e9x16 }
      - { series: 'kelp_storage_compaction_debt_bytes{instance="n1"}', values: 6e9x16 }
      - { series: 'kelp_storage_compaction_debt_bytes{instance="n2"}', values: 3e9x16 }
      - { series: 'kelp_node_clock_ahead_seconds{instance="n1"}', values: -0.5x16 }
      - { series: 'kelp_node_clock_ahead_seconds{instance="n2"}', values: 0.004x16 }
    promql_expr_test:
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="KelpReplicationLag", peer="2"}', value: 1 }
          - { labels: '{alertname="KelpApplyLag", instance="n1"}', value: 1 }
          - { labels: '{alertname="KelpLogGrows", instance="n1"}', value: 1 }
          - { labels: '{alertname="KelpCompactionDebt", instance="n1"}', value: 1 }
          - { labels: '{alertname="KelpClockOffset", instance="n1"}', value: 1 }

  - name: a small and a large disk that fill, and a small one that does not
    interval: 1m
    input_series:
      - { series: 'kelp_storage_disk_free_bytes{instance="n1"}', values: 45e9-2e8x20 }
      - { series: 'kelp_storage_disk_free_bytes{instance="n2"}', values: 900e9-5e9x20 }
      - { series: 'kelp_storage_disk_free_bytes{instance="n3"}', values: 3e9x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="KelpDiskFills", instance="n1"}', value: 1 }

  - name: Redis clients make mistakes, and then the cluster fails them
    interval: 1m
    input_series:
      - { series: 'kelp_client_requests_total{job="kelp", op="put", status="unavailable"}', values: 0x15 }
      - { series: 'kelp_resp_commands_total{job="kelp", command="set"}', values: 0+1000x15 }
      - { series: 'kelp_resp_failures_total{job="kelp", status="bad_request"}', values: 0+500x15 }
      - { series: 'kelp_resp_failures_total{job="kelp", status="no_leader"}', values: 0x8 0+50x7 }
    promql_expr_test:
      - { expr: *firing, eval_time: 8m, exp_samples: [] }
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="KelpErrors"}', value: 1 }

  - name: slow Redis writes among many fast reads, and other slow commands, with their texts
    interval: 1m
    external_labels: { kelp_docs: https://pages.example/kelp }
    input_series:
      - { series: 'kelp_node_request_duration_seconds_bucket{job="kelp-a", port="redis", kind="write", le="2"}', values: 0+100x8 }
      - { series: 'kelp_node_request_duration_seconds_bucket{job="kelp-a", port="redis", kind="write", le="+Inf"}', values: 0+100x8 }
      - { series: 'kelp_resp_command_duration_seconds_bucket{job="kelp-a", le="0.25"}', values: 0+90000x8 }
      - { series: 'kelp_resp_command_duration_seconds_bucket{job="kelp-a", le="+Inf"}', values: 0+90100x8 }
      - { series: 'kelp_resp_command_duration_seconds_bucket{job="kelp-b", le="2"}', values: 0+100x8 }
      - { series: 'kelp_resp_command_duration_seconds_bucket{job="kelp-b", le="+Inf"}', values: 0+100x8 }
    alert_rule_test:
      - eval_time: 8m
        alertname: KelpSlowRedis
        exp_alerts:
          - exp_labels: { severity: warning, job: kelp-a, kind: write }
            exp_annotations:
              summary: "kelp-a is slow with Redis writes"
              description: "One of a hundred takes longer than 1.98s, over five minutes."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpslowredis
          - exp_labels: { severity: warning, job: kelp-b }
            exp_annotations:
              summary: "kelp-b is slow with Redis commands"
              description: "One of a hundred takes longer than 1.98s, over five minutes."
              runbook_url: https://pages.example/kelp/docs/operations/monitoring.md#kelpslowredis

  - name: a new cluster may be open for an hour
    interval: 1m
    input_series:
      - { series: 'kelp_access_exposed{job="kelp", instance="n1", user="legacy"}', values: 1x5 }
      - { series: 'kelp_node_uptime_seconds{job="kelp", instance="n1"}', values: 3300+60x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }

  - name: certificates of one day that are new, or have five hours or two hours left
    interval: 1m
    input_series:
      - { series: 'kelp_node_certificate_expiry_timestamp_seconds{instance="n1"}', values: 86400x2 }
      - { series: 'kelp_node_certificate_expiry_timestamp_seconds{instance="n2"}', values: 18120x2 }
      - { series: 'kelp_node_certificate_expiry_timestamp_seconds{instance="n3"}', values: 7320x2 }
      - { series: 'kelp_node_certificate_lifetime_seconds{instance="n1"}', values: 86400x2 }
      - { series: 'kelp_node_certificate_lifetime_seconds{instance="n2"}', values: 86400x2 }
      - { series: 'kelp_node_certificate_lifetime_seconds{instance="n3"}', values: 86400x2 }
      - { series: 'kelp_node_tls_expiry_timestamp_seconds{instance="n1", certificate="cluster_ca"}', values: 86400x2 }
      - { series: 'kelp_node_tls_expiry_timestamp_seconds{instance="n2", certificate="cluster_ca"}', values: 18120x2 }
      - { series: 'kelp_node_tls_lifetime_seconds{instance="n1", certificate="cluster_ca"}', values: 86400x2 }
      - { series: 'kelp_node_tls_lifetime_seconds{instance="n2", certificate="cluster_ca"}', values: 86400x2 }
      - { series: 'kelp_node_tls_expiry_timestamp_seconds{instance="n1", certificate="client_ports"}', values: 86400x2 }
      - { series: 'kelp_node_tls_expiry_timestamp_seconds{instance="n2", certificate="client_ports"}', values: 18120x2 }
      - { series: 'kelp_node_tls_lifetime_seconds{instance="n1", certificate="client_ports"}', values: 86400x2 }
      - { series: 'kelp_node_tls_lifetime_seconds{instance="n2", certificate="client_ports"}', values: 86400x2 }
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="KelpCertificateExpires", instance="n2"}', value: 1 }
          - { labels: '{alertname="KelpCertificateExpires", instance="n3"}', value: 1 }
          - { labels: '{alertname="KelpCertificateExpiresNow", instance="n3"}', value: 1 }
          - { labels: '{alertname="KelpCaExpires", instance="n2", certificate="cluster_ca"}', value: 1 }
          - { labels: '{alertname="KelpPortCertificateExpires", instance="n2", certificate="client_ports"}', value: 1 }

  - name: twenty days are few for a node and a CA, but not urgent, and enough for the client ports
    interval: 1m
    input_series:
      - { series: kelp_node_certificate_expiry_timestamp_seconds, values: 1728000x2 }
      - { series: 'kelp_node_tls_expiry_timestamp_seconds{certificate="client_ca"}', values: 1728000x2 }
      - { series: 'kelp_node_tls_expiry_timestamp_seconds{certificate="client_ports"}', values: 1728000x2 }
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="KelpCertificateExpires"}', value: 1 }
          - { labels: '{alertname="KelpCaExpires", certificate="client_ca"}', value: 1 }

  - name: an archive that hangs, one that broke off, and that of one of two shards
    interval: 1m
    input_series:
      - { series: 'kelp_backup_archive_timestamp_seconds{job="kelp-hangs"}', values: 0x9 }
      - { series: 'kelp_backup_archive_breaks_total{job="kelp-broke"}', values: 0x5 1x4 }
      - { series: 'kelp_raft_term{job="kelp-shards", instance="n1", group="0"}', values: 1x9 }
      - { series: 'kelp_raft_term{job="kelp-shards", instance="n2", group="1"}', values: 1x9 }
      - { series: 'kelp_backup_archive_timestamp_seconds{job="kelp-shards", instance="n1"}', values: 0+60x9 }
      - { series: 'kelp_backup_archive_timestamp_seconds{job="kelp-shards", instance="n2"}', values: 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: group by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="KelpBackupFails", job="kelp-hangs"}', value: 1 }
          - { labels: '{alertname="KelpBackupFails", job="kelp-broke"}', value: 1 }
          - { labels: '{alertname="KelpBackupFails", job="kelp-shards"}', value: 1 }

  - name: a backup of almost two days ago, whose node was restarted
    interval: 1m
    input_series:
      - { series: 'kelp_node_last_backup_timestamp_seconds{job="kelp"}', values: -172000x4 stale }
    promql_expr_test:
      - { expr: *firing, eval_time: 13m, exp_samples: [] }
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="KelpBackupOld"}', value: 1 }
