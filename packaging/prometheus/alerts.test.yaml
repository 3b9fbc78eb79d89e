# Tests when alerts fire: promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 30s
tests:
  - name: Everything is gone, and with it all series, as on Kubernetes. Three voters and 5,000 sessions were there for ten minutes.
    interval: 30s
    input_series:
      - { series: 'up{job="dunlin",instance="v1"}', values: "1x20 _x60" }
      - { series: 'dunlin_raft_term{node="n1"}', values: "1x20 _x60" }
      - { series: 'dunlin_raft_term{node="n2"}', values: "1x20 _x60" }
      - { series: 'dunlin_raft_term{node="n3"}', values: "1x20 _x60" }
      - { series: 'dunlin_raft_has_leader{node="n1"}', values: "1x20 _x60" }
      - { series: 'dunlin_sessions{node="n1"}', values: "5000x20 _x60" }
    alert_rule_test:
      - { eval_time: 9m, alertname: DunlinAllGone, exp_alerts: [] }
      - { eval_time: 9m, alertname: DunlinVoterMissing, exp_alerts: [] }
      - { eval_time: 9m, alertname: DunlinSessionsLost, exp_alerts: [] }
      - eval_time: 18m
        alertname: DunlinAllGone
        exp_alerts:
          - exp_labels: { job: dunlin, severity: page }
            exp_annotations:
              summary: "Prometheus has no dunlin targets"
              description: &AllGone >-
                The service may be down without any other alert firing. Check that the pods exist and that service
                discovery finds them.
      - eval_time: 18m
        alertname: DunlinSessionsLost
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "the session count fell by over 30% in five minutes"
              description: &SessionsLost >-
                If one gate is affected, read its log. If all are, check what they share: the load balancer, DNS, the
                certificate, a deployment or your provider. dunlin_sessions_opened_total shows whether clients are
                coming back. The count also falls if a running gate can't be scraped.
      - eval_time: 25m
        alertname: DunlinVoterMissing
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "voters are missing: only 0 up"
              description: &VoterMissing >-
                A voter isn't running or isn't being scraped. With three voters, one more failure loses the quorum.
                Restart it, or run `dunlin members replace` if its disk is lost (see docs/operating/registry.md). If you
                switched the registry to etcd or PostgreSQL, this alert clears an hour after you removed the voters.

  - name: A room of n1 is overloaded from the tenth minute to the twentieth. Another route has rare long waits, and a third many short ones.
    interval: 1m
    input_series:
      - { series: 'dunlin_messages_in_total{node="n1"}', values: "0+1200x40" }
      - { series: 'dunlin_forwarded_in_total{node="n1"}', values: "0x40" }
      - { series: 'dunlin_calls_expired_total{node="n1"}', values: "0x9 0+800x10 8000x19" }
      - { series: 'dunlin_call_wait_seconds_bucket{route="Table.play",le="1"}', values: "0x40" }
      - { series: 'dunlin_call_wait_seconds_bucket{route="Table.play",le="10"}', values: "0x9 0+1200x10 12000x19" }
      - { series: 'dunlin_call_wait_seconds_bucket{route="Table.play",le="+Inf"}', values: "0x9 0+1200x10 12000x19" }
      - { series: 'dunlin_call_wait_seconds_sum{route="Table.play"}', values: "0x9 0+10000x10 100000x19" }
      - { series: 'dunlin_call_wait_seconds_bucket{route="Shop.buy",le="1"}', values: "0x40" }
      - { series: 'dunlin_call_wait_seconds_bucket{route="Shop.buy",le="10"}', values: "0+1x40" }
      - { series: 'dunlin_call_wait_seconds_bucket{route="Shop.buy",le="+Inf"}', values: "0+1x40" }
      - { series: 'dunlin_call_wait_seconds_sum{route="Shop.buy"}', values: "0+2x40" }
      - { series: 'dunlin_call_wait_seconds_bucket{route="Chat.say",le="1"}', values: "0+60000x40" }
      - { series: 'dunlin_call_wait_seconds_bucket{route="Chat.say",le="+Inf"}', values: "0+60000x40" }
      - { series: 'dunlin_call_wait_seconds_sum{route="Chat.say"}', values: "0+600x40" }
    alert_rule_test:
      - { eval_time: 10m, alertname: DunlinCallsExpire, exp_alerts: [] }
      - eval_time: 13m
        alertname: DunlinCallsExpire
        exp_alerts:
          - exp_labels: { node: n1, severity: page }
            exp_annotations: { summary: "over 1% of calls on n1 expire in a queue and never run" }
      - eval_time: 18m
        alertname: DunlinCallsWait
        exp_alerts:
          - exp_labels: { route: Table.play, severity: ticket }
            exp_annotations:
              summary: "calls to Table.play are queued for over a second"
              description: &CallsWait >-
                Users feel the lag, although dunlin_call_seconds may not show it. Search the log for `a call was queued
                for a long time`, and follow the runbook for DunlinCallsExpire.
      - { eval_time: 27m, alertname: DunlinCallsExpire, exp_alerts: [] }
      - { eval_time: 27m, alertname: DunlinCallsWait, exp_alerts: [] }

  - name: A backend crashes and is back after a minute. The gate has a link to it again; a node has none to itself.
    interval: 30s
    input_series:
      - { series: 'up{job="dunlin",instance="b1"}', values: "1x20 0 0 1x40" }
      - { series: 'up{job="dunlin",instance="g1"}', values: "1x62" }
      - { series: 'dunlin_ready{node="b1"}', values: "1x20 _ _ 1x40" }
      - { series: 'dunlin_ready{node="g1"}', values: "1x62" }
      - { series: 'dunlin_link_up{node="g1",to="b1"}', values: "1x20 0 0 1x40" }
      - { series: 'dunlin_sessions{node="g1"}', values: "5000x62" }
    alert_rule_test:
      - { eval_time: 11m, alertname: DunlinNodeGone, exp_alerts: [] }
      - { eval_time: 11m, alertname: DunlinLinkDown, exp_alerts: [] }
      - { eval_time: 20m, alertname: DunlinNodeGone, exp_alerts: [] }
      - { eval_time: 20m, alertname: DunlinLinkDown, exp_alerts: [] }
      - { eval_time: 20m, alertname: DunlinNodeNotReady, exp_alerts: [] }
      - { eval_time: 20m, alertname: DunlinSessionsLost, exp_alerts: [] }

  - name: One node cannot be reached for ten minutes, and another one loses its store for a moment.
    interval: 30s
    input_series:
      - { series: 'dunlin_unfit{node="n1",kind="links"}', values: "0x10 1x20 0x10" }
      - { series: 'dunlin_unfit{node="n2",kind="room_store"}', values: "0x19 1 0x20" }
    alert_rule_test:
      - eval_time: 10m
        alertname: DunlinNodeUnfit
        exp_alerts:
          - exp_labels: { severity: page, node: n1, kind: links }
            exp_annotations: { summary: "n1 is unfit (unhealthy) because of a links fault" }

  - name: A node stays away, one of three voters has stopped because of an error, and another one cannot write snapshots.
    interval: 30s
    input_series:
      - { series: 'up{job="dunlin",instance="n1"}', values: "1x20 0x40" }
      - { series: 'dunlin_raft_term{node="n1"}', values: "4x60" }
      - { series: 'dunlin_raft_term{node="n2"}', values: "4x60" }
      - { series: 'dunlin_raft_term{node="n3"}', values: "4x60" }
      - { series: 'dunlin_raft_running{node="n1"}', values: "1x60" }
      - { series: 'dunlin_raft_running{node="n2"}', values: "1x60" }
      - { series: 'dunlin_raft_running{node="n3"}', values: "1x20 0x40" }
      - { series: 'dunlin_raft_snapshot_failed{node="n2"}', values: "0x20 1x40" }
    alert_rule_test:
      - eval_time: 25m
        alertname: DunlinNodeGone
        exp_alerts:
          - exp_labels: { job: dunlin, instance: n1, severity: page }
            exp_annotations:
              summary: "the admin port of n1 is unreachable"
              description: &NodeGone >-
                If the node is running, clients may be unaffected: Prometheus's target page shows why the scrape fails,
                such as a wrong admin token. Otherwise, the other nodes take over, so check that the gates aren't at
                their connection limits. In a crash loop, look for `cannot start the node` in the log: without a quorum,
                a node exits after join_timeout.
      - eval_time: 25m
        alertname: DunlinVoterStopped
        exp_alerts:
          - exp_labels: { node: n3, severity: page }
            exp_annotations:
              summary: "voter n3 stopped because of an error"
              description: &VoterStopped >-
                Its disk failed, its log is corrupt, or it was removed from the group. The process logs `voter stopped
                after a fatal error` with the cause, and shuts down. While a quorum remains, its rooms and clients move
                to the other nodes. If it stops again after a restart, replace the disk or the voter before another one
                fails (see docs/operating/registry.md).
      - eval_time: 25m
        alertname: DunlinVoterMissing
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "voters are missing: only 2 up"
              description: *VoterMissing
      - eval_time: 25m
        alertname: DunlinSnapshotsFail
        exp_alerts:
          - exp_labels: { node: n2, severity: ticket }
            exp_annotations:
              summary: "voter n2 cannot write snapshots, so its log keeps growing"
              description: &SnapshotsFail >-
                Users don't notice until the log fills the disk. The voter logs the cause, usually a disk error or too
                little space for the second copy that a snapshot needs.

  - name: Two certificates end in a week and ten minutes, 605,400 s after the time begins. One of them is renewed in time.
    interval: 1m
    input_series:
      - { series: 'dunlin_certificate_expiry_timestamp_seconds{instance="a",node="g1",use="clients",path="new.pem"}', values: "605400x4 8640000x30" }
      - { series: 'dunlin_certificate_expiry_timestamp_seconds{instance="a",node="g1",use="cluster",path="old.pem"}', values: "605400x35" }
    alert_rule_test:
      - { eval_time: 10m, alertname: DunlinCertificateExpires, exp_alerts: [] }
      - eval_time: 20m
        alertname: DunlinCertificateExpires
        exp_alerts:
          - exp_labels: { instance: a, node: g1, use: cluster, path: old.pem, severity: ticket }
            exp_annotations:
              summary: "certificate old.pem on g1 expires in 6d 23h 50m 0s"
              description: &CertificateExpires >-
                Renew the file, and the node reloads it. Keys from systemd's LoadCredential need a restart. Certificates
                from `dunlin certs` last 90 days; renew them with --force. If yours last less than two weeks, lower this
                rule's threshold.

  - name: A web application is down for ten minutes, and its events wait. Another one fails in every tenth call.
    interval: 30s
    input_series:
      - { series: 'dunlin_http_service_circuit_open{service="Chat",instance="g1"}', values: "0x10 1x20 0x20" }
      - { series: 'dunlin_http_service_circuit_open{service="Shop",instance="g1"}', values: "0x50" }
      - { series: 'dunlin_http_service_calls_total{service="Shop",outcome="ok",instance="g1"}', values: "0+270x50" }
      - { series: 'dunlin_http_service_calls_total{service="Shop",outcome="timeout",instance="g1"}', values: "0+30x50" }
      - { series: 'dunlin_webhook_oldest_seconds{endpoint="app",instance="g1"}', values: "0x10 0+30x20 0x20" }
    alert_rule_test:
      - { eval_time: 4m, alertname: DunlinApplicationUnreached, exp_alerts: [] }
      - eval_time: 10m
        alertname: DunlinApplicationUnreached
        exp_alerts:
          - exp_labels: { service: Chat, severity: page }
            exp_annotations:
              summary: "the web app behind Chat keeps failing, so its circuit breaker is open"
              description: &ApplicationUnreached >-
                Clients receive 503. The log line `the web application is unavailable` shows the cause. Check that the
                app is running and that every gate can reach its url. Calls resume on their own. This alert also
                resolves after five minutes without calls.
      - eval_time: 12m
        alertname: DunlinApplicationFails
        exp_alerts:
          - exp_labels: { service: Shop, severity: ticket }
            exp_annotations:
              summary: "over 5% of calls to the web app behind Shop fail"
              description: &ApplicationFails >-
                Check the outcome label of dunlin_http_service_calls_total. With application_error, the app returned 5xx
                or an invalid reply: the node logs the start of the response, and checks for clock skew after a 401 or
                403. With timeout, look for slow queries or too few workers, or raise the service's timeout. With
                overloaded, both requests_max and waiting_max are exhausted: add workers, and raise requests_max to
                match.
      - eval_time: 14m
        alertname: DunlinEventsWait
        exp_alerts:
          - exp_labels: { endpoint: app, severity: ticket }
            exp_annotations:
              summary: "webhook app is not accepting events"
              description: &EventsWait >-
                Your app is over a minute behind. The log line `webhook delivery failed` shows the cause; check the URL
                and secret. Nodes retry, but one that shuts down loses its unsent events and exits with code 6.
      - { eval_time: 20m, alertname: DunlinEventsWait, exp_alerts: [] }
      - { eval_time: 20m, alertname: DunlinEventsLost, exp_alerts: [] }

  - name: The Node process of one node restarts, and that of another one can't.
    interval: 30s
    input_series:
      - { series: 'dunlin_script_process_failures_total{instance="g1", reason="frozen"}', values: "0x4 1x46" }
      - { series: 'dunlin_script_process_up{instance="g1"}', values: "1x50" }
      - { series: 'dunlin_script_process_up{instance="g2"}', values: "1x14 0x36" }
    alert_rule_test:
      - eval_time: 5m
        alertname: DunlinScriptProcessFailing
        exp_alerts:
          - exp_labels: { instance: g1, severity: page }
            exp_annotations: { summary: "the Node process on g1 has failed, and aborted its rooms" }
      - eval_time: 20m
        alertname: DunlinScriptProcessFailing
        exp_alerts:
          - exp_labels: { instance: g2, severity: page }
            exp_annotations: { summary: "the Node process on g2 has failed, and aborted its rooms" }

  - name: A node drops an item whose ID is in use.
    interval: 30s
    input_series:
      - { series: 'dunlin_channel_items_dropped_total{instance="g1"}', values: "0x30 1x40" }
    alert_rule_test:
      - { eval_time: 5m, alertname: DunlinItemsDropped, exp_alerts: [] }
      - eval_time: 20m
        alertname: DunlinItemsDropped
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "items queued from SQL were dropped, because their IDs were in use"
              description: &ItemsDropped >-
                No client received them. The log line `dropped an item queued from SQL` and the cluster page name the
                channel and the ID. The body isn't kept, so publish it again with a new ID. A trigger that passes the
                row's key to dunlin.enqueue as the ID causes this at each update.
      - { eval_time: 30m, alertname: DunlinItemsDropped, exp_alerts: [] }

  - name: One room is parked, two can't be saved, and a script leaks and throws.
    interval: 30s
    input_series:
      - { series: 'dunlin_rooms_parked{instance="g1", service="Game"}', values: "0x4 1x46" }
      - { series: 'dunlin_rooms_parked{instance="g2", service="Game"}', values: "0x4 1x46" }
      - { series: 'dunlin_rooms_unsavable{instance="g1", service="Game"}', values: "0x4 1x46" }
      - { series: 'dunlin_rooms_unsavable{instance="g2", service="Game"}', values: "0x4 1x46" }
      - { series: 'dunlin_script_process_replacements_total{instance="g1", reason="leak"}', values: "0x4 1x46" }
      - { series: 'dunlin_script_errors_total{instance="g1"}', values: "0+30x50" }
      - { series: 'dunlin_script_errors_total{instance="g2"}', values: "0x20 5x30" }
    alert_rule_test:
      - eval_time: 20m
        alertname: DunlinRoomsParked
        exp_alerts:
          - exp_labels: { service: Game, severity: ticket }
            exp_annotations:
              summary: "parked rooms of Game: 1"
              description: &RoomsParked >-
                They have failed three times, and their players get 503 until you act. `dunlin rooms --failing` shows
                the cause. Deploy a fix and run `dunlin rooms release SERVICE`, or delete a room with `dunlin rooms end
                SERVICE KEY`.
      - eval_time: 20m
        alertname: DunlinRoomsUnsavable
        exp_alerts:
          - exp_labels: { service: Game, severity: page }
            exp_annotations:
              summary: "rooms of Game that cannot be saved: 2"
              description: &RoomsUnsavable >-
                A crash would take them back to their last good save. `dunlin rooms --failing` names the field. If a
                class is missing from `static known`, deploy a release that lists it: the rooms then move with their
                whole state.
      - eval_time: 20m
        alertname: DunlinScriptProcessReplaced
        exp_alerts:
          - exp_labels: { instance: g1, reason: leak, severity: ticket }
            exp_annotations:
              summary: "the rooms on g1 have moved to a fresh Node process (leak)"
              description: &ScriptProcessReplaced >-
                That paused them briefly. After a leak, look for a module variable, cache or listener that keeps
                growing; dunlin_script_process_heap_bytes shows how fast. After an interruption, the log shows which
                line of your code looped.
      - eval_time: 20m
        alertname: DunlinScriptErrors
        exp_alerts:
          - exp_labels: { instance: g1, severity: ticket }
            exp_annotations:
              summary: "the scripts on g1 keep throwing exceptions"
              description: &ScriptErrors >-
                They come from notifications, inputs or callbacks. The log line `a script failed` shows where and why.

  - name: The web app of one node keeps timing out. Another node has slow clients, and one short outage.
    interval: 30s
    input_series:
      - { series: 'dunlin_web_failures_total{instance="g1", reason="timeout"}', values: "0+30x40" }
      - { series: 'dunlin_web_failures_total{instance="g2", reason="slow_client"}', values: "0+30x40" }
      - { series: 'dunlin_web_failures_total{instance="g2", reason="lost"}', values: "0x20 500x20" }
    alert_rule_test:
      - eval_time: 15m30s
        alertname: DunlinWebRequestsFail
        exp_alerts:
          - exp_labels: { instance: g1, reason: timeout, severity: page }
            exp_annotations:
              summary: "requests to the web app on g1 keep failing (timeout)"
              description: &WebRequestsFail >-
                The log line `a request to the web app failed` names the path and the cause.

  - name: Long ticks block the rooms of one node for ten minutes, and those of another one once.
    interval: 30s
    input_series:
      - { series: 'dunlin_room_threads_blocked_seconds_total{instance="g1"}', values: "0x10 0+6x20 120x20" }
      - { series: 'dunlin_room_threads_blocked_seconds_total{instance="g2"}', values: "0x16 14x34" }
    alert_rule_test:
      - eval_time: 10m
        alertname: DunlinRoomsBlocked
        exp_alerts:
          - exp_labels: { instance: g1, severity: page }
            exp_annotations:
              summary: "all room threads on g1 are blocked"
              description: &RoomsBlocked >-
                Long ticks or handlers occupy them, so the node's other rooms freeze too. The log line `a tick took
                longer than its period` names the room, and dunlin_call_seconds shows the route. Split up the work, or
                move it to spawn_blocking.
      - { eval_time: 20m, alertname: DunlinRoomsBlocked, exp_alerts: [] }

  - name: A shard of one node hangs for ten minutes, and one of another node for eight seconds.
    interval: 30s
    input_series:
      - { series: 'dunlin_shard_blocked_seconds_total{instance="g1"}', values: "0x10 0+30x20 600x20" }
      - { series: 'dunlin_shard_blocked_seconds_total{instance="g2"}', values: "0x16 8x34" }
    alert_rule_test:
      - eval_time: 10m
        alertname: DunlinShardBlocked
        exp_alerts:
          - exp_labels: { instance: g1, severity: page }
            exp_annotations:
              summary: "a shard on g1 is blocked, so its clients hang"
              description: &ShardBlocked >-
                The node stays ready. The log line `a call is blocking its thread` names the route; move its synchronous
                work to spawn_blocking. Ticks and hooks log a similar line. If there is none, suspect a spawned task or
                an overloaded machine. If the code never returns, restart the node.
      - { eval_time: 20m, alertname: DunlinShardBlocked, exp_alerts: [] }

  - name: The database is slow for one node.
    interval: 30s
    input_series:
      - { series: 'dunlin_store_seconds_bucket{instance="g1",kind="room_store",le="1"}', values: "0+5x30" }
      - { series: 'dunlin_store_seconds_bucket{instance="g1",kind="room_store",le="2.5"}', values: "0+20x30" }
      - { series: 'dunlin_store_seconds_bucket{instance="g1",kind="room_store",le="+Inf"}', values: "0+20x30" }
      - { series: 'dunlin_store_seconds_bucket{instance="g2",kind="room_store",le="1"}', values: "0+19x30" }
      - { series: 'dunlin_store_seconds_bucket{instance="g2",kind="room_store",le="2.5"}', values: "0+20x30" }
      - { series: 'dunlin_store_seconds_bucket{instance="g2",kind="room_store",le="+Inf"}', values: "0+20x30" }
    alert_rule_test:
      - eval_time: 10m
        alertname: DunlinStoreSlow
        exp_alerts:
          - exp_labels: { instance: g1, kind: room_store, severity: ticket }
            exp_annotations:
              summary: "p90 room_store latency on g1 is over a second"
              description: &StoreSlow >-
                Stored channels deliver items late, stored rooms open slowly, and a crash would undo more. The node
                still counts as healthy. If only one node reports this, check its network. Otherwise, check the
                database's load and locks, and dunlin_database_statements_waiting.

  - name: One node's saves are stuck for ten minutes. Another one's are late once.
    interval: 30s
    input_series:
      - { series: 'dunlin_room_saves_overdue{instance="g1"}', values: "_x10 200x20 0x20" }
      - { series: 'dunlin_room_saves_overdue{instance="g2"}', values: "_x18 3 0x30" }
    alert_rule_test:
      - eval_time: 10m
        alertname: DunlinSavesBehind
        exp_alerts:
          - exp_labels: { instance: g1, severity: page }
            exp_annotations:
              summary: "saves on g1 are falling behind"
              description: &SavesBehind >-
                They keep taking over 2 s, or never finish. A crash would undo that much more, and publishers to
                channels in a directory wait that long. If the log says `saves are falling behind`, the node also
                rejects new rooms. dunlin_room_saves_overdue shows the backlog. Check the disk or the database's load
                and locks, or save less often.
      - { eval_time: 20m, alertname: DunlinSavesBehind, exp_alerts: [] }

  - name: One node loses its database for ten minutes. Another one fails in one poll and one save.
    interval: 30s
    input_series:
      - { series: 'dunlin_channel_store_up{instance="g1"}', values: "1x10 0x20 1x20" }
      - { series: 'dunlin_channel_store_up{instance="g2"}', values: "1x18 0 1x30" }
      - { series: 'dunlin_room_saves_total{service="Farm",result="error",instance="g1"}', values: "0x10 0+6x20 120x20" }
      - { series: 'dunlin_room_saves_total{service="Farm",result="error",instance="g2"}', values: "0x16 1x34" }
    alert_rule_test:
      - eval_time: 10m
        alertname: DunlinStoreDown
        exp_alerts:
          - exp_labels: { instance: g1, severity: page }
            exp_annotations:
              summary: "g1 cannot reach the channel database"
              description: &StoreDown >-
                The log line `cannot poll the channel store` shows the cause. Publishing to stored channels and opening
                stored rooms fail with 503.
      - eval_time: 10m
        alertname: DunlinSavesFail
        exp_alerts:
          - exp_labels: { instance: g1, service: Farm, severity: page }
            exp_annotations:
              summary: "g1 cannot save Farm rooms"
              description: &SavesFail >-
                Fix the store before you restart the node, or users lose the unsaved changes. Publishing to channels
                that are stored in a directory fails with 503. The log line `cannot update a room in the store` shows
                the cause, usually a full disk or a database failure.
      - { eval_time: 20m, alertname: DunlinStoreDown, exp_alerts: [] }
      - { eval_time: 20m, alertname: DunlinSavesFail, exp_alerts: [] }

  - name: One deadline fails once, and idle rooms drop timers. A stored room cannot be opened for ten minutes.
    interval: 1m
    input_series:
      - series: 'dunlin_room_timers_failed_total{service="Match",kind="deadline",reason="error"}'
        values: "_x12 1x30"
      - series: 'dunlin_room_timers_failed_total{service="Chat",kind="timer",reason="dropped"}'
        values: "1+1x42"
      - { series: 'dunlin_room_wakeups_failed_total{service="Chess"}', values: "0x5 0+10x10 100x25" }
    alert_rule_test:
      - eval_time: 14m
        alertname: DunlinTimersFail
        exp_alerts:
          - exp_labels: { service: Match, severity: ticket }
            exp_annotations:
              summary: "timers or deadlines failed in Match"
              description: &TimersFail >-
                The log line `a room's scheduled call failed` shows the route, key and cause. A deadline is retried
                after retry_in_s, so fix the cause or deploy a corrected handler. A timer is not retried. If the log
                says `dropped a deadline because its room ended first`, a node shut down with a room that it could
                neither move nor save. If it says `this timer is dropped`, a TypeScript room moved or stopped with a
                pending setTimeout or setInterval: replace the logged line with setTimer.
      - eval_time: 14m
        alertname: DunlinDeadlinesLate
        exp_alerts:
          - exp_labels: { service: Chess, severity: ticket }
            exp_annotations:
              summary: "deadlines are late because stored Chess rooms cannot be opened"
              description: &DeadlinesLate >-
                Nodes retry every few seconds. The log line `cannot open a room for its deadline` shows the key and
                cause: usually a value that this release can't read, a failing `#[after_init]`, a blocked room, or a
                node that has reached rooms_max. After a crash, the attempt (route `$wake`) can also time out until the
                lost node is replaced.
      - { eval_time: 30m, alertname: DunlinTimersFail, exp_alerts: [] }
      - { eval_time: 30m, alertname: DunlinDeadlinesLate, exp_alerts: [] }

  - name: The queue in the database stalls, and one of five voters is gone. Most nodes need a relay to the registry.
    interval: 1m
    input_series:
      - { series: 'dunlin_channel_queue_oldest_seconds{instance="a"}', values: "0x4 0+60x10 0x10" }
      - { series: 'dunlin_raft_voters{node="n1"}', values: "5x25" }
      - { series: 'dunlin_raft_term{node="n1"}', values: "1x25" }
      - { series: 'dunlin_raft_term{node="n2"}', values: "1x25" }
      - { series: 'dunlin_raft_term{node="n3"}', values: "1x25" }
      - { series: 'dunlin_raft_term{node="n4"}', values: "1x25" }
      - { series: 'dunlin_fault{node="n1",kind="registry"}', values: "1x25" }
      - { series: 'dunlin_unfit{node="n1",kind="registry"}', values: "0x25" }
    alert_rule_test:
      - eval_time: 10m
        alertname: DunlinQueueStalled
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "items queued from SQL have been waiting for 5m 0s"
              description: &QueueStalled >-
                Clients see stale data. If dunlin_channel_items_total is growing, the nodes are working through a bulk
                change. If the log says `cannot publish a channel's rows in dunlin.queue`, fix the cause or delete the
                row. Otherwise, look for a blocking transaction in pg_stat_activity, a full disk or a read-only
                database.
      - { eval_time: 20m, alertname: DunlinQueueStalled, exp_alerts: [] }
      - eval_time: 10m
        alertname: DunlinVoterMissing
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "voters are missing: only 4 up"
              description: *VoterMissing
      - eval_time: 10m
        alertname: DunlinRegistryRelayed
        exp_alerts:
          - exp_labels: { node: n1, kind: registry, severity: page }
            exp_annotations:
              summary: "n1 reaches the registry only through another node"
              description: &RegistryRelayed >-
                It logs `relaying through another node`. Users don't notice yet, but usually most nodes are affected
                (otherwise DunlinNodeUnfit fires) and depend on the few that still have a connection. Look for a
                firewall, stale DNS after a failover, or a database that is out of connections.

  - name: A process counts a loss before its first scrape. Two voters restart during five elections.
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{job="dunlin",instance="a"}', values: "0x30" }
      - { series: 'process_start_time_seconds{job="dunlin",instance="b"}', values: "0x30" }
      - { series: 'dunlin_notifications_lost_total{job="dunlin",instance="a"}', values: "1x30" }
      - { series: 'dunlin_raft_term{job="dunlin",instance="a"}', values: "1+1x5 6x24" }
      - { series: 'dunlin_raft_term{job="dunlin",instance="b"}', values: "1+1x5 6x24" }
    alert_rule_test:
      - eval_time: 1m
        alertname: DunlinNotificationsLost
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "client notifications may not have reached their handlers"
              description: &NotificationsLost >-
                Their senders received a gap notice. Look for a crash, a broken link, a paused strict room, a panic, or
                a web app that is down. Use requests for messages that must arrive.
      - { eval_time: 11m, alertname: DunlinNotificationsLost, exp_alerts: [] }
      - { eval_time: 6m, alertname: DunlinLeaderChanges, exp_alerts: [] }

  - name: One voter's disk hangs, so it finishes no sync. Another voter has a single slow sync.
    interval: 1m
    input_series:
      - { series: 'dunlin_raft_sync_seconds{instance="a",node="n1"}', values: "0+60x10" }
      - { series: 'dunlin_raft_sync_seconds{instance="b",node="n2"}', values: "0 3 0x8" }
    alert_rule_test:
      - eval_time: 7m
        alertname: DunlinDiskSlow
        exp_alerts:
          - exp_labels: { instance: a, node: n1, severity: ticket }
            exp_annotations:
              summary: "Raft log syncs on a take over 100 ms or hang"
              description: &DiskSlow >-
                Every registry write waits for a quorum of syncs. If one hangs, the log says `the disk is stalled`. Look
                for other writers, exhausted burst credits, a lost network volume or a failing disk. A leader that falls
                2 s behind hands over by itself; otherwise, use `dunlin leader transfer`.

  - name: A standalone server crashes twice and returns. Another is deployed once, and a third is in a cluster.
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{job="dunlin",instance="a"}', values: "0x4 290x4 stale 650x40" }
      - { series: 'process_start_time_seconds{job="dunlin",instance="b"}', values: "0+0.001x4 290+0.001x45" }
      - { series: 'process_start_time_seconds{job="dunlin",instance="c"}', values: "0x4 290x4 590x40" }
      - { series: 'dunlin_registry_up{job="dunlin",instance="c"}', values: "1x50" }
    alert_rule_test:
      - { eval_time: 9m, alertname: DunlinServerRestarts, exp_alerts: [] }
      - eval_time: 12m
        alertname: DunlinServerRestarts
        exp_alerts:
          - exp_labels: { job: dunlin, instance: a, severity: ticket }
            exp_annotations:
              summary: "a restarted 2 times in 30 minutes"
              description: &ServerRestarts >-
                Unless you restarted this standalone server, it is crashing. Check its last log lines and exit code, and
                whether it ran out of memory.
      - { eval_time: 40m, alertname: DunlinServerRestarts, exp_alerts: [] }

  - name: Links break and a node is removed, but it returns with its rooms.
    interval: 30s
    input_series:
      - { series: 'process_start_time_seconds{job="dunlin",instance="a"}', values: "0x60" }
      - { series: 'dunlin_rooms{job="dunlin",instance="a",service="Table"}', values: "6x60" }
      - { series: 'dunlin_room_losses_total{job="dunlin",instance="b",source="member"}', values: "0x20 6x40" }
      - { series: 'dunlin_node_crashes_total{job="dunlin",instance="b"}', values: "0x20 1x40" }
    alert_rule_test:
      - { eval_time: 13m, alertname: DunlinRoomsLost, exp_alerts: [] }

  - name: A node crashes with new rooms whose members were all its own clients.
    interval: 30s
    input_series:
      - { series: 'process_start_time_seconds{job="dunlin",instance="a"}', values: "0x20 stale" }
      - { series: 'dunlin_rooms{job="dunlin",instance="a",service="Table"}', values: "0x19 6 stale" }
      - { series: 'dunlin_node_crashes_total{job="dunlin",instance="b"}', values: "0x20 1x40" }
    alert_rule_test:
      - { eval_time: 9m, alertname: DunlinRoomsLost, exp_alerts: [] }
      - eval_time: 13m
        alertname: DunlinRoomsLost
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "rooms were lost, along with their unsaved changes"
              description: &RoomsLost >-
                Check the source label of dunlin_room_losses_total. With host, this node lost a room, and the log line
                `lost a room` shows the service, key and cause. With stop, which needs a working registry, another node
                lost rooms during shutdown and logged the same line: raise node.stop_timeout, or fix the store. If
                neither has grown, a node crashed, and its last values of dunlin_rooms show the services. Saved rooms
                continue from their last save, and channels in a database lose no items.
      - { eval_time: 23m, alertname: DunlinRoomsLost, exp_alerts: [] }

  - name: The only node crashes with rooms, and returns between two scrapes.
    interval: 30s
    input_series:
      - { series: 'process_start_time_seconds{job="dunlin",instance="a"}', values: "0x20 610x40" }
      - { series: 'dunlin_rooms{job="dunlin",instance="a",service="Table"}', values: "6x60" }
      - { series: 'dunlin_node_crashes_total{job="dunlin",instance="a"}', values: "1x60" }
    alert_rule_test:
      - { eval_time: 9m, alertname: DunlinRoomsLost, exp_alerts: [] }
      - eval_time: 13m
        alertname: DunlinRoomsLost
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "rooms were lost, along with their unsaved changes"
              description: *RoomsLost
      - { eval_time: 23m, alertname: DunlinRoomsLost, exp_alerts: [] }

  - name: A node is killed while it drains, which only the members of its rooms notice.
    interval: 30s
    input_series:
      - { series: 'process_start_time_seconds{job="dunlin",instance="a"}', values: "0x20 stale" }
      - { series: 'dunlin_rooms{job="dunlin",instance="a",service="Table"}', values: "6x20 stale" }
      - { series: 'dunlin_room_losses_total{job="dunlin",instance="b",source="member"}', values: "0x20 6x40" }
    alert_rule_test:
      - { eval_time: 9m, alertname: DunlinRoomsLost, exp_alerts: [] }
      - eval_time: 13m
        alertname: DunlinRoomsLost
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "rooms were lost, along with their unsaved changes"
              description: *RoomsLost
      - { eval_time: 23m, alertname: DunlinRoomsLost, exp_alerts: [] }

  - name: A node crashes with nothing but stored channels.
    interval: 30s
    input_series:
      - { series: 'process_start_time_seconds{job="dunlin",instance="a"}', values: "0x20 stale" }
      - { series: 'dunlin_rooms{job="dunlin",instance="a",service="Table"}', values: "0x20 stale" }
      - { series: 'dunlin_rooms{job="dunlin",instance="a",service="$channel:chat"}', values: "6x20 stale" }
      - { series: 'dunlin_rooms_durable{job="dunlin",instance="a",service="$channel:chat"}', values: "1x20 stale" }
      - { series: 'dunlin_room_losses_total{job="dunlin",instance="b",source="member"}', values: "0x20 6x40" }
      - { series: 'dunlin_node_crashes_total{job="dunlin",instance="b"}', values: "0x20 1x40" }
    alert_rule_test:
      - { eval_time: 13m, alertname: DunlinRoomsLost, exp_alerts: [] }

  - name: A host is deployed, and a node without rooms crashes five minutes later.
    interval: 30s
    input_series:
      - { series: 'process_start_time_seconds{job="dunlin",instance="a"}', values: "0x10 310x50" }
      - { series: 'dunlin_rooms{job="dunlin",instance="a",service="Table"}', values: "6x60" }
      - { series: 'dunlin_node_crashes_total{job="dunlin",instance="b"}', values: "0x20 1x40" }
    alert_rule_test:
      - { eval_time: 13m, alertname: DunlinRoomsLost, exp_alerts: [] }

  - name: A host reports lost rooms.
    interval: 30s
    input_series:
      - { series: 'dunlin_room_losses_total{job="dunlin",instance="b",source="host"}', values: "0x20 6x40" }
    alert_rule_test:
      - { eval_time: 9m, alertname: DunlinRoomsLost, exp_alerts: [] }
      - eval_time: 13m
        alertname: DunlinRoomsLost
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "rooms were lost, along with their unsaved changes"
              description: *RoomsLost
      - { eval_time: 23m, alertname: DunlinRoomsLost, exp_alerts: [] }

  - name: A shutdown reports lost rooms.
    interval: 30s
    input_series:
      - { series: 'dunlin_room_losses_total{job="dunlin",instance="b",source="stop"}', values: "0x20 6x40" }
    alert_rule_test:
      - { eval_time: 9m, alertname: DunlinRoomsLost, exp_alerts: [] }
      - eval_time: 13m
        alertname: DunlinRoomsLost
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "rooms were lost, along with their unsaved changes"
              description: *RoomsLost
      - { eval_time: 23m, alertname: DunlinRoomsLost, exp_alerts: [] }

  - name: One node rejects a call and a connection every four minutes, and another one all the time.
    interval: 30s
    input_series:
      - { series: 'dunlin_overloads_total{job="dunlin",instance="a",node="a"}', values: "0 1x7 2x7 3x7" }
      - { series: 'dunlin_overloads_total{job="dunlin",instance="b",node="b"}', values: "0+5x24" }
      - { series: 'dunlin_connections_shed_total{job="dunlin",instance="a",node="a"}', values: "0 1x7 2x7 3x7" }
      - { series: 'dunlin_connections_shed_total{job="dunlin",instance="b",node="b"}', values: "0+5x24" }
    alert_rule_test:
      - eval_time: 10m
        alertname: DunlinOverload
        exp_alerts:
          - exp_labels: { job: dunlin, instance: b, node: b, severity: page }
            exp_annotations:
              summary: "b is overloaded and rejects calls with 529"
              description: &Overload >-
                Too many calls are queued. Find the slow route in dunlin_call_seconds, and what it waits for. Adding
                backends helps if CPU is the bottleneck, but not if a shared database is.
      - eval_time: 10m
        alertname: DunlinConnectionsShed
        exp_alerts:
          - exp_labels: { job: dunlin, instance: b, node: b, severity: page }
            exp_annotations:
              summary: "b has hit a limit and rejects connections"
              description: &ConnectionsShed >-
                The log line `rejected connections over a limit` says which: connections_max,
                connections_per_address_max, accepts_per_second_max or file descriptors. If all clients have the same
                address, make your load balancer forward client addresses. If clients are reconnecting after an outage,
                or a few addresses are attacking you, the limit is doing its job. If traffic has grown, raise the limit
                or add gates.

  - name: Gauges are outdated on a node that has lost the database, and no longer calls the web app.
    interval: 30s
    input_series:
      - { series: 'dunlin_channel_queue_oldest_seconds{job="dunlin",instance="a"}', values: "40x30" }
      - { series: 'dunlin_channel_store_up{job="dunlin",instance="a"}', values: "0x30" }
      - { series: 'dunlin_http_service_circuit_open{job="dunlin",instance="a",service="Chat"}', values: "1x30" }
      - { series: 'dunlin_http_service_calls_total{job="dunlin",instance="a",service="Chat",outcome="unavailable"}', values: "0+5x8 40x22" }
    alert_rule_test:
      - { eval_time: 10m, alertname: DunlinQueueStalled, exp_alerts: [] }
      - eval_time: 3m
        alertname: DunlinApplicationUnreached
        exp_alerts:
          - exp_labels: { service: Chat, severity: page }
            exp_annotations:
              summary: "the web app behind Chat keeps failing, so its circuit breaker is open"
              description: *ApplicationUnreached
      - { eval_time: 10m, alertname: DunlinApplicationUnreached, exp_alerts: [] }

  - name: A webhook event is lost, and a scrape fails ten minutes later.
    interval: 30s
    input_series:
      - { series: 'up{job="dunlin",instance="a"}', values: "1x39 0 1x20" }
      - { series: 'dunlin_webhook_events_total{job="dunlin",instance="a",endpoint="app",outcome="lost"}', values: "_x20 1x19 stale 1x20" }
    alert_rule_test:
      - eval_time: 11m
        alertname: DunlinEventsLost
        exp_alerts:
          - exp_labels: { endpoint: app, severity: page }
            exp_annotations:
              summary: "events for webhook app were lost"
              description: &EventsLost >-
                The queue overflowed, or your app kept rejecting an event. Your app receives events.lost, and should
                repair its state as docs/server-api.md describes.
      - { eval_time: 25m, alertname: DunlinEventsLost, exp_alerts: [] }

  - name: A reset breaks a link and one scrape, and all rooms stay.
    interval: 15s
    input_series:
      - { series: 'process_start_time_seconds{job="dunlin",instance="a"}', values: "0x40 stale 0x40" }
      - { series: 'dunlin_rooms{job="dunlin",instance="a",service="Table"}', values: "6x40 stale 6x40" }
      - { series: 'dunlin_room_losses_total{job="dunlin",instance="b",source="member"}', values: "0x40 6x41" }
    alert_rule_test:
      - { eval_time: 11m, alertname: DunlinRoomsLost, exp_alerts: [] }

  - name: Node a fills up slowly and rejects nothing, until a node is added. Node b is full for a minute.
    interval: 30s
    input_series:
      - { series: 'dunlin_node_utilization{instance="a"}', values: "0.5x19 0.75x29 2x19 0.5x30" }
      - { series: 'dunlin_node_full{instance="a"}', values: "0x49 1x19 0x30" }
      - { series: 'dunlin_room_ticks_skipped_total{instance="a",service="Pond"}', values: "0x49 300+300x19 6000x30" }
      - { series: 'dunlin_room_tick_seconds_count{instance="a",service="Pond"}', values: "0+600x49 29700+300x19 36000+600x30" }
      - { series: 'dunlin_node_utilization{instance="b"}', values: "0.6x57 4 4 0.6x40" }
      - { series: 'dunlin_node_full{instance="b"}', values: "0x57 1 1 0x40" }
      - { series: 'dunlin_rooms_rejected_total{instance="b",service="Pond",cause="cpu"}', values: "0x57 5 9x41" }
      - { series: 'dunlin_room_ticks_skipped_total{instance="b",service="Pond"}', values: "0+30x100" }
      - { series: 'dunlin_room_tick_seconds_count{instance="b",service="Pond"}', values: "0+570x100" }
    alert_rule_test:
      - eval_time: 22m
        alertname: DunlinCapacityLow
        exp_alerts:
          - exp_labels: { instance: a, severity: ticket }
            exp_annotations:
              summary: "a uses over 70% of its CPU or memory"
              description: &CapacityLow >-
                A node is full at 80%. dunlin_node_resource_utilization shows whether CPU or memory is short. Add a node
                before the next peak; docs/capacity.md says how many you need.
      - { eval_time: 22m, alertname: DunlinNodeFull, exp_alerts: [] }
      - eval_time: 31m
        alertname: DunlinNodeFull
        exp_alerts:
          - exp_labels: { instance: a, severity: page }
            exp_annotations: { summary: "a has no capacity for new rooms" }
      - eval_time: 31m
        alertname: DunlinTicksSkipped
        exp_alerts:
          - exp_labels: { instance: a, service: Pond, severity: page }
            exp_annotations:
              summary: "rooms of Pond on a skip over 10% of their ticks"
              description: &TicksSkipped >-
                Players see stutter or slow motion. First look for a slow room with `dunlin rooms --failing`. Compare
                dunlin_room_tick_seconds with the tick's period, and move slow work out of the room. If
                dunlin_node_utilization is near or above 1, add a node.
      - { eval_time: 38m, alertname: DunlinNodeFull, exp_alerts: [] }
      - { eval_time: 38m, alertname: DunlinTicksSkipped, exp_alerts: [] }
      - { eval_time: 42m, alertname: DunlinCapacityLow, exp_alerts: [] }

  - name: Node a rejects rooms at its rooms_max, and node b has a full mailbox. Each pages once.
    interval: 30s
    input_series:
      - { series: 'dunlin_node_full{instance="a"}', values: "0x20" }
      - { series: 'dunlin_rooms_rejected_total{instance="a",service="Pond",cause="rooms_max"}', values: "0+5x20" }
      - { series: 'dunlin_overloads_total{instance="a",node="a"}', values: "0+5x20" }
      - { series: 'dunlin_overloads_total{instance="b",node="b"}', values: "0+5x20" }
    alert_rule_test:
      - eval_time: 8m
        alertname: DunlinNodeFull
        exp_alerts:
          - exp_labels: { instance: a, severity: page }
            exp_annotations: { summary: "a has no capacity for new rooms" }
      - eval_time: 8m
        alertname: DunlinOverload
        exp_alerts:
          - exp_labels: { instance: b, node: b, severity: page }
            exp_annotations:
              summary: "b is overloaded and rejects calls with 529"
              description: *Overload
