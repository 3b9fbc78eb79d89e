//! The `# HELP` text of each metric. The tables in `docs/metrics.md` are generated from them.
//!
//! `GateStats` counters appear under the names that [`Meters`](crate::metrics::Meters) exports.

/// The names and help texts of related metrics, which share a table in the manual.
type Section = &'static [(&'static str, &'static str)];

const SECTIONS: &[Section] = &[
    CLIENTS,
    NODES,
    LOGINS,
    CALLS,
    ROOMS,
    SCRIPTS,
    CHANNELS,
    STORE,
    WEB_APPLICATIONS,
    BETWEEN_NODES,
    VOTERS,
    PROCESS,
];

const CLIENTS: Section = &[
    ("dunlin_connections", "Open client connections."),
    ("dunlin_connections_opened_total", "Client connections accepted."),
    ("dunlin_connections_closed_total", "Client connections closed."),
    ("dunlin_sessions", "Open sessions, including detached, Server-Sent Events and Pusher sessions."),
    ("dunlin_sessions_opened_total", "Sessions opened."),
    ("dunlin_sessions_closed_total", "Sessions closed."),
    (
        "dunlin_protocol_clients",
        "Connected clients, by `protocol`: `native` (including nano and pitaya), `pusher`, `sse`.",
    ),
    (
        "dunlin_clients",
        "Connected clients, including resumed ones, by API version (`api`; `none` if they send none).",
    ),
    (
        "dunlin_client_api_total",
        "Handshakes for new sessions, by `api`: `current`, `other`, `none`. Only in programs with Rust \
         routes.",
    ),
    ("dunlin_uids", "Users with a session on this node."),
    ("dunlin_groups", "Named groups."),
    (
        "dunlin_group_members",
        "Sizes of the 50 largest groups, by `place`; 1 is the largest. The cluster page shows their names.",
    ),
    ("dunlin_connections_shed_total", "Connections rejected by a limit."),
    ("dunlin_handshakes_refused_total", "Invalid or rejected handshakes, and resumes that must retry."),
    ("dunlin_handshakes_timed_out_total", "Connections closed by the handshake timeout."),
    ("dunlin_origins_refused_total", "WebSocket upgrades rejected for their `Origin` header."),
    (
        "dunlin_protocol_faults_total",
        "Clients disconnected for protocol violations, excluding rejected logins and handshake timeouts.",
    ),
    ("dunlin_floods_total", "Clients disconnected for sending too many messages for too long."),
    (
        "dunlin_slow_clients_total",
        "Clients disconnected for reading too slowly, even if their sessions continue.",
    ),
    ("dunlin_pushes_refused_total", "Pushes rejected because the client's send queue was full."),
    ("dunlin_pushes_dropped_total", "Queued pushes replaced by newer ones."),
    ("dunlin_pushes_lost_total", "Pushes that clients missed while disconnected."),
    ("dunlin_sessions_detached", "Sessions waiting for their client to reconnect."),
    ("dunlin_sessions_resumed_total", "Sessions resumed on a new connection."),
    (
        "dunlin_sessions_not_resumed_total",
        "Reconnects that started a new session because the old one had ended.",
    ),
    ("dunlin_resumes_refused_total", "Resumes rejected because the session was closed or taken over."),
    ("dunlin_resume_seconds", "Histogram of the time from a client's disconnect to its resume."),
    (
        "dunlin_claims_total",
        "Sessions requested from other gates, by `result`: `ok`, `busy` (retried), or why a new session \
         started.",
    ),
    ("dunlin_probes_total", "Connections that probed for a room's gate, by `result`: `hit`, `miss`."),
    (
        "dunlin_session_gaps_total",
        "Gap notices sent to clients, by `reason`: `link`, `state`, `notification`.",
    ),
    (
        "dunlin_clients_stranded_total",
        "Plain nano clients that were disconnected after losing a seat or group.",
    ),
    ("dunlin_notifications_lost_total", "Notifications that may not have run because of a server fault."),
];

const NODES: Section = &[
    ("dunlin_ready", "1 while the node can serve clients, else 0. Blocked shards show only in `/readyz`."),
    (
        "dunlin_node_utilization",
        "Share of its capacity that the node needs. It is full at 0.8, and overloaded above 1.",
    ),
    ("dunlin_node_resource_utilization", "The node's utilization by `resource`: `cpu`, `memory`."),
    ("dunlin_node_full", "1 while the node has no CPU or memory for new rooms, else 0."),
    (
        "dunlin_fault",
        "1 while a cluster node has a fault, by `kind`: `links`, `room_store`, `history_store`, \
         `registry`, `room_version`, `room_process`.",
    ),
    ("dunlin_unfit", "1 while a fault makes the node unfit (unhealthy), by `kind`."),
    (
        "dunlin_registry_up",
        "1 while a cluster node can renew its record in any type of registry, even through another node.",
    ),
    (
        "dunlin_node_crashes_total",
        "Nodes that crashed or lost their lease, counted by every survivor and by the replacement. No \
         `node` label.",
    ),
    ("dunlin_nodes_removed_total", "Dead nodes that this node removed before their leases expired."),
    (
        "dunlin_sessions_not_moved_total",
        "Sessions that another node closed at shutdown although a gate could have taken them. No `node` \
         label.",
    ),
    (
        "dunlin_room_losses_total",
        "Lost rooms, by `source`: `host`, `stop`. For `member`, it counts clients instead. No `node` label.",
    ),
    ("dunlin_balance_moves_total", "Sessions, rooms and channels selected for rebalancing, by `kind`."),
    ("dunlin_balance_state", "1 for the current rebalancing `state` of each `kind` of load, else 0."),
    ("dunlin_paused_seconds_total", "Whole seconds in which the entire process did not run."),
];

const LOGINS: Section = &[
    (
        "dunlin_logins_total",
        "Logins, by `result`: `ok`, `replaced` (another session won), or with no owner reachable, \
         `without_token` (admitted) and `unavailable` (rejected).",
    ),
    ("dunlin_login_seconds", "Histogram of login duration. No `node` label."),
    ("dunlin_displaced_total", "Sessions that this owner closed because of a newer login."),
    ("dunlin_directory_entries", "Sessions in this node's share of the user directory."),
    (
        "dunlin_directory_view",
        "Version of the list of the directory's owners; normally the same on all nodes.",
    ),
    (
        "dunlin_directory_repairs_total",
        "Inconsistencies repaired between two nodes; grows only after failures.",
    ),
];

const CALLS: Section = &[
    ("dunlin_messages_in_total", "Requests and notifications received from clients."),
    ("dunlin_answers_out_total", "Responses written or queued."),
    ("dunlin_unknown_routes_total", "Messages for routes that no node serves."),
    ("dunlin_errors_total", "Failed calls, including those rejected by a full mailbox."),
    ("dunlin_panics_total", "Panics in handlers, ticks and room hooks."),
    ("dunlin_timeouts_total", "Handlers that exceeded the request timeout."),
    ("dunlin_overloads_total", "Calls rejected with 529, and attempts to open a room on a full node."),
    ("dunlin_calls_expired_total", "Calls that were queued too long and never ran."),
    ("dunlin_waits_total", "Queue waits of 1 ms or more; one call can wait in several queues."),
    ("dunlin_call_wait_seconds", "Histogram of queue waits of 1 ms or more, by `route`. No `node` label."),
    ("dunlin_blocked_seconds_total", "Whole seconds that a call, tick or hook blocked its thread."),
    ("dunlin_shard_blocked_seconds_total", "Whole seconds that shards were blocked, summed over all shards."),
    ("dunlin_room_threads_blocked_seconds_total", "Whole seconds with no free room thread."),
    (
        "dunlin_calls_total",
        "Finished calls, by `route` and `outcome`: `ok`, `error`, `dropped` (timed out, or the client left).",
    ),
    (
        "dunlin_call_seconds",
        "Histogram of call duration, by `route`. On the gate, a forwarded notification includes up to 12 \
         ms of batching.",
    ),
    ("dunlin_calls_running", "Running calls, by `route`."),
];

const ROOMS: Section = &[
    ("dunlin_rooms", "Open rooms."),
    ("dunlin_room_members", "Members of all rooms."),
    (
        "dunlin_rooms_durable",
        "1 for a service whose rooms store every change at once, such as channels in a database.",
    ),
    (
        "dunlin_rooms_opened_total",
        "Attempts to open a room, by `result`: `ok`, `error` (from a hook, the store or a full node).",
    ),
    (
        "dunlin_rooms_rejected_total",
        "Openings and moves that a full node rejected, by `cause`: `cpu`, `memory`, `rooms_max`, `relief` \
         (it reserves capacity for overloaded nodes), `deployment` (the room would not fit afterward).",
    ),
    (
        "dunlin_rooms_restored_total",
        "Rooms loaded from their last save, after a crash, a restart or an idle period.",
    ),
    (
        "dunlin_rooms_ended_total",
        "Ended rooms, by `reason`: `closed`, `idle`, `refused` (the first call failed), `stopped`, \
         `superseded`, `aborted`.",
    ),
    (
        "dunlin_room_turn_seconds",
        "Histogram of how long a call occupied its room. Without ticks, the inverse is the room's capacity.",
    ),
    ("dunlin_room_tick_seconds", "Histogram of how long a tick occupied its room."),
    ("dunlin_room_sync_seconds", "Histogram of the duration of state sync rounds."),
    ("dunlin_room_ticks_skipped_total", "Ticks that rooms skipped because they ran late."),
    ("dunlin_room_sync_bytes_total", "Payload bytes of snapshots and patches, summed over all members."),
    (
        "dunlin_room_sync_snapshots_total",
        "Snapshots sent. More than one per entry or move means that clients are missing pushes.",
    ),
    ("dunlin_room_sync_skipped_total", "Slow or detached members that a sync round skipped."),
    (
        "dunlin_room_sync_errors_total",
        "Members that missed a part in a sync round because it failed or was too large.",
    ),
    (
        "dunlin_room_rewinds_beyond_bound_total",
        "Hit checks that reached further back than `History` allows, and so used newer positions.",
    ),
    (
        "dunlin_room_saves_overdue",
        "Saves that have been waiting or running for over 2 s; absent until the first one.",
    ),
    (
        "dunlin_room_saves_total",
        "Saves, by `result`: `ok`, `error` (from the store or the value), `refused` (a newer instance of \
         the room exists).",
    ),
    (
        "dunlin_room_timers_failed_total",
        "Failures, by `kind` (`timer`, `deadline`, or `callback` for a `setTimeout` on Node) and `reason`: \
         `error` (each failed attempt), `dropped` (the room ended first, or moved without its callback).",
    ),
    (
        "dunlin_room_leaves_failed_total",
        "Leave hooks that failed, panicked or timed out. The log names the room and the user.",
    ),
    ("dunlin_room_wakeups_failed_total", "Failed attempts to open a stored room for its deadline."),
    (
        "dunlin_room_moves_total",
        "Attempts to move a room, by `result`: `ok`, `kept` (it stayed; one of the two nodes logs why).",
    ),
    ("dunlin_room_move_seconds", "Histogram of how long a move paused its room."),
    ("dunlin_room_members_expelled_total", "Members that did not follow their room to this node in time."),
    (
        "dunlin_room_members_remote",
        "Members of `gathers` rooms that are connected to another gate. If it stays high, check the load \
         balancer.",
    ),
    ("dunlin_room_pauses_total", "Strict rooms that paused for over a second."),
    ("dunlin_room_calls_relayed_total", "Calls relayed for gates that cannot locate rooms."),
    ("dunlin_room_strikes_total", "Rooms that were aborted because their own code kept them from running."),
    (
        "dunlin_rooms_parked",
        "The cluster's rooms that kept failing, and wait for an operator. Every host reports the same \
         number.",
    ),
    ("dunlin_rooms_unsavable", "Open rooms whose last save or move failed because of their value."),
];

const SCRIPTS: Section = &[
    (
        "dunlin_script_errors_total",
        "Exceptions in scripts that failed no call, as in `onInput` and, on Node, in notifications and \
         callbacks.",
    ),
    ("dunlin_script_process_up", "1 while the rooms' Node process is running."),
    (
        "dunlin_script_process_failures_total",
        "Times that the rooms' Node process was lost, by `reason`: `exited`, `frozen`.",
    ),
    (
        "dunlin_script_process_replacements_total",
        "Times that the rooms moved to a fresh Node process, by `reason`: `leak`, `interruption`.",
    ),
    ("dunlin_script_process_resident_bytes", "Resident memory of the rooms' Node process."),
    ("dunlin_script_process_heap_bytes", "Heap of the rooms' Node process, including garbage."),
    ("dunlin_script_process_heap_limit_bytes", "Heap that the rooms' Node process can safely use."),
    (
        "dunlin_script_process_shadow_bytes",
        "Estimated heap of the copies with which rooms find their changes.",
    ),
];

const CHANNELS: Section = &[
    ("dunlin_channel_items_total", "Published items, by `namespace`."),
    ("dunlin_channel_items_dropped_total", "Items from SQL whose ID a different item already had."),
    (
        "dunlin_channel_subscriptions_total",
        "Subscriptions, by `namespace` and `result`: `new`, `recovered`, `reset` (the client may have \
         missed items), `refused`.",
    ),
    (
        "dunlin_channel_bookmarks_expired_total",
        "Pusher subscriptions whose client wasn't recognized again in time, by `namespace`.",
    ),
    ("dunlin_channel_history_bytes", "Memory used by all histories, up to `store.history_memory_max`."),
    (
        "dunlin_channel_store_up",
        "1 while polling PostgreSQL succeeds, else 0. Only on nodes with a stored namespace.",
    ),
    ("dunlin_channel_store_errors_total", "Failed PostgreSQL calls for channels, including writes."),
    (
        "dunlin_channel_queue_length",
        "Items and commands queued from SQL, capped at 10,000. All nodes measure the same queue, so use \
         `max`.",
    ),
    ("dunlin_channel_queue_oldest_seconds", "Age of the oldest item or command queued from SQL, or 0."),
];

const STORE: Section = &[
    (
        "dunlin_database_connections_max",
        "Size of a PostgreSQL connection pool, by `pool`: `store`, `registry`.",
    ),
    ("dunlin_database_statements_running", "Statements that have a connection, by `pool`."),
    ("dunlin_database_statements_waiting", "Statements that are waiting for a connection, by `pool`."),
    (
        "dunlin_database_timeouts_total",
        "Statements that timed out, by `cause`: `lock`, `pool`, `slow`, `no_response`.",
    ),
    (
        "dunlin_store_seconds",
        "Histogram of store latency, by `kind`: `history_store` (channel polls), `room_store` (saves, \
         including the wait for their turn).",
    ),
];

const WEB_APPLICATIONS: Section = &[
    (
        "dunlin_http_service_calls_total",
        "Calls, by `service` and `outcome`: `ok`, `client_error` (4xx), `application_error` (5xx or an \
         invalid reply), `timeout`, `unavailable`, `overloaded` (the queue was full).",
    ),
    ("dunlin_http_service_seconds", "Histogram of response times, by `service`."),
    ("dunlin_http_service_running", "Requests in flight, by `service`."),
    ("dunlin_http_service_waiting", "Queued calls, by `service`."),
    (
        "dunlin_http_service_circuit_open",
        "1 while the circuit breaker rejects all calls to the `service`, or to one of its methods.",
    ),
    ("dunlin_webhook_events_total", "Webhook events, by `endpoint` and `outcome`: `sent`, `lost`."),
    ("dunlin_webhook_waiting", "Queued webhook events, by `endpoint`."),
    ("dunlin_webhook_oldest_seconds", "Age of the oldest queued webhook event, by `endpoint`."),
    ("dunlin_api_requests_total", "Server API requests, by `key`, `method` and `status`."),
    ("dunlin_api_seconds", "Histogram of server API request duration, by `method`."),
    (
        "dunlin_web_responses_total",
        "Responses for a mounted app, including the gate's errors, by `status`: `2xx`, `3xx`, `4xx`, `5xx`.",
    ),
    (
        "dunlin_web_failures_total",
        "Requests to a mounted app that the gate has failed or cut off, by `reason`: `bad_request`, \
         `slow_client`, `too_large`, `overloaded`, `unavailable` (no process), `lost` (a crash), \
         `interrupted` (a loop), `replaced`, `stopping` (a late arrival), `shutdown`, `timeout`.",
    ),
];

const BETWEEN_NODES: Section = &[
    ("dunlin_link_up", "1 while the link to the peer is up, else 0."),
    ("dunlin_links_total", "Links established to the peer. If it keeps growing, the link is flapping."),
    ("dunlin_link_calls_in_flight", "Calls awaiting the peer's response."),
    ("dunlin_link_round_trip_seconds", "Latest round-trip time to the peer."),
    ("dunlin_forwarded_out_total", "Calls forwarded to other nodes."),
    ("dunlin_forwarded_in_total", "Calls received from other nodes."),
    ("dunlin_travellers", "This node's sessions that have called other nodes."),
    ("dunlin_visitors", "Other nodes' sessions that have called this node."),
];

const VOTERS: Section = &[
    ("dunlin_raft_term", "Current Raft term; increases with each election."),
    ("dunlin_raft_is_leader", "1 while the voter is running as the leader, else 0."),
    ("dunlin_raft_has_leader", "1 while the voter is running and knows of a leader, else 0."),
    ("dunlin_raft_voters", "Expected number of voters, excluding learners."),
    ("dunlin_raft_running", "1 while the voter is running, 0 after it has stopped itself."),
    ("dunlin_raft_disk_full", "1 while the voter's disk is full, else 0."),
    ("dunlin_raft_snapshot_failed", "1 while the voter cannot write snapshots, else 0."),
    ("dunlin_raft_committed_index", "Last log entry known to be committed."),
    ("dunlin_raft_applied_index", "Last log entry applied to the registry."),
    ("dunlin_raft_lag", "Committed log entries not yet applied."),
    ("dunlin_raft_sync_seconds", "Duration of the latest Raft log sync, even an unfinished one."),
    ("dunlin_registry_sync_seconds", "Histogram of the duration of Raft log syncs."),
    ("dunlin_registry_is_leader", "Same as `dunlin_raft_is_leader`."),
    ("dunlin_registry_has_leader", "Same as `dunlin_raft_has_leader`."),
    ("dunlin_registry_committed_index", "Same as `dunlin_raft_committed_index`."),
    ("dunlin_registry_applied_index", "Same as `dunlin_raft_applied_index`."),
];

/// The transport is a library of its own, so its crate's docs show this table.
const RAFT_TRANSPORT: Section = &[
    ("dunlin_network_peer_sent_bytes_total", "Raft bytes sent `to` another voter."),
    ("dunlin_network_peer_received_bytes_total", "Raft bytes received `from` another voter."),
    ("dunlin_network_peer_sent_failures_total", "Failures to send a Raft message to another voter."),
    ("dunlin_network_peer_received_failures_total", "Failures to receive a Raft message from another voter."),
    ("dunlin_network_active_peers", "Open Raft message streams."),
    ("dunlin_network_disconnected_peers_total", "Lost Raft message streams."),
    ("dunlin_network_peer_round_trip_time_seconds", "Histogram of round-trip times between voters."),
    ("dunlin_network_snapshot_send_success_total", "Snapshots delivered to a voter that was far behind."),
    ("dunlin_network_snapshot_send_failures_total", "Failed snapshot transfers to another voter."),
    ("dunlin_network_snapshot_send_inflights", "Snapshots being sent to another voter."),
    ("dunlin_network_snapshot_send_total_duration_seconds", "Time taken to send a snapshot."),
    ("dunlin_network_snapshot_receive_success_total", "Snapshots received from another voter."),
    ("dunlin_network_snapshot_receive_failures_total", "Failed snapshot transfers from another voter."),
    ("dunlin_network_snapshot_receive_inflights", "Snapshots being received from another voter."),
    ("dunlin_network_snapshot_receive_total_duration_seconds", "Time taken to receive a snapshot."),
];

const PROCESS: Section = &[
    ("dunlin_build_info", "Always 1; follow a rollout with its `version` label. No `node` label."),
    (
        "dunlin_certificate_expiry_timestamp_seconds",
        "Expiry of each certificate in Unix time, by `path` and `use`: `clients`, `cluster`, `admin`, \
         `etcd`, `authority`, `etcd-authority`.",
    ),
    ("process_cpu_seconds_total", "Total user and system CPU time."),
    ("process_max_fds", "Maximum number of open file descriptors."),
    ("process_open_fds", "Open file descriptors."),
    ("process_resident_memory_bytes", "Resident memory."),
    ("process_start_time_seconds", "Process start time, in Unix time."),
    ("process_threads", "Number of OS threads."),
    ("process_virtual_memory_bytes", "Virtual memory."),
];

fn descriptions() -> impl Iterator<Item = (&'static str, &'static str)> {
    SECTIONS.iter().copied().flatten().chain(RAFT_TRANSPORT).copied()
}

/// Registers all help texts with the global recorder. It stores one per name, whatever the metric's type.
pub(crate) fn describe_all() {
    for (name, text) in descriptions() {
        metrics::describe_gauge!(name, text);
    }
}

/// Returns a metric's help text.
pub(crate) fn description(name: &str) -> Option<&'static str> {
    descriptions().find(|(known, _)| *known == name).map(|(_, text)| text)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fmt::Write as _;

    use super::*;

    #[test]
    fn every_metric_has_one_text_and_the_page_shows_exactly_these() {
        let names: BTreeSet<&str> = descriptions().map(|(name, _)| name).collect();
        assert_eq!(names.len(), descriptions().count());

        check_page("docs/metrics.md", SECTIONS);
        check_page("crates/dunlin-rafthttp/docs/metrics.md", &[RAFT_TRANSPORT]);
    }

    fn check_page(path: &str, sections: &[Section]) {
        let page = std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        for section in sections {
            let mut table = "| Metric | Meaning |\n|---|---|\n".to_owned();
            for (name, text) in *section {
                writeln!(table, "| `{name}` | {text} |").unwrap();
            }
            assert!(page.contains(&table), "put this into {path}:\n{table}");
        }

        let rows = page.lines().filter(|line| line.starts_with("| `")).count();
        assert_eq!(rows, sections.iter().copied().flatten().count(), "{path}");
    }
}
