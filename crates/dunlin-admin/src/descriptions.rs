//! A description of each metric, for the line `# HELP` before it. Labels and how to read the metrics are in `docs/operating/watch.md`.

/// Names and texts. Counts of `GateStats` are among them by the names that [`Meters`](crate::metrics::Meters) gives them.
const DESCRIPTIONS: &[(&str, &str)] = &[
    ("dunlin_answers_out_total", "Responses written or queued."),
    ("dunlin_api_requests_total", "Requests to the server API, by status."),
    ("dunlin_api_seconds", "Time that requests to the server API took."),
    ("dunlin_balance_moves_total", "Sessions, rooms and channels selected to move, to even out the load."),
    ("dunlin_balance_state", "1 for what the node does about its share of a kind of load, else 0."),
    ("dunlin_blocked_seconds_total", "Whole seconds in which a call, tick or hook has blocked its thread."),
    ("dunlin_build_info", "1; the label has the version of dunlin that the process was built with."),
    ("dunlin_call_seconds", "Time that calls took."),
    ("dunlin_call_wait_seconds", "Time that calls waited for their turn in a queue, from a millisecond on."),
    ("dunlin_calls_expired_total", "Calls that did not run, because they had waited too long."),
    ("dunlin_calls_running", "Calls that are running."),
    ("dunlin_calls_total", "Calls that ended, by outcome."),
    (
        "dunlin_certificate_expiry_timestamp_seconds",
        "End of the validity of a certificate in use, in Unix time.",
    ),
    ("dunlin_channel_history_bytes", "Memory of the histories of all open channels."),
    ("dunlin_channel_items_total", "Items that the channels of a namespace got."),
    ("dunlin_channel_queue_length", "Items and commands from SQL that wait in the database, up to a cap."),
    ("dunlin_channel_queue_oldest_seconds", "Age of the oldest item or command that waits in the database."),
    ("dunlin_channel_store_errors_total", "Calls of the database of channels that failed."),
    ("dunlin_channel_store_up", "1 while polls of the database of channels succeed, else 0."),
    ("dunlin_channel_subscriptions_total", "Requests to subscribe to channels, by result."),
    ("dunlin_claims_total", "Sessions that this gate asked another one for, by result."),
    ("dunlin_client_api_total", "Handshakes for new sessions, by the API document of the client."),
    ("dunlin_clients", "Connected clients, by their version of the API."),
    ("dunlin_connections", "Open connections of clients."),
    ("dunlin_connections_closed_total", "Connections that ended."),
    ("dunlin_connections_opened_total", "Connections accepted."),
    ("dunlin_connections_shed_total", "Connections refused because of a limit."),
    ("dunlin_directory_entries", "Sessions in the part of the directory of users that this node has."),
    (
        "dunlin_directory_repairs_total",
        "Differences between the directories of two nodes that were repaired.",
    ),
    ("dunlin_directory_view", "Number of the list of nodes that have the directory of users."),
    ("dunlin_displaced_total", "Sessions that ended because their users logged in elsewhere."),
    ("dunlin_errors_total", "Calls that ended in an error."),
    ("dunlin_fault", "1 while something that the node needs does not work for it, by kind, else 0."),
    ("dunlin_floods_total", "Connections closed because their clients sent too many messages for too long."),
    ("dunlin_forwarded_in_total", "Calls received from other nodes."),
    ("dunlin_forwarded_out_total", "Calls forwarded to other nodes."),
    ("dunlin_group_members", "Members of the largest groups, by place."),
    ("dunlin_groups", "Named groups."),
    ("dunlin_handshakes_refused_total", "Handshakes refused by the application, or invalid."),
    ("dunlin_handshakes_timed_out_total", "Connections that ended without a handshake in time."),
    ("dunlin_http_service_calls_total", "Calls that a web application was to answer, by outcome."),
    (
        "dunlin_http_service_circuit_open",
        "1 while calls are refused because the web application keeps failing, else 0.",
    ),
    ("dunlin_http_service_running", "Requests to a web application that are running."),
    ("dunlin_http_service_seconds", "Time that a web application took for an answer."),
    ("dunlin_http_service_waiting", "Calls that wait for a place at a web application."),
    ("dunlin_link_calls_in_flight", "Calls that wait for the response of the other node."),
    ("dunlin_link_round_trip_seconds", "Last measured round trip to the other node."),
    ("dunlin_link_up", "1 while the link to the other node is up, else 0."),
    ("dunlin_links_total", "Links to the other node since the start."),
    ("dunlin_login_seconds", "Time that logins took."),
    ("dunlin_logins_total", "Logins of users, by result."),
    ("dunlin_messages_in_total", "Requests and notifies received from clients."),
    ("dunlin_network_active_peers", "Streams of Raft messages that are up."),
    ("dunlin_network_disconnected_peers_total", "Streams of Raft messages that were lost."),
    ("dunlin_network_peer_received_bytes_total", "Bytes of Raft messages from another voter."),
    ("dunlin_network_peer_received_failures_total", "Raft messages of another voter that were not received."),
    ("dunlin_network_peer_round_trip_time_seconds", "Round trips of probes between voters."),
    ("dunlin_network_peer_sent_bytes_total", "Bytes of Raft messages to another voter."),
    ("dunlin_network_peer_sent_failures_total", "Raft messages to another voter that were not sent."),
    (
        "dunlin_network_snapshot_receive_failures",
        "Deprecated: dunlin_network_snapshot_receive_failures_total.",
    ),
    ("dunlin_network_snapshot_receive_failures_total", "Snapshots of another voter that did not arrive."),
    ("dunlin_network_snapshot_receive_inflights", "Snapshots of another voter on their way."),
    (
        "dunlin_network_snapshot_receive_inflights_total",
        "Deprecated: dunlin_network_snapshot_receive_inflights.",
    ),
    ("dunlin_network_snapshot_receive_success", "Deprecated: dunlin_network_snapshot_receive_success_total."),
    ("dunlin_network_snapshot_receive_success_total", "Snapshots of another voter that arrived."),
    ("dunlin_network_snapshot_receive_total_duration_seconds", "Time that snapshots of another voter took."),
    ("dunlin_network_snapshot_send_failures", "Deprecated: dunlin_network_snapshot_send_failures_total."),
    ("dunlin_network_snapshot_send_failures_total", "Snapshots to another voter that did not arrive."),
    ("dunlin_network_snapshot_send_inflights", "Snapshots to another voter on their way."),
    ("dunlin_network_snapshot_send_inflights_total", "Deprecated: dunlin_network_snapshot_send_inflights."),
    ("dunlin_network_snapshot_send_success", "Deprecated: dunlin_network_snapshot_send_success_total."),
    ("dunlin_network_snapshot_send_success_total", "Snapshots to another voter that arrived."),
    ("dunlin_network_snapshot_send_total_duration_seconds", "Time that snapshots to another voter took."),
    ("dunlin_node_crashes_total", "Nodes that left the cluster without stopping, as seen by this node."),
    ("dunlin_nodes_removed_total", "Dead nodes that this node removed before their leases expired."),
    ("dunlin_notifications_lost_total", "Notifications that may not have reached their node or room."),
    ("dunlin_origins_refused_total", "WebSocket upgrades refused because of their `Origin` header."),
    ("dunlin_overloads_total", "Calls refused with code 529 because too many waited."),
    ("dunlin_panics_total", "Handlers, ticks and hooks of rooms that panicked."),
    ("dunlin_probes_total", "Connections that looked for the gate of a room, by result."),
    ("dunlin_protocol_faults_total", "Connections closed because of a protocol error of the client."),
    ("dunlin_pushes_dropped_total", "Queued pushes dropped for newer ones."),
    ("dunlin_pushes_lost_total", "Pushes that clients missed while they were disconnected."),
    ("dunlin_pushes_refused_total", "Pushes refused because the queue of the client was full."),
    ("dunlin_raft_applied_index", "Last log entry applied to the registry."),
    ("dunlin_raft_committed_index", "Last log entry known to be committed."),
    ("dunlin_raft_disk_full", "1 while the disk of the voter is full, else 0."),
    ("dunlin_raft_has_leader", "1 while the voter knows a leader, else 0."),
    ("dunlin_raft_is_leader", "1 while the voter leads, else 0."),
    ("dunlin_raft_lag", "Committed log entries that are not applied yet."),
    ("dunlin_raft_running", "1 while the voter runs, 0 after it has stopped by itself."),
    (
        "dunlin_raft_snapshot_failed",
        "1 while the voter cannot write snapshots, so that its log grows, else 0.",
    ),
    ("dunlin_raft_sync_seconds", "Time that the last sync of the log took."),
    ("dunlin_raft_term", "Term of the voter; grows with each election."),
    ("dunlin_raft_voters", "Voters that the group should have, without learners."),
    ("dunlin_ready", "1 while the node can serve clients, else 0."),
    (
        "dunlin_registry_applied_index",
        "Last log entry applied to the registry, of the voter of this process.",
    ),
    (
        "dunlin_registry_committed_index",
        "Last log entry known to be committed, of the voter of this process.",
    ),
    ("dunlin_registry_has_leader", "1 while the voter of this process knows a leader, else 0."),
    ("dunlin_registry_is_leader", "1 while the voter of this process leads, else 0."),
    ("dunlin_registry_sync_seconds", "Time that syncs of the log took."),
    ("dunlin_registry_up", "1 while the node can renew its record in the registry, else 0."),
    ("dunlin_resume_seconds", "Time between the disconnect of a client and its resume."),
    (
        "dunlin_resumes_refused_total",
        "Resumes refused because the session was closed or continues elsewhere.",
    ),
    (
        "dunlin_room_calls_relayed_total",
        "Calls for rooms of other nodes that this node has passed on for gates without that ability.",
    ),
    ("dunlin_room_losses_total", "Lost rooms, by the source of the report."),
    ("dunlin_room_members", "Members of all rooms."),
    ("dunlin_room_members_expelled_total", "Members that have not followed their room to this node in time."),
    ("dunlin_room_members_remote", "Members of gathering rooms whose clients are on other gates."),
    ("dunlin_room_move_seconds", "Time for which rooms were stopped to move to another node."),
    ("dunlin_room_moves_total", "Attempts to move a room to another node, by result."),
    (
        "dunlin_room_pauses_total",
        "Strict rooms that began to refuse calls, because the lease was interrupted.",
    ),
    (
        "dunlin_room_rewinds_beyond_bound_total",
        "Lookups in a room's history that asked for a time before its bound.",
    ),
    ("dunlin_room_saves_total", "Saves of rooms in their store, by result."),
    ("dunlin_room_sync_bytes_total", "Bytes of synchronized state that rooms have sent to their members."),
    ("dunlin_room_sync_errors_total", "Members that got no state in a round, because a part has failed."),
    ("dunlin_room_sync_seconds", "Time that rounds of synchronized state took."),
    (
        "dunlin_room_sync_skipped_total",
        "Members that a round has skipped, because they are slow or detached.",
    ),
    ("dunlin_room_sync_snapshots_total", "Snapshots of synchronized state that members got."),
    ("dunlin_room_threads_blocked_seconds_total", "Whole seconds in which no thread of rooms was free."),
    ("dunlin_room_tick_seconds", "Time that a tick had exclusive use of a room."),
    ("dunlin_room_timers_failed_total", "Timers and deadlines whose handler failed, or that were dropped."),
    ("dunlin_room_turn_seconds", "Time that a call had exclusive use of a room."),
    ("dunlin_room_wakeups_failed_total", "Failed attempts to open a stored room for its deadline."),
    ("dunlin_rooms", "Open rooms."),
    ("dunlin_rooms_ended_total", "Rooms that ended, by reason."),
    ("dunlin_rooms_opened_total", "Rooms that were opened, or refused by their service, by result."),
    (
        "dunlin_session_gaps_total",
        "Notices to clients that pushes, notifications or state may be missing, by reason.",
    ),
    ("dunlin_sessions", "Open sessions."),
    ("dunlin_sessions_closed_total", "Sessions that ended."),
    ("dunlin_sessions_detached", "Sessions whose clients are disconnected and may resume."),
    ("dunlin_sessions_not_moved_total", "Sessions that stopping nodes should have moved, and have ended."),
    (
        "dunlin_sessions_not_resumed_total",
        "Resumes of sessions that had ended; the clients got new sessions.",
    ),
    ("dunlin_sessions_opened_total", "Sessions that began."),
    ("dunlin_sessions_resumed_total", "Sessions that clients have resumed on a new connection."),
    ("dunlin_shard_blocked_seconds_total", "Whole seconds in which a shard has served no client."),
    ("dunlin_slow_clients_total", "Clients disconnected because they read too slowly."),
    ("dunlin_store_seconds", "Time that saves of rooms and polls for the items of channels took, by kind."),
    ("dunlin_timeouts_total", "Handlers that took longer than the request timeout."),
    ("dunlin_travellers", "Sessions of this node that have called other nodes."),
    ("dunlin_uids", "Users with a session on this node."),
    ("dunlin_unfit", "1 while a fault is the node's own, so that other nodes do its work, else 0."),
    ("dunlin_unknown_routes_total", "Messages for routes that no node serves."),
    ("dunlin_visitors", "Sessions of other nodes that have called this one."),
    ("dunlin_waits_total", "Waits of calls for their turn, from a millisecond on."),
    ("dunlin_webhook_events_total", "Events for a web application, by outcome."),
    ("dunlin_webhook_oldest_seconds", "Age of the oldest event that waits for a web application."),
    ("dunlin_webhook_waiting", "Events that wait for a web application."),
    ("process_cpu_seconds_total", "Processor time of the process, user and system."),
    ("process_max_fds", "Most file descriptors that the process may have open."),
    ("process_open_fds", "Open file descriptors."),
    ("process_resident_memory_bytes", "Resident memory."),
    ("process_start_time_seconds", "Start of the process, in Unix time."),
    ("process_threads", "Threads."),
    ("process_virtual_memory_bytes", "Virtual memory."),
];

/// Gives all texts to the process's recorder, which keeps one for each name, whatever the kind of the metric.
pub(crate) fn describe_all() {
    for (name, text) in DESCRIPTIONS {
        metrics::describe_gauge!(*name, *text);
    }
}

/// The text of a metric.
pub(crate) fn description(name: &str) -> Option<&'static str> {
    let at = DESCRIPTIONS.binary_search_by_key(&name, |(known, _)| known).ok()?;
    DESCRIPTIONS.get(at).map(|(_, text)| *text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_has_one_text_and_is_on_the_page() {
        assert!(DESCRIPTIONS.is_sorted_by(|(one, _), (next, _)| one < next));
        let page =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/operating/watch.md"))
                .unwrap();
        let missing: Vec<&str> = DESCRIPTIONS
            .iter()
            .map(|(name, _)| *name)
            .filter(|name| !page.contains(&format!("`{name}`")))
            .collect();
        assert_eq!(missing, [""; 0]);
    }
}
