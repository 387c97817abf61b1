# Alert rules for Prometheus on the figures of standfast-exporter. Those on ha_cluster_* also hold for ha_cluster_exporter.
groups:
  - name: standfast
    rules:
      - alert: ClusterWithoutQuorum
        expr: ha_cluster_corosync_quorate == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is in no quorate part of its cluster"
          remedy: "corosync-quorumtool -s; corosync-cfgtool -s shows who is reachable"
      - alert: AddressNotServed
        # A start, move or takeover that is under way holds this alert and the next one back, for at most five minutes.
        expr: >-
          max by (job, resource) (ha_cluster_pacemaker_resources{agent=~".*:IPaddr2?",status="active"}) == 0
          unless on (job, resource) (standfast_service_under_way unless on (job, resource) standfast_service_fault offset 5m)
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "no node serves {{ $labels.resource }}"
          remedy: "crm resource why {{ $labels.resource }}"
      - alert: ServiceFault
        expr: >-
          max by (job, resource, fault) (standfast_service_fault) == 1
          unless on (job, resource) (standfast_service_under_way unless on (job, resource) standfast_service_fault offset 5m)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.resource }} {{ $labels.fault }}"
          remedy: "crm resource why {{ $labels.resource }}"
      - alert: NextFailureHurts
        # Not of kind network: with a single link that is how the cluster was built, and crm status says so.
        expr: max by (job, subject, effect) (standfast_proof_harmed_services{kind!="network"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "if {{ $labels.subject }} fails now, a service {{ $labels.effect }}"
          remedy: "crm what-if all"
      - alert: DatabaseWithoutReplica
        expr: >-
          max by (job, resource) (standfast_database_server{role="primary"})
          unless on (job, resource) standfast_database_server{role="in-sync"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "no replica of {{ $labels.resource }} could take over"
          remedy: "crm database status {{ $labels.resource }}"
      - alert: DatabaseFailoverWouldLoseWrites
        expr: max by (job, resource) (standfast_database_failover{outlook="unsafe-setting"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "a failover of {{ $labels.resource }} could lose acknowledged writes, because of a setting"
          remedy: "crm database status {{ $labels.resource }}"
      - alert: DatabaseReplicaLags
        expr: max by (job, resource, node) (standfast_database_lag_seconds) >= 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.node }} is over a minute behind, which would prolong a failover"
          remedy: "crm doctor"
      - alert: DatabaseAwaitsRestart
        expr: max by (job, resource) (standfast_database_pending_restart) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.resource }} has settings or packages that only a restart applies"
          remedy: "crm database restart {{ $labels.resource }}"
      - alert: Failover
        expr: time() - max by (job, resource, from, to, cause) (standfast_last_failover_timestamp_seconds{cause!~"moved|parted"}) < 300
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.resource }} went from {{ $labels.from }} to {{ $labels.to }} ({{ $labels.cause }})"
          remedy: "crm history show"
      - alert: NodeOffline
        expr: max by (job, node) (ha_cluster_pacemaker_nodes{status="online"}) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} is not in the cluster"
          remedy: "crm history node {{ $labels.node }}"
      - alert: WitnessOffline
        expr: min by (job, node) (standfast_witness_online) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the witness {{ $labels.node }} does not vote: a pair would now stop with either of its nodes"
          remedy: "crm doctor, on a node and on the witness"
      - alert: ResourceFailed
        expr: max by (job, resource, node) (ha_cluster_pacemaker_resources{status="failed"}) == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.resource }} has failed on {{ $labels.node }}"
          remedy: "crm history resource {{ $labels.resource }}; when mended: crm resource cleanup {{ $labels.resource }}"
      - alert: CheckFails
        expr: max by (job, resource, node) (standfast_check_failed) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.resource }} fails on {{ $labels.node }}: no address that follows it goes there"
          remedy: "crm status has the reason; it is over when the check succeeds"
      - alert: ClusterLinkDown
        expr: ha_cluster_corosync_ring_errors > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "a link of {{ $labels.instance }} brings nothing from any other node"
          remedy: "corosync-cfgtool -s"
      - alert: ClusterSbdDiskLost
        expr: ha_cluster_sbd_devices{status="unhealthy"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not read the SBD disk {{ $labels.device }}"
          remedy: "systemctl status sbd; sbd -d DEVICE dump"
      - alert: ClusterNetworkFault
        expr: max by (job, instance, code, peer, link) (standfast_network_fault{code!="quorum.none"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} and {{ $labels.peer }}: {{ $labels.code }} (link {{ $labels.link }})"
          remedy: "crm status there says what it is, and what to do"
      - alert: AddressNearlyLost
        expr: increase(standfast_late_renewals_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} was so slow that it nearly lost its addresses"
          remedy: "look for what keeps the host from running: load, swapping, a virtual machine that is paused for snapshots"
      - alert: ClusterDiskSlow
        expr: rate(standfast_journal_fsync_seconds_sum[5m]) / rate(standfast_journal_fsync_seconds_count[5m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a write: each change waits for it, and each failover"
          remedy: "iostat -x 1; see what else writes there"
      - alert: OperationsWait
        expr: standfast_waiting_operations > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} resources of {{ $labels.instance }} wait for their turn: as many operations run as may"
          remedy: "crm status ops shows what runs; an agent hangs, or node-action-limit is too low"
      - alert: MoveLeftBehind
        expr: max by (job, constraint, resource) (ha_cluster_pacemaker_location_constraints{constraint=~"cli-.*"}) != 0
        for: 1d
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.constraint }} has kept {{ $labels.resource }} where somebody moved it for a day"
          remedy: "crm resource clear {{ $labels.resource }}"
      - alert: ClusterInMaintenance
        expr: max by (job) (ha_cluster_pacemaker_maintenance_mode_enabled) == 1
        for: 1d
        labels: { severity: info }
        annotations:
          summary: "maintenance mode has been on for a day: nothing is started or stopped"
          remedy: "crm configure property maintenance-mode=false"
      - alert: ClusterNotWatched
        expr: min by (job, instance) (ha_cluster_scrape_success) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the exporter of {{ $labels.instance }} gets no answer from the cluster there: a daemon hangs or is down"
          remedy: "systemctl status standfast standfast-engine"
      - alert: ClusterSilent
        # Every node is down, or nobody watches: no other rule here can fire. The jobs are those of docs/monitoring.md.
        expr: max by (job) (up{job=~".*(standfast|ha_?cluster).*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "no node of {{ $labels.job }} answers: all are down, or Prometheus does not reach them"
          remedy: "ping the failover IP and the nodes; on a node: crm status, systemctl status standfast-exporter"
      - alert: NodeSilent
        expr: up{job=~".*(standfast|ha_?cluster).*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          remedy: "ping it; there: systemctl status standfast-exporter"
      - alert: ClusterUnknown
        # Prometheus has no such target at all: the scrape_configs of docs/monitoring.md are missing or have another name.
        expr: absent(up{job=~".*(standfast|ha_?cluster).*"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus watches no cluster"
          remedy: "compare scrape_configs with docs/monitoring.md"
