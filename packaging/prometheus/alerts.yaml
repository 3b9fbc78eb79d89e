# Alerts for dunlin. Each says what to do in its description, or has a runbook in docs/operating/alerts.md.
# The rules expect a scrape job named dunlin. Adjust the thresholds to your cluster.
# After a change, run `promtool test rules alerts.test.yaml`.
groups:
  - name: dunlin-nodes
    rules:
      - alert: DunlinAllGone
        # With service discovery, a missing target has no series at all.
        expr: absent(up{job="dunlin"})
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Prometheus has no dunlin targets"
          description: >-
            The service may be down without any other alert firing. Check that the pods exist and that service discovery
            finds them.
      - alert: DunlinNodeGone
        expr: up{job="dunlin"} == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "the admin port of {{ $labels.instance }} is unreachable"
          description: >-
            If the node is running, clients may be unaffected: Prometheus's target page shows why the scrape fails, such
            as a wrong admin token. Otherwise, the other nodes take over, so check that the gates aren't at their
            connection limits. In a crash loop, look for `cannot start the node` in the log: without a quorum, a node
            exits after join_timeout.
      - alert: DunlinNodeNotReady
        expr: dunlin_ready == 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} has not been ready for two minutes"
          description: >-
            The load balancer sends it no new clients. Request /readyz for the reason. If the node is stopping, its
            shutdown hangs: save the log, then send a second SIGTERM, or SIGKILL.
      - alert: DunlinNodeNotStarted
        expr: dunlin_build_info unless on (job, instance) dunlin_ready
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has been starting for two minutes"
          description: >-
            It may also be restarting, and serves no clients. Its log shows what it is waiting for, usually the registry
            or the database.
      - alert: DunlinNodeUnfit
        expr: dunlin_unfit == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} is unfit (unhealthy) because of a {{ $labels.kind }} fault"
      - alert: DunlinLinkDown
        # Only counts peers that are up, because removing a node is not a failure.
        expr: dunlin_link_up == 0 and on (to) label_replace(dunlin_ready == 1, "to", "$1", "node", "(.+)")
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} has no link to {{ $labels.to }}, although both are running"
      - alert: DunlinSessionsLost
        expr: (sum(dunlin_sessions) or vector(0)) < 0.7 * sum(dunlin_sessions offset 5m) and sum(dunlin_sessions offset 5m) > 100
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "the session count fell by over 30% in five minutes"
          description: >-
            If one gate is affected, read its log. If all are, check what they share: the load balancer, DNS, the
            certificate, a deployment or your provider. dunlin_sessions_opened_total shows whether clients are coming
            back. The count also falls if a running gate can't be scraped.
      - alert: DunlinCertificateExpires
        expr: dunlin_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "certificate {{ $labels.path }} on {{ $labels.node }} expires in {{ humanizeDuration $value }}"
          description: >-
            Renew the file, and the node reloads it. Keys from systemd's LoadCredential need a restart. Certificates
            from `dunlin certs` last 90 days; renew them with --force. If yours last less than two weeks, lower this
            rule's threshold.
  # increase() misses what a process counts before its first scrape. For a process younger than the window, these
  # rules therefore fire on any value above 0.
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
          summary: "a node crashed or was cut off from the cluster"
      - alert: DunlinServerRestarts
        # A standalone server leaves no record of a crash, so one restart looks like a deployment. The start time
        # jitters between scrapes, which rules out changes().
        expr: |
          count_over_time((
            last_over_time(process_start_time_seconds{job="dunlin"}[10m])
            - last_over_time(process_start_time_seconds{job="dunlin"}[10m] offset 1m) > 5
          )[30m:1m]) > 1
          unless on (job, instance) last_over_time(dunlin_registry_up[30m])
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in 30 minutes"
          description: >-
            Unless you restarted this standalone server, it is crashing. Check its last log lines and exit code, and
            whether it ran out of memory.
      - alert: DunlinRoomsLost
        # A crashed node can't count its rooms. So the second part looks for a process that had rooms and is gone,
        # while others report a crash or tell members of a loss. A broken link causes such reports too, but ends no
        # process. A deployment ends processes, but causes no reports. The two must coincide within about three minutes,
        # so an unrelated fault during a deployment can fire this. A crashed node whose only rooms opened after its last
        # scrape fires just DunlinNodeCrashed.
        expr: |
          sum (
            increase(dunlin_room_losses_total{source!="member"}[10m]) > 0
            or dunlin_room_losses_total{source!="member"} > 0
            and on (job, instance) time() - process_start_time_seconds < 600
          )
          or max_over_time((
            sum (
              dunlin_rooms offset 2m > 0
              unless on (job, instance, service) dunlin_rooms_durable offset 2m
              unless on (job, instance)
              last_over_time(process_start_time_seconds[1m]) - process_start_time_seconds offset 2m < 5
            )
            and on () (
              increase(dunlin_node_crashes_total[3m]) > 0
              or dunlin_node_crashes_total > 0 and on (job, instance) time() - process_start_time_seconds < 180
              or increase(dunlin_nodes_removed_total[3m]) > 0
              or increase(dunlin_room_losses_total{source="member"}[3m]) > 0
            )
          )[8m:15s])
        labels: { severity: page }
        annotations:
          summary: "rooms were lost, along with their unsaved changes"
          description: >-
            Check the source label of dunlin_room_losses_total. With host, this node lost a room, and the log line `lost
            a room` shows the service, key and cause. With stop, which needs a working registry, another node lost rooms
            during shutdown and logged the same line: raise node.stop_timeout, or fix the store. If neither has grown, a
            node crashed, and its last values of dunlin_rooms show the services. Saved rooms continue from their last
            save, and channels in a database lose no items.
      - alert: DunlinTimersFail
        # increase() misses the failure that creates the series. Idle rooms drop ordinary timers by design.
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
          summary: "timers or deadlines failed in {{ $labels.service }}"
          description: >-
            The log line `a room's scheduled call failed` shows the route, key and cause. A deadline is retried after
            retry_in_s, so fix the cause or deploy a corrected handler. A timer is not retried. If the log says `dropped
            a deadline because its room ended first`, a node shut down with a room that it could neither move nor save.
            If it says `this timer is dropped`, a TypeScript room moved or stopped with a pending setTimeout or
            setInterval: replace the logged line with setTimer.
      - alert: DunlinSessionsNotMoved
        expr: |
          sum (
            increase(dunlin_sessions_not_moved_total[10m]) > 0
            or dunlin_sessions_not_moved_total > 0 and on (job, instance) time() - process_start_time_seconds < 600
          )
        labels: { severity: ticket }
        annotations:
          summary: "a shutdown closed sessions that should have moved to another gate"
          description: >-
            Those clients had to start new sessions. Check that the gate had links to the other gates, and that their
            shards weren't blocked.
      - alert: DunlinGaps
        expr: |
          sum by (reason) (
            increase(dunlin_session_gaps_total{reason!="notification"}[10m]) > 0
            or dunlin_session_gaps_total{reason!="notification"} > 0
            and on (job, instance) time() - process_start_time_seconds < 600
          )
        labels: { severity: ticket }
        annotations:
          summary: "clients may have missed messages (gap reason: {{ $labels.reason }})"
          description: >-
            They received a gap notice, and should reload their state. If no node crashed, look for flapping links in
            dunlin_links_total. The reason `state` is expected when you restart a backend that holds session values,
            groups or timers.
      - alert: DunlinNotificationsLost
        expr: |
          sum (
            increase(dunlin_notifications_lost_total[10m]) > 0
            or dunlin_notifications_lost_total > 0 and on (job, instance) time() - process_start_time_seconds < 600
          )
        labels: { severity: ticket }
        annotations:
          summary: "client notifications may not have reached their handlers"
          description: >-
            Their senders received a gap notice. Look for a crash, a broken link, a paused strict room, a panic, or a
            web app that is down. Use requests for messages that must arrive.
  - name: dunlin-registry
    rules:
      - alert: DunlinRegistryDown
        expr: dunlin_registry_up == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} cannot renew its registry record"
      - alert: DunlinRegistryRelayed
        # If only a few nodes have this fault, DunlinNodeUnfit fires instead.
        expr: dunlin_fault{kind="registry"} == 1 unless dunlin_unfit == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} reaches the registry only through another node"
          description: >-
            It logs `relaying through another node`. Users don't notice yet, but usually most nodes are affected
            (otherwise DunlinNodeUnfit fires) and depend on the few that still have a connection. Look for a firewall,
            stale DNS after a failover, or a database that is out of connections.
  - name: dunlin-voters
    rules:
      - alert: DunlinNoLeader
        expr: dunlin_raft_has_leader == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "voter {{ $labels.node }} sees no Raft leader"
      - alert: DunlinVoterStopped
        expr: dunlin_raft_running == 0
        labels: { severity: page }
        annotations:
          summary: "voter {{ $labels.node }} stopped because of an error"
          description: >-
            Its disk failed, its log is corrupt, or it was removed from the group. The process logs `voter stopped after
            a fatal error` with the cause, and shuts down. While a quorum remains, its rooms and clients move to the
            other nodes. If it stops again after a restart, replace the disk or the voter before another one fails (see
            docs/operating/registry.md).
      - alert: DunlinDiskFull
        expr: dunlin_raft_disk_full == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "the disk is full on voter {{ $labels.node }}"
          description: >-
            It gives up leadership, and serves only stale reads. If all disks fill up, no registry key can be written
            and no node can join. Free some space; you don't need to restart.
      - alert: DunlinSnapshotsFail
        expr: dunlin_raft_snapshot_failed == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "voter {{ $labels.node }} cannot write snapshots, so its log keeps growing"
          description: >-
            Users don't notice until the log fills the disk. The voter logs the cause, usually a disk error or too
            little space for the second copy that a snapshot needs.
      - alert: DunlinVoterMissing
        # Assumes three voters if none reports the group's size, because all are down.
        expr: |
          (count(dunlin_raft_term unless on (node) dunlin_raft_running == 0) or vector(0))
          < (max(dunlin_raft_voters) or 3 * group(last_over_time(dunlin_raft_term[1h])))
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "voters are missing: only {{ $value }} up"
          description: >-
            A voter isn't running or isn't being scraped. With three voters, one more failure loses the quorum. Restart
            it, or run `dunlin members replace` if its disk is lost (see docs/operating/registry.md). If you switched
            the registry to etcd or PostgreSQL, this alert clears an hour after you removed the voters.
      - alert: DunlinLeaderChanges
        # During a deployment, each restarting voter may transfer leadership once.
        expr: |
          max(changes(dunlin_raft_term[15m]))
          > 3 + (count(dunlin_raft_term and on (job, instance) time() - process_start_time_seconds < 1200) or vector(0))
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} Raft elections in 15 minutes"
          description: >-
            Each election delays registry writes. Check the leader's disk and CPU, and look for packet loss in
            dunlin_network_peer_sent_failures_total. Give the voters dedicated machines, or raise cluster.voter.tick if
            round trips are long.
      - alert: DunlinVoterBehind
        expr: scalar(max(dunlin_raft_committed_index)) - dunlin_raft_applied_index > 10000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "voter {{ $labels.node }} is {{ $value }} entries behind"
          description: >-
            If dunlin_raft_applied_index is catching up, wait. Otherwise, the voter needs a faster CPU or disk.
      - alert: DunlinDiskSlow
        # The histogram counts only finished syncs. The gauge also shows one that hangs.
        expr: |
          histogram_quantile(0.99, rate(dunlin_registry_sync_seconds_bucket[5m])) > 0.1
          or ignoring (node) (dunlin_raft_sync_seconds > 2 unless dunlin_raft_disk_full == 1)
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Raft log syncs on {{ $labels.instance }} take over 100 ms or hang"
          description: >-
            Every registry write waits for a quorum of syncs. If one hangs, the log says `the disk is stalled`. Look for
            other writers, exhausted burst credits, a lost network volume or a failing disk. A leader that falls 2 s
            behind hands over by itself; otherwise, use `dunlin leader transfer`.
  - name: dunlin-calls
    rules:
      - alert: DunlinPanics
        expr: increase(dunlin_panics_total[10m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "handlers are panicking on {{ $labels.node }}"
          description: >-
            Their clients received a 500. The log shows the route and source location of the bug.
      - alert: DunlinCapacityLow
        # A node is full at 0.8. The median ignores a deployment's peak.
        expr: quantile_over_time(0.5, dunlin_node_utilization[10m]) > 0.7
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} uses over 70% of its CPU or memory"
          description: >-
            A node is full at 80%. dunlin_node_resource_utilization shows whether CPU or memory is short. Add a node
            before the next peak; docs/capacity.md says how many you need.
      - alert: DunlinNodeFull
        # A node at its limit admits a room whenever another one ends, so the gauge alternates.
        expr: |
          max by (instance) (avg_over_time(dunlin_node_full[2m])) > 0.5
          or sum by (instance) (rate(dunlin_rooms_rejected_total[2m])) > 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has no capacity for new rooms"
      - alert: DunlinTicksSkipped
        expr: |
          rate(dunlin_room_ticks_skipped_total[2m])
          / (rate(dunlin_room_ticks_skipped_total[2m]) + rate(dunlin_room_tick_seconds_count[2m])) > 0.1
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "rooms of {{ $labels.service }} on {{ $labels.instance }} skip over 10% of their ticks"
          description: >-
            Players see stutter or slow motion. First look for a slow room with `dunlin rooms --failing`. Compare
            dunlin_room_tick_seconds with the tick's period, and move slow work out of the room. If
            dunlin_node_utilization is near or above 1, add a node.
      - alert: DunlinOverload
        # Rejected rooms count as overloads too, but DunlinNodeFull reports them.
        expr: rate(dunlin_overloads_total[2m]) > 0 unless on (instance) rate(dunlin_rooms_rejected_total[2m]) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} is overloaded and rejects calls with 529"
          description: >-
            Too many calls are queued. Find the slow route in dunlin_call_seconds, and what it waits for. Adding
            backends helps if CPU is the bottleneck, but not if a shared database is.
      - alert: DunlinTimeouts
        expr: rate(dunlin_timeouts_total[5m]) / (rate(dunlin_messages_in_total[5m]) + rate(dunlin_forwarded_in_total[5m])) > 0.01
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "over 1% of calls on {{ $labels.node }} time out"
          description: >-
            They exceed clients.request_timeout, and fail with 504. Find the slow route in dunlin_call_seconds, and what
            it waits for. Often a database is hanging.
      - alert: DunlinCallsExpire
        expr: rate(dunlin_calls_expired_total[5m]) / (rate(dunlin_messages_in_total[5m]) + rate(dunlin_forwarded_in_total[5m])) > 0.01
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "over 1% of calls on {{ $labels.node }} expire in a queue and never run"
      - alert: DunlinCallsWait
        # The rate of the summed wait times is the average number of queued calls.
        expr: |
          histogram_quantile(0.9, sum by (route, le) (rate(dunlin_call_wait_seconds_bucket[5m]))) > 1
          and sum by (route) (rate(dunlin_call_wait_seconds_sum[5m])) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "calls to {{ $labels.route }} are queued for over a second"
          description: >-
            Users feel the lag, although dunlin_call_seconds may not show it. Search the log for `a call was queued for
            a long time`, and follow the runbook for DunlinCallsExpire.
      - alert: DunlinScriptProcessFailing
        expr: sum without (reason) (increase(dunlin_script_process_failures_total[10m])) > 0 or dunlin_script_process_up == 0
        labels: { severity: page }
        annotations:
          summary: "the Node process on {{ $labels.instance }} has failed, and aborted its rooms"
      - alert: DunlinScriptProcessReplaced
        expr: increase(dunlin_script_process_replacements_total[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "the rooms on {{ $labels.instance }} have moved to a fresh Node process ({{ $labels.reason }})"
          description: >-
            That paused them briefly. After a leak, look for a module variable, cache or listener that keeps growing;
            dunlin_script_process_heap_bytes shows how fast. After an interruption, the log shows which line of your
            code looped.
      - alert: DunlinScriptErrors
        expr: rate(dunlin_script_errors_total[5m]) > 0.1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "the scripts on {{ $labels.instance }} keep throwing exceptions"
          description: >-
            They come from notifications, inputs or callbacks. The log line `a script failed` shows where and why.
      - alert: DunlinWebRequestsFail
        # The other reasons are a client's own fault, or part of a deployment.
        expr: rate(dunlin_web_failures_total{reason=~"overloaded|unavailable|lost|interrupted|timeout"}[2m]) > 0.1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "requests to the web app on {{ $labels.instance }} keep failing ({{ $labels.reason }})"
          description: >-
            The log line `a request to the web app failed` names the path and the cause.
      - alert: DunlinRoomsParked
        expr: max by (service) (dunlin_rooms_parked) > 0
        labels: { severity: ticket }
        annotations:
          summary: "parked rooms of {{ $labels.service }}: {{ $value }}"
          description: >-
            They have failed three times, and their players get 503 until you act. `dunlin rooms --failing` shows the
            cause. Deploy a fix and run `dunlin rooms release SERVICE`, or delete a room with `dunlin rooms end SERVICE
            KEY`.
      - alert: DunlinRoomsUnsavable
        expr: sum by (service) (dunlin_rooms_unsavable) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "rooms of {{ $labels.service }} that cannot be saved: {{ $value }}"
          description: >-
            A crash would take them back to their last good save. `dunlin rooms --failing` names the field. If a class
            is missing from `static known`, deploy a release that lists it: the rooms then move with their whole state.
      - alert: DunlinRoomsBlocked
        expr: rate(dunlin_room_threads_blocked_seconds_total[2m]) > 0.05
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "all room threads on {{ $labels.instance }} are blocked"
          description: >-
            Long ticks or handlers occupy them, so the node's other rooms freeze too. The log line `a tick took longer
            than its period` names the room, and dunlin_call_seconds shows the route. Split up the work, or move it to
            spawn_blocking.
      - alert: DunlinShardBlocked
        expr: rate(dunlin_shard_blocked_seconds_total[2m]) > 0.05
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "a shard on {{ $labels.instance }} is blocked, so its clients hang"
          description: >-
            The node stays ready. The log line `a call is blocking its thread` names the route; move its synchronous
            work to spawn_blocking. Ticks and hooks log a similar line. If there is none, suspect a spawned task or an
            overloaded machine. If the code never returns, restart the node.
      - alert: DunlinErrors
        expr: |
          sum by (route) (rate(dunlin_calls_total{outcome="error"}[5m])) / sum by (route) (rate(dunlin_calls_total[5m])) > 0.05
          and sum by (route) (rate(dunlin_calls_total[5m])) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "over 5% of calls to {{ $labels.route }} fail"
          description: >-
            Suspect a recent client or server deployment. If errors are normal for that route, raise its threshold.
      - alert: DunlinSlowCalls
        expr: histogram_quantile(0.99, sum by (route, le) (rate(dunlin_call_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "p99 latency of {{ $labels.route }} is over a second"
          description: >-
            If the route is Service.*, a gate measured it, including the network. Compare it with
            dunlin_link_round_trip_seconds and the backend's own latency.
  - name: dunlin-clients
    rules:
      - alert: DunlinConnectionsShed
        expr: rate(dunlin_connections_shed_total[2m]) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} has hit a limit and rejects connections"
          description: >-
            The log line `rejected connections over a limit` says which: connections_max, connections_per_address_max,
            accepts_per_second_max or file descriptors. If all clients have the same address, make your load balancer
            forward client addresses. If clients are reconnecting after an outage, or a few addresses are attacking you,
            the limit is doing its job. If traffic has grown, raise the limit or add gates.
      - alert: DunlinHandshakesFail
        expr: |
          rate(dunlin_handshakes_refused_total[5m]) + rate(dunlin_handshakes_timed_out_total[5m]) + rate(dunlin_origins_refused_total[5m])
          > 0.2 * rate(dunlin_connections_opened_total[5m]) and rate(dunlin_connections_opened_total[5m]) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "over 20% of connections to {{ $labels.node }} fail before a session starts"
          description: >-
            Users may be locked out. If dunlin_handshakes_refused_total is growing, the log shows why handshakes are
            invalid or rejected. For dunlin_handshakes_timed_out_total, suspect scanners, TCP health checks or packet
            loss. For dunlin_origins_refused_total, add your frontend's origin to clients.origins.
      - alert: DunlinSlowClients
        expr: rate(dunlin_slow_clients_total[5m]) * 300 > 0.01 * dunlin_sessions and dunlin_sessions > 100
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} disconnected over 1% of its clients in five minutes for reading too slowly"
          description: >-
            Send fewer or smaller events, or use WhenFull::Coalesce. If only one gate is affected, its network may be
            saturated.
      - alert: DunlinProtocolFaults
        expr: rate(dunlin_protocol_faults_total[5m]) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} keeps disconnecting clients for protocol violations"
          description: >-
            The log line `disconnected a client` says how. After a client release, suspect a bug. Otherwise it may be a
            scanner, which doesn't affect your users.
  - name: dunlin-store
    rules:
      - alert: DunlinStoreDown
        expr: dunlin_channel_store_up == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot reach the channel database"
          description: >-
            The log line `cannot poll the channel store` shows the cause. Publishing to stored channels and opening
            stored rooms fail with 503.
      - alert: DunlinStoreFails
        # Polls only read, so they succeed on a full disk. Nodes without stored channels do not poll.
        expr: rate(dunlin_channel_store_errors_total[2m]) > 0 unless dunlin_channel_store_up == 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "calls from {{ $labels.instance }} to the channel database keep failing"
          description: >-
            Publishing to stored channels fails with 503. Usually the database is rejecting writes: look for a full
            disk, a read-only server after a failover, or a transaction that keeps a channel locked. After timeouts, the
            cause in dunlin_database_timeouts_total tells a lock from an exhausted pool, and the log names the process
            that holds the lock.
      - alert: DunlinQueueStalled
        # A node that can't reach the database keeps reporting the last value that it read.
        expr: max(dunlin_channel_queue_oldest_seconds unless dunlin_channel_store_up == 0) > 30
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "items queued from SQL have been waiting for {{ humanizeDuration $value }}"
          description: >-
            Clients see stale data. If dunlin_channel_items_total is growing, the nodes are working through a bulk
            change. If the log says `cannot publish a channel's rows in dunlin.queue`, fix the cause or delete the row.
            Otherwise, look for a blocking transaction in pg_stat_activity, a full disk or a read-only database.
      - alert: DunlinItemsDropped
        # A node that has just started may report items before its first scrape.
        expr: |
          sum(
            increase(dunlin_channel_items_dropped_total[10m]) > 0
            or dunlin_channel_items_dropped_total unless dunlin_channel_items_dropped_total offset 10m
          ) > 0
        labels: { severity: ticket }
        annotations:
          summary: "items queued from SQL were dropped, because their IDs were in use"
          description: >-
            No client received them. The log line `dropped an item queued from SQL` and the cluster page name the
            channel and the ID. The body isn't kept, so publish it again with a new ID. A trigger that passes the row's
            key to dunlin.enqueue as the ID causes this at each update.
      - alert: DunlinStoreSlow
        expr: histogram_quantile(0.9, sum by (instance, kind, le) (rate(dunlin_store_seconds_bucket[5m]))) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "p90 {{ $labels.kind }} latency on {{ $labels.instance }} is over a second"
          description: >-
            Stored channels deliver items late, stored rooms open slowly, and a crash would undo more. The node still
            counts as healthy. If only one node reports this, check its network. Otherwise, check the database's load
            and locks, and dunlin_database_statements_waiting.
      - alert: DunlinSavesBehind
        expr: max by (instance) (max_over_time(dunlin_room_saves_overdue[1m])) > 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "saves on {{ $labels.instance }} are falling behind"
          description: >-
            They keep taking over 2 s, or never finish. A crash would undo that much more, and publishers to channels in
            a directory wait that long. If the log says `saves are falling behind`, the node also rejects new rooms.
            dunlin_room_saves_overdue shows the backlog. Check the disk or the database's load and locks, or save less
            often.
      - alert: DunlinSavesFail
        expr: sum by (instance, service) (rate(dunlin_room_saves_total{result="error"}[2m])) > 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot save {{ $labels.service }} rooms"
          description: >-
            Fix the store before you restart the node, or users lose the unsaved changes. Publishing to channels that
            are stored in a directory fails with 503. The log line `cannot update a room in the store` shows the cause,
            usually a full disk or a database failure.
      - alert: DunlinDeadlinesLate
        expr: sum by (service) (rate(dunlin_room_wakeups_failed_total[2m])) > 0
        for: 3m
        labels: { severity: ticket }
        annotations:
          summary: "deadlines are late because stored {{ $labels.service }} rooms cannot be opened"
          description: >-
            Nodes retry every few seconds. The log line `cannot open a room for its deadline` shows the key and cause:
            usually a value that this release can't read, a failing `#[after_init]`, a blocked room, or a node that has
            reached rooms_max. After a crash, the attempt (route `$wake`) can also time out until the lost node is
            replaced.
  - name: dunlin-applications
    rules:
      - alert: DunlinApplicationUnreached
        # Only a call closes the circuit breaker, so it stays open on an idle node after the app has recovered.
        expr: |
          max by (service) (
            dunlin_http_service_circuit_open == 1
            unless sum without (outcome) (rate(dunlin_http_service_calls_total[5m])) == 0
          )
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "the web app behind {{ $labels.service }} keeps failing, so its circuit breaker is open"
          description: >-
            Clients receive 503. The log line `the web application is unavailable` shows the cause. Check that the app
            is running and that every gate can reach its url. Calls resume on their own. This alert also resolves after
            five minutes without calls.
      - alert: DunlinApplicationFails
        expr: |
          sum by (service) (rate(dunlin_http_service_calls_total{outcome=~"application_error|timeout|overloaded"}[5m]))
          > 0.05 * sum by (service) (rate(dunlin_http_service_calls_total[5m]))
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "over 5% of calls to the web app behind {{ $labels.service }} fail"
          description: >-
            Check the outcome label of dunlin_http_service_calls_total. With application_error, the app returned 5xx or
            an invalid reply: the node logs the start of the response, and checks for clock skew after a 401 or 403.
            With timeout, look for slow queries or too few workers, or raise the service's timeout. With overloaded,
            both requests_max and waiting_max are exhausted: add workers, and raise requests_max to match.
      - alert: DunlinEventsWait
        expr: max by (endpoint) (dunlin_webhook_oldest_seconds) > 60
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "webhook {{ $labels.endpoint }} is not accepting events"
          description: >-
            Your app is over a minute behind. The log line `webhook delivery failed` shows the cause; check the URL and
            secret. Nodes retry, but one that shuts down loses its unsent events and exits with code 6.
      - alert: DunlinEventsLost
        # increase() misses the first loss, which creates the series. A failed scrape doesn't make a series new.
        expr: |
          sum by (endpoint) (
            increase(dunlin_webhook_events_total{outcome="lost"}[5m]) > 0
            or dunlin_webhook_events_total{outcome="lost"} > 0 unless dunlin_webhook_events_total offset 5m
            and on (job, instance) (up offset 5m == 1 or time() - process_start_time_seconds < 600)
          )
        labels: { severity: page }
        annotations:
          summary: "events for webhook {{ $labels.endpoint }} were lost"
          description: >-
            The queue overflowed, or your app kept rejecting an event. Your app receives events.lost, and should repair
            its state as docs/server-api.md describes.
