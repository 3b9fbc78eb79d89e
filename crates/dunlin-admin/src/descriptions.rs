//! The `# HELP` text of each metric. `docs/operating/watch.md` documents the labels and how to read them.

/// Metric names and help texts, sorted by name for binary search. `GateStats` counters appear under the names
/// that [`Meters`](crate::metrics::Meters) exports.
const DESCRIPTIONS: &[(&str, &str)] = &[
    ("dunlin_answers_out_total", "Responses written or queued."),
    ("dunlin_api_requests_total", "Server API requests, by status."),
    ("dunlin_api_seconds", "Duration of server API requests."),
    ("dunlin_balance_moves_total", "Sessions, rooms and channels selected for rebalancing."),
    ("dunlin_balance_state", "1 for the current rebalancing state of each kind of load, else 0."),
    ("dunlin_blocked_seconds_total", "Whole seconds that a call, tick or hook blocked its thread."),
    ("dunlin_build_info", "Always 1; the version label holds the dunlin version."),
    ("dunlin_call_seconds", "Duration of calls."),
    ("dunlin_call_wait_seconds", "Time that calls spent in a queue, for waits of 1 ms or more."),
    ("dunlin_calls_expired_total", "Calls that were queued too long and never ran."),
    ("dunlin_calls_running", "Calls currently running."),
    ("dunlin_calls_total", "Finished calls, by outcome."),
    ("dunlin_certificate_expiry_timestamp_seconds", "Expiry of a certificate in use, in Unix time."),
    ("dunlin_channel_history_bytes", "Memory used by the histories of all open channels."),
    ("dunlin_channel_items_total", "Items published to channels, by namespace."),
    ("dunlin_channel_queue_length", "Items and commands queued from SQL, capped at 10,000."),
    ("dunlin_channel_queue_oldest_seconds", "Age of the oldest item or command queued from SQL."),
    ("dunlin_channel_store_errors_total", "Failed calls to the channel database."),
    ("dunlin_channel_store_up", "1 while polling the channel database succeeds, else 0."),
    ("dunlin_channel_subscriptions_total", "Channel subscription requests, by result."),
    ("dunlin_claims_total", "Sessions that this gate requested from other gates, by result."),
    ("dunlin_client_api_total", "Handshakes for new sessions, by the client's API version."),
    ("dunlin_clients", "Connected clients, by API version."),
    ("dunlin_connections", "Open client connections."),
    ("dunlin_connections_closed_total", "Client connections closed."),
    ("dunlin_connections_opened_total", "Client connections accepted."),
    ("dunlin_connections_shed_total", "Connections rejected by a limit."),
    ("dunlin_directory_entries", "Sessions in this node's share of the user directory."),
    ("dunlin_directory_repairs_total", "User directory inconsistencies repaired between two nodes."),
    ("dunlin_directory_view", "Version of the list of nodes that own the user directory."),
    ("dunlin_displaced_total", "Sessions closed because the user logged in elsewhere."),
    ("dunlin_errors_total", "Failed calls."),
    ("dunlin_fault", "1 while the node has a fault of this kind, else 0."),
    ("dunlin_floods_total", "Clients disconnected for sending too many messages for too long."),
    ("dunlin_forwarded_in_total", "Calls received from other nodes."),
    ("dunlin_forwarded_out_total", "Calls forwarded to other nodes."),
    ("dunlin_group_members", "Sizes of the largest groups, by place; 1 is the largest."),
    ("dunlin_groups", "Named groups."),
    ("dunlin_handshakes_refused_total", "Invalid or rejected handshakes."),
    ("dunlin_handshakes_timed_out_total", "Connections closed by the handshake timeout."),
    ("dunlin_http_service_calls_total", "Calls to a web app, by outcome."),
    ("dunlin_http_service_circuit_open", "1 while the circuit breaker rejects calls to a web app, else 0."),
    ("dunlin_http_service_running", "Requests in flight to a web app."),
    ("dunlin_http_service_seconds", "Response time of a web app."),
    ("dunlin_http_service_waiting", "Calls queued for a web app."),
    ("dunlin_link_calls_in_flight", "Calls awaiting the peer's response."),
    ("dunlin_link_round_trip_seconds", "Latest round-trip time to the peer."),
    ("dunlin_link_up", "1 while the link to the peer is up, else 0."),
    ("dunlin_links_total", "Links established to the peer since startup."),
    ("dunlin_login_seconds", "Duration of logins."),
    ("dunlin_logins_total", "User logins, by result."),
    ("dunlin_messages_in_total", "Requests and notifications received from clients."),
    ("dunlin_network_active_peers", "Open Raft message streams."),
    ("dunlin_network_disconnected_peers_total", "Lost Raft message streams."),
    ("dunlin_network_peer_received_bytes_total", "Raft bytes received from another voter."),
    ("dunlin_network_peer_received_failures_total", "Failures to receive a Raft message from another voter."),
    ("dunlin_network_peer_round_trip_time_seconds", "Round-trip time of probes between voters."),
    ("dunlin_network_peer_sent_bytes_total", "Raft bytes sent to another voter."),
    ("dunlin_network_peer_sent_failures_total", "Failures to send a Raft message to another voter."),
    (
        "dunlin_network_snapshot_receive_failures",
        "Deprecated: dunlin_network_snapshot_receive_failures_total.",
    ),
    ("dunlin_network_snapshot_receive_failures_total", "Failed snapshot transfers from another voter."),
    ("dunlin_network_snapshot_receive_inflights", "Snapshots being received from another voter."),
    (
        "dunlin_network_snapshot_receive_inflights_total",
        "Deprecated: dunlin_network_snapshot_receive_inflights.",
    ),
    ("dunlin_network_snapshot_receive_success", "Deprecated: dunlin_network_snapshot_receive_success_total."),
    ("dunlin_network_snapshot_receive_success_total", "Snapshots received from another voter."),
    ("dunlin_network_snapshot_receive_total_duration_seconds", "Time taken to receive a snapshot."),
    ("dunlin_network_snapshot_send_failures", "Deprecated: dunlin_network_snapshot_send_failures_total."),
    ("dunlin_network_snapshot_send_failures_total", "Failed snapshot transfers to another voter."),
    ("dunlin_network_snapshot_send_inflights", "Snapshots being sent to another voter."),
    ("dunlin_network_snapshot_send_inflights_total", "Deprecated: dunlin_network_snapshot_send_inflights."),
    ("dunlin_network_snapshot_send_success", "Deprecated: dunlin_network_snapshot_send_success_total."),
    ("dunlin_network_snapshot_send_success_total", "Snapshots delivered to another voter."),
    ("dunlin_network_snapshot_send_total_duration_seconds", "Time taken to send a snapshot."),
    ("dunlin_node_crashes_total", "Nodes that this node saw leave without a graceful shutdown."),
    ("dunlin_nodes_removed_total", "Dead nodes that this node removed before their leases expired."),
    ("dunlin_notifications_lost_total", "Notifications that may not have reached their node or room."),
    ("dunlin_origins_refused_total", "WebSocket upgrades rejected for their `Origin` header."),
    ("dunlin_overloads_total", "Calls rejected with 529 because too many were queued."),
    ("dunlin_panics_total", "Panics in handlers, ticks and room hooks."),
    ("dunlin_probes_total", "Connections that probed for a room's gate, by result."),
    ("dunlin_protocol_clients", "Connected clients, by protocol."),
    ("dunlin_protocol_faults_total", "Clients disconnected for protocol violations."),
    ("dunlin_pushes_dropped_total", "Queued pushes replaced by newer ones."),
    ("dunlin_pushes_lost_total", "Pushes that clients missed while disconnected."),
    ("dunlin_pushes_refused_total", "Pushes rejected because the client's send queue was full."),
    ("dunlin_raft_applied_index", "Last log entry applied to the registry."),
    ("dunlin_raft_committed_index", "Last log entry known to be committed."),
    ("dunlin_raft_disk_full", "1 while the voter's disk is full, else 0."),
    ("dunlin_raft_has_leader", "1 while the voter knows of a leader, else 0."),
    ("dunlin_raft_is_leader", "1 while the voter is the leader, else 0."),
    ("dunlin_raft_lag", "Committed log entries not yet applied."),
    ("dunlin_raft_running", "1 while the voter is running, 0 after it has stopped itself."),
    ("dunlin_raft_snapshot_failed", "1 while the voter cannot write snapshots, else 0."),
    ("dunlin_raft_sync_seconds", "Duration of the latest Raft log sync, even an unfinished one."),
    ("dunlin_raft_term", "Current Raft term; increases with each election."),
    ("dunlin_raft_voters", "Expected number of voters, excluding learners."),
    ("dunlin_ready", "1 while the node can serve clients, else 0."),
    ("dunlin_registry_applied_index", "Last log entry that this process's voter has applied."),
    ("dunlin_registry_committed_index", "Last log entry that this process's voter knows is committed."),
    ("dunlin_registry_has_leader", "1 while this process's voter knows of a leader, else 0."),
    ("dunlin_registry_is_leader", "1 while this process's voter is the leader, else 0."),
    ("dunlin_registry_sync_seconds", "Duration of Raft log syncs."),
    ("dunlin_registry_up", "1 while the node can renew its registry record, else 0."),
    ("dunlin_resume_seconds", "Time from a client's disconnect to its resume."),
    ("dunlin_resumes_refused_total", "Resumes rejected because the session was closed or taken over."),
    ("dunlin_room_calls_relayed_total", "Calls relayed for gates that cannot locate rooms."),
    ("dunlin_room_losses_total", "Lost rooms, and members cut off from their rooms, by source."),
    ("dunlin_room_members", "Members of all rooms."),
    ("dunlin_room_members_expelled_total", "Members that did not follow their room to this node in time."),
    ("dunlin_room_members_remote", "Members of `gathers` rooms that are connected to another gate."),
    ("dunlin_room_move_seconds", "Time that a room was paused while moving to another node."),
    ("dunlin_room_moves_total", "Attempts to move a room to another node, by result."),
    ("dunlin_room_pauses_total", "Strict rooms that paused because the node's lease was interrupted."),
    ("dunlin_room_rewinds_beyond_bound_total", "Rewinds that reached further back than the history allows."),
    ("dunlin_room_saves_total", "Room saves, by result."),
    ("dunlin_room_sync_bytes_total", "Bytes of synchronized state sent to room members."),
    ("dunlin_room_sync_errors_total", "Members that missed state in a sync round because a part failed."),
    ("dunlin_room_sync_seconds", "Duration of state sync rounds."),
    ("dunlin_room_sync_skipped_total", "Slow or detached members that a sync round skipped."),
    ("dunlin_room_sync_snapshots_total", "State snapshots sent to room members."),
    ("dunlin_room_threads_blocked_seconds_total", "Whole seconds with no free room thread."),
    ("dunlin_room_tick_seconds", "Time that a tick occupied its room."),
    ("dunlin_room_timers_failed_total", "Timers and deadlines that failed or were dropped."),
    ("dunlin_room_turn_seconds", "Time that a call occupied its room."),
    ("dunlin_room_wakeups_failed_total", "Failed attempts to open a stored room for its deadline."),
    ("dunlin_rooms", "Open rooms."),
    ("dunlin_rooms_durable", "1 for a service whose rooms store every change at once."),
    ("dunlin_rooms_ended_total", "Rooms that ended, by reason."),
    ("dunlin_rooms_opened_total", "Attempts to open a room, by result."),
    ("dunlin_rooms_restored_total", "Rooms restored from their last save."),
    ("dunlin_script_errors_total", "Exceptions in scripts that failed no call."),
    ("dunlin_script_process_failures_total", "Times that the rooms' Node process exited or froze."),
    ("dunlin_script_process_up", "1 while the rooms' Node process is running."),
    ("dunlin_session_gaps_total", "Gap notices sent to clients that may have missed data, by reason."),
    ("dunlin_sessions", "Open sessions."),
    ("dunlin_sessions_closed_total", "Sessions closed."),
    ("dunlin_sessions_detached", "Sessions waiting for their client to reconnect."),
    ("dunlin_sessions_not_moved_total", "Sessions that other nodes closed at shutdown instead of moving."),
    (
        "dunlin_sessions_not_resumed_total",
        "Reconnects that started a new session because the old one had ended.",
    ),
    ("dunlin_sessions_opened_total", "Sessions opened."),
    ("dunlin_sessions_resumed_total", "Sessions resumed on a new connection."),
    ("dunlin_shard_blocked_seconds_total", "Whole seconds that shards were blocked, summed over all shards."),
    ("dunlin_slow_clients_total", "Clients disconnected for reading too slowly."),
    ("dunlin_store_seconds", "Duration of room saves and channel polls, by kind."),
    ("dunlin_timeouts_total", "Handlers that exceeded the request timeout."),
    ("dunlin_travellers", "This node's sessions that have called other nodes."),
    ("dunlin_uids", "Users with a session on this node."),
    ("dunlin_unfit", "1 while a fault of this kind makes the node unfit (unhealthy), else 0."),
    ("dunlin_unknown_routes_total", "Messages for routes that no node serves."),
    ("dunlin_visitors", "Other nodes' sessions that have called this node."),
    ("dunlin_waits_total", "Times that a call waited in a queue for 1 ms or more."),
    ("dunlin_webhook_events_total", "Webhook events, by outcome."),
    ("dunlin_webhook_oldest_seconds", "Age of the oldest queued webhook event."),
    ("dunlin_webhook_waiting", "Queued webhook events."),
    ("process_cpu_seconds_total", "Total user and system CPU time."),
    ("process_max_fds", "Maximum number of open file descriptors."),
    ("process_open_fds", "Open file descriptors."),
    ("process_resident_memory_bytes", "Resident memory."),
    ("process_start_time_seconds", "Process start time, in Unix time."),
    ("process_threads", "Number of OS threads."),
    ("process_virtual_memory_bytes", "Virtual memory."),
];

/// Registers all help texts with the global recorder. It stores one per name, whatever the metric's type.
pub(crate) fn describe_all() {
    for (name, text) in DESCRIPTIONS {
        metrics::describe_gauge!(*name, *text);
    }
}

/// Returns a metric's help text.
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
