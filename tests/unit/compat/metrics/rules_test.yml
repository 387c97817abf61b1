# What an administrator is told when, played by Prometheus itself: promtool test rules.
rule_files:
  - ../../../../packaging/monitoring/standfast.rules.yml
evaluation_interval: 15s

tests:
  - name: every node loses its power at once
    interval: 15s
    input_series:
      - { series: 'up{job="standfast",instance="a:9664"}', values: "1x4 0x40" }
      - { series: 'up{job="standfast",instance="b:9664"}', values: "1x4 0x40" }
    alert_rule_test:
      - { eval_time: 1m, alertname: ClusterSilent, exp_alerts: [] }
      - eval_time: 3m
        alertname: ClusterSilent
        exp_alerts:
          - exp_labels: { severity: critical, job: standfast }
            exp_annotations:
              summary: "no node of standfast answers: all are down, or Prometheus does not reach them"
              remedy: "ping the failover IP and the nodes; on a node: crm status, systemctl status standfast-exporter"

  - name: one node is down, the other tells of it
    interval: 15s
    input_series:
      - { series: 'up{job="standfast",instance="a:9664"}', values: "1x40" }
      - { series: 'up{job="standfast",instance="b:9664"}', values: "1x4 0x36" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ClusterSilent, exp_alerts: [] }
      - eval_time: 5m
        alertname: NodeSilent
        exp_alerts:
          - exp_labels: { severity: warning, job: standfast, instance: "b:9664" }
            exp_annotations:
              summary: "b:9664 does not answer"
              remedy: "ping it; there: systemctl status standfast-exporter"

  - name: the manager hangs, and the exporter says so
    interval: 15s
    input_series:
      - { series: 'up{job="standfast",instance="a:9664"}', values: "1x40" }
      - { series: 'ha_cluster_scrape_success{job="standfast",instance="a:9664",collector="pacemaker"}', values: "1x4 0x36" }
      - { series: 'ha_cluster_scrape_success{job="standfast",instance="a:9664",collector="history"}', values: "1x4 0x36" }
      - { series: 'ha_cluster_scrape_success{job="standfast",instance="a:9664",collector="corosync"}', values: "1x40" }
    alert_rule_test:
      - eval_time: 150s
        alertname: ClusterNotWatched
        exp_alerts:
          - exp_labels: { severity: warning, job: standfast, instance: "a:9664" }
            exp_annotations:
              summary: "the exporter of a:9664 gets no answer from the cluster there: a daemon hangs or is down"
              remedy: "systemctl status standfast standfast-engine"

  - name: the witness is gone
    interval: 15s
    input_series:
      - { series: 'standfast_witness_online{job="standfast",instance="a:9664",node="third"}', values: "1x4 0x36" }
    alert_rule_test:
      - eval_time: 3m
        alertname: WitnessOffline
        exp_alerts:
          - exp_labels: { severity: warning, job: standfast, node: third }
            exp_annotations:
              summary: "the witness third does not vote: a pair would now stop with either of its nodes"
              remedy: "crm doctor, on a node and on the witness"

  - name: a service that is banned from every node
    interval: 15s
    input_series:
      - { series: 'standfast_service_fault{job="standfast",instance="a:9664",resource="db",fault="is not running"}', values: "1x40" }
    alert_rule_test:
      - eval_time: 2m
        alertname: ServiceFault
        exp_alerts:
          - exp_labels: { severity: critical, job: standfast, resource: db, fault: "is not running" }
            exp_annotations: { summary: "db is not running", remedy: "crm resource why db" }

  - name: a start is under way, but not for ever
    interval: 15s
    input_series:
      - { series: 'standfast_service_fault{job="standfast",instance="a:9664",resource="ip",fault="is not running"}', values: "1x40" }
      - { series: 'standfast_service_under_way{job="standfast",instance="a:9664",resource="ip"}', values: "1x40" }
      - { series: 'ha_cluster_pacemaker_resources{job="standfast",resource="ip",agent="ocf::heartbeat:IPaddr2",status="active"}', values: "0x40" }
    alert_rule_test:
      - { eval_time: 4m, alertname: ServiceFault, exp_alerts: [] }
      - { eval_time: 4m, alertname: AddressNotServed, exp_alerts: [] }
      - eval_time: 6m
        alertname: AddressNotServed
        exp_alerts:
          - exp_labels: { severity: critical, job: standfast, resource: ip }
            exp_annotations: { summary: "no node serves ip", remedy: "crm resource why ip" }
      - eval_time: 7m
        alertname: ServiceFault
        exp_alerts:
          - exp_labels: { severity: critical, job: standfast, resource: ip, fault: "is not running" }
            exp_annotations: { summary: "ip is not running", remedy: "crm resource why ip" }

  - name: the loss of a host would leave a service down
    interval: 15s
    input_series:
      - { series: 'standfast_proof_harmed_services{job="standfast",kind="host",subject="a",effect="stays down"}', values: "1x40" }
      - { series: 'standfast_proof_harmed_services{job="standfast",kind="network",subject="0",effect="runs twice"}', values: "1x40" }
    alert_rule_test:
      - eval_time: 6m
        alertname: NextFailureHurts
        exp_alerts:
          - exp_labels: { severity: warning, job: standfast, subject: a, effect: "stays down" }
            exp_annotations: { summary: "if a fails now, a service stays down", remedy: "crm what-if all" }

  - name: nobody has told Prometheus of a cluster
    interval: 15s
    input_series:
      - { series: 'up{job="node",instance="a:9100"}', values: "1x40" }
    alert_rule_test:
      - eval_time: 6m
        alertname: ClusterUnknown
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "Prometheus watches no cluster", remedy: "compare scrape_configs with docs/monitoring.md" }

  - name: a failover, and the way back before the next scrape
    interval: 60s
    input_series: # at 60 s both are told, as the exporter does for ten minutes
      - series: 'standfast_last_failover_timestamp_seconds{job="standfast",resource="vip",from="a",to="b",cause="node-lost"}'
        values: "_ 30x9"
      - series: 'standfast_last_failover_timestamp_seconds{job="standfast",resource="vip",from="b",to="a",cause="moved"}'
        values: "_ 50x9"
    alert_rule_test:
      - eval_time: 5m
        alertname: Failover
        exp_alerts: &told
          - exp_labels: { severity: warning, job: standfast, resource: vip, from: a, to: b, cause: node-lost }
            exp_annotations: { summary: "vip went from a to b (node-lost)", remedy: "crm history show" }
      - { eval_time: 6m, alertname: Failover, exp_alerts: [] }

  - name: a database's replica falls behind
    interval: 15s
    input_series:
      - { series: 'standfast_database_server{job="standfast",resource="pg",node="a",role="primary"}', values: "1x80" }
      - { series: 'standfast_database_server{job="standfast",resource="pg",node="b",role="in-sync"}', values: "1x24 stale" }
    alert_rule_test:
      - { eval_time: 10m, alertname: DatabaseWithoutReplica, exp_alerts: [] }
      - eval_time: 12m
        alertname: DatabaseWithoutReplica
        exp_alerts:
          - exp_labels: { severity: warning, job: standfast, resource: pg }
            exp_annotations:
              summary: "no replica of pg could take over"
              remedy: "crm database status pg"

  - name: a database lags, has an unsafe setting, and awaits a restart
    interval: 1m
    input_series:
      - { series: 'standfast_database_failover{job="standfast",resource="pg",outlook="unsafe-setting"}', values: "1x70" }
      - { series: 'standfast_database_failover{job="standfast",resource="cache",outlook="asynchronous"}', values: "1x70" }
      - { series: 'standfast_database_lag_seconds{job="standfast",resource="pg",node="b"}', values: "0+10x70" }
      - { series: 'standfast_database_pending_restart{job="standfast",resource="pg",node="a"}', values: "0x70" }
      - { series: 'standfast_database_pending_restart{job="standfast",resource="pg",node="b"}', values: "2x70" }
    alert_rule_test:
      - eval_time: 6m
        alertname: DatabaseFailoverWouldLoseWrites
        exp_alerts:
          - exp_labels: { severity: warning, job: standfast, resource: pg }
            exp_annotations:
              summary: "a failover of pg could lose acknowledged writes, because of a setting"
              remedy: "crm database status pg"
      - { eval_time: 10m, alertname: DatabaseReplicaLags, exp_alerts: [] }
      - eval_time: 12m
        alertname: DatabaseReplicaLags
        exp_alerts:
          - exp_labels: { severity: warning, job: standfast, resource: pg, node: b }
            exp_annotations: { summary: "pg on b is over a minute behind, which would prolong a failover", remedy: "crm doctor" }
      - { eval_time: 59m, alertname: DatabaseAwaitsRestart, exp_alerts: [] }
      - eval_time: 61m
        alertname: DatabaseAwaitsRestart
        exp_alerts:
          - exp_labels: { severity: warning, job: standfast, resource: pg }
            exp_annotations:
              summary: "pg has settings or packages that only a restart applies"
              remedy: "crm database restart pg"
