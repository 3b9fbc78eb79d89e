# Alerts for dunlin. docs/operating/alerts.md describes the meaning and the response of each.
# The rules expect that the scrape job is named dunlin. Adapt the thresholds to your cluster.
groups:
  - name: dunlin-nodes
    rules:
      - alert: DunlinAllGone
        # With service discovery a missing target has no series at all.
        expr: absent(up{job="dunlin"})
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Prometheus finds no node"
      - alert: DunlinNodeGone
        expr: up{job="dunlin"} == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not respond on its admin port"
      - alert: DunlinNodeNotReady
        expr: dunlin_ready == 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} has not been ready for two minutes"
      - alert: DunlinNodeNotStarted
        expr: dunlin_build_info unless on (job, instance) dunlin_ready
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "the node at {{ $labels.instance }} has been starting for two minutes"
      - alert: DunlinNodeUnfit
        expr: dunlin_unfit == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} is unfit because of its {{ $labels.kind }}"
      - alert: DunlinLinkDown
        # Only for nodes that are up: the removal of a node is no failure.
        expr: dunlin_link_up == 0 and on (to) label_replace(dunlin_ready == 1, "to", "$1", "node", "(.+)")
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} has no link to {{ $labels.to }}, which is up"
      - alert: DunlinSessionsLost
        expr: (sum(dunlin_sessions) or vector(0)) < 0.7 * sum(dunlin_sessions offset 5m) and sum(dunlin_sessions offset 5m) > 100
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "30 % of the sessions were lost within five minutes"
      - alert: DunlinCertificateExpires
        expr: dunlin_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "the certificate {{ $labels.path }} of {{ $labels.node }} expires in {{ humanizeDuration $value }}"
  # increase() misses what a process counts before its first scrape. So for a process that is younger than the window,
  # these rules take any value above 0.
  - name: dunlin-losses
    rules:
      - alert: DunlinNodeCrashed
        expr: |
          sum (
            increase(dunlin_node_crashes_total[10m]) > 0
            or dunlin_node_crashes_total > 0 and on (job, instance) time() - process_start_time_seconds < 600
            or increase(dunlin_nodes_removed_total[10m]) > 0
            or dunlin_nodes_removed_total > 0 and on (job, instance) time() - process_start_time_seconds < 600
          )
        labels: { severity: page }
        annotations:
          summary: "a node has crashed or was cut off from its cluster"
      - alert: DunlinRoomsLost
        expr: |
          sum (
            increase(dunlin_room_losses_total[10m]) > 0
            or dunlin_room_losses_total > 0 and on (job, instance) time() - process_start_time_seconds < 600
          )
        labels: { severity: page }
        annotations:
          summary: "rooms were lost, with any changes that were not saved"
      - alert: DunlinTimersFail
        # A counter that first appears with its failure has no increase. Idle rooms drop ordinary timers by design.
        expr: |
          sum by (service) (
            (
              increase(dunlin_room_timers_failed_total[10m]) > 0
              or dunlin_room_timers_failed_total unless dunlin_room_timers_failed_total offset 10m
            )
            unless dunlin_room_timers_failed_total{kind="timer",reason="dropped"}
          )
        labels: { severity: ticket }
        annotations:
          summary: "timers or deadlines of {{ $labels.service }} have failed"
      - alert: DunlinSessionsNotMoved
        expr: |
          sum (
            increase(dunlin_sessions_not_moved_total[10m]) > 0
            or dunlin_sessions_not_moved_total > 0 and on (job, instance) time() - process_start_time_seconds < 600
          )
        labels: { severity: ticket }
        annotations:
          summary: "a stop has ended sessions that should have moved"
      - alert: DunlinGaps
        expr: |
          sum by (reason) (
            increase(dunlin_session_gaps_total[10m]) > 0
            or dunlin_session_gaps_total > 0 and on (job, instance) time() - process_start_time_seconds < 600
          )
        labels: { severity: ticket }
        annotations:
          summary: "clients were notified of gaps with the reason {{ $labels.reason }}"
      - alert: DunlinNotificationsLost
        expr: |
          sum (
            increase(dunlin_notifications_lost_total[10m]) > 0
            or dunlin_notifications_lost_total > 0 and on (job, instance) time() - process_start_time_seconds < 600
          )
        labels: { severity: ticket }
        annotations:
          summary: "notifications from clients may not have reached their handlers"
  - name: dunlin-registry
    rules:
      - alert: DunlinRegistryDown
        expr: dunlin_registry_up == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} cannot renew its record in the registry"
      - alert: DunlinRegistryRelayed
        # If few nodes have this fault, they are unfit, which has its own alert.
        expr: dunlin_fault{kind="registry"} == 1 unless dunlin_unfit == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} reaches the registry only through another node"
  - name: dunlin-voters
    rules:
      - alert: DunlinNoLeader
        expr: dunlin_raft_has_leader == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "voter {{ $labels.node }} knows no leader"
      - alert: DunlinVoterStopped
        expr: dunlin_raft_running == 0
        labels: { severity: page }
        annotations:
          summary: "the voter of {{ $labels.node }} has stopped because of an error"
      - alert: DunlinDiskFull
        expr: dunlin_raft_disk_full == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "the disk of voter {{ $labels.node }} is full"
      - alert: DunlinSnapshotsFail
        expr: dunlin_raft_snapshot_failed == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "voter {{ $labels.node }} cannot write snapshots, so its log grows"
      - alert: DunlinVoterMissing
        # Three are assumed if no voter reports their number: all are gone, or run an older release.
        expr: |
          (count(dunlin_raft_term unless on (node) dunlin_raft_running == 0) or vector(0))
          < (max(dunlin_raft_voters) or 3 * group(last_over_time(dunlin_raft_term[1h])))
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "only {{ $value }} of the voters respond"
      - alert: DunlinLeaderChanges
        # In a deployment, each voter that restarts may hand over the leadership once.
        expr: |
          max(changes(dunlin_raft_term[15m]))
          > 3 + (count(dunlin_raft_term and on (job, instance) time() - process_start_time_seconds < 1200) or vector(0))
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} elections in 15 minutes"
      - alert: DunlinVoterBehind
        expr: scalar(max(dunlin_raft_committed_index)) - dunlin_raft_applied_index > 10000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "voter {{ $labels.node }} is {{ $value }} entries behind"
      - alert: DunlinDiskSlow
        expr: histogram_quantile(0.99, rate(dunlin_registry_sync_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "1 % of the log syncs of the voter at {{ $labels.instance }} take over 100 ms"
  - name: dunlin-calls
    rules:
      - alert: DunlinPanics
        expr: increase(dunlin_panics_total[10m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "handlers of {{ $labels.node }} panic"
      - alert: DunlinOverload
        expr: rate(dunlin_overloads_total[5m]) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} refuses calls with code 529, because too many wait"
      - alert: DunlinTimeouts
        expr: rate(dunlin_timeouts_total[5m]) / (rate(dunlin_messages_in_total[5m]) + rate(dunlin_forwarded_in_total[5m])) > 0.01
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "at least 1 % of the handlers of {{ $labels.node }} exceed their time limit"
      - alert: DunlinCallsExpire
        expr: rate(dunlin_calls_expired_total[5m]) / (rate(dunlin_messages_in_total[5m]) + rate(dunlin_forwarded_in_total[5m])) > 0.01
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "at least 1 % of the calls on {{ $labels.node }} wait too long, and do not run"
      - alert: DunlinCallsWait
        # The sum of the waits per second is the mean number of calls that wait.
        expr: |
          histogram_quantile(0.9, sum by (route, le) (rate(dunlin_call_wait_seconds_bucket[5m]))) > 1
          and sum by (route) (rate(dunlin_call_wait_seconds_sum[5m])) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "calls of {{ $labels.route }} wait over a second for their turn"
      - alert: DunlinRoomsBlocked
        expr: rate(dunlin_room_threads_blocked_seconds_total[2m]) > 0.05
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "all threads of rooms on {{ $labels.instance }} are blocked"
      - alert: DunlinShardBlocked
        expr: rate(dunlin_shard_blocked_seconds_total[2m]) > 0.05
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "a shard of {{ $labels.instance }} is blocked, so its clients wait"
      - alert: DunlinErrors
        expr: |
          sum by (route) (rate(dunlin_calls_total{outcome="error"}[5m])) / sum by (route) (rate(dunlin_calls_total[5m])) > 0.05
          and sum by (route) (rate(dunlin_calls_total[5m])) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "at least 5 % of the calls of {{ $labels.route }} fail"
      - alert: DunlinSlowCalls
        expr: histogram_quantile(0.99, sum by (route, le) (rate(dunlin_call_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "1 % of the calls of {{ $labels.route }} take over a second"
  - name: dunlin-clients
    rules:
      - alert: DunlinConnectionsShed
        expr: rate(dunlin_connections_shed_total[5m]) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} refuses connections because of a limit"
      - alert: DunlinHandshakesFail
        expr: |
          rate(dunlin_handshakes_refused_total[5m]) + rate(dunlin_handshakes_timed_out_total[5m]) + rate(dunlin_origins_refused_total[5m])
          > 0.2 * rate(dunlin_connections_opened_total[5m]) and rate(dunlin_connections_opened_total[5m]) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "at least 20 % of the connections to {{ $labels.node }} do not become sessions"
      - alert: DunlinSlowClients
        expr: rate(dunlin_slow_clients_total[5m]) * 300 > 0.01 * dunlin_sessions and dunlin_sessions > 100
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "at least 1 % of the clients of {{ $labels.node }} were disconnected in five minutes because they read too slowly"
      - alert: DunlinProtocolFaults
        expr: rate(dunlin_protocol_faults_total[5m]) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "clients of {{ $labels.node }} cause protocol errors"
  - name: dunlin-store
    rules:
      - alert: DunlinStoreDown
        expr: dunlin_channel_store_up == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not reach the database of its channels"
      - alert: DunlinStoreFails
        # Polls only read, so they succeed on a full disk. Nodes without stored channels do not poll.
        expr: rate(dunlin_channel_store_errors_total[2m]) > 0 unless dunlin_channel_store_up == 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "calls from {{ $labels.instance }} to the database of its channels keep failing"
      - alert: DunlinQueueStalled
        expr: max(dunlin_channel_queue_oldest_seconds) > 30
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "items from SQL have been waiting in the database for {{ humanizeDuration $value }}"
      - alert: DunlinStoreSlow
        expr: histogram_quantile(0.9, sum by (instance, kind, le) (rate(dunlin_store_seconds_bucket[5m]))) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "the {{ $labels.kind }} of {{ $labels.instance }} takes over a second for 10 % of its calls"
      - alert: DunlinSavesFail
        expr: sum by (instance, service) (rate(dunlin_room_saves_total{result="error"}[2m])) > 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot save the rooms of {{ $labels.service }}"
      - alert: DunlinDeadlinesLate
        expr: sum by (service) (rate(dunlin_room_wakeups_failed_total[2m])) > 0
        for: 3m
        labels: { severity: ticket }
        annotations:
          summary: "stored rooms of {{ $labels.service }} cannot be opened for their deadlines"
  - name: dunlin-applications
    rules:
      - alert: DunlinApplicationUnreached
        expr: max by (service) (dunlin_http_service_circuit_open) == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "the web application of {{ $labels.service }} keeps failing, and its calls are refused"
      - alert: DunlinApplicationFails
        expr: |
          sum by (service) (rate(dunlin_http_service_calls_total{outcome=~"application_error|timeout|overloaded"}[5m]))
          > 0.05 * sum by (service) (rate(dunlin_http_service_calls_total[5m]))
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "the web application of {{ $labels.service }} fails in at least 5 % of its calls"
      - alert: DunlinEventsWait
        expr: max by (endpoint) (dunlin_webhook_oldest_seconds) > 60
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "the webhook {{ $labels.endpoint }} accepts no events"
      - alert: DunlinEventsLost
        # The series begins with the first loss, which increase() does not see.
        expr: |
          sum by (endpoint) (
            increase(dunlin_webhook_events_total{outcome="lost"}[5m]) > 0
            or dunlin_webhook_events_total{outcome="lost"} > 0 unless dunlin_webhook_events_total offset 5m
          )
        labels: { severity: page }
        annotations:
          summary: "events for the webhook {{ $labels.endpoint }} were lost"
