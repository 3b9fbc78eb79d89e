//! Checks whether a room's members can take their turns. `state/turns.rs` decides what follows from that.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use tokio::time::Instant;

use super::Room;
use super::places::is_unreachable;
use crate::room::limits::TURN_PROBE_TIME;
use crate::room::state::blackout::Attendance;
use crate::room::state::life::Event;
use crate::room::state::presence::Player;
use crate::room::state::turns::TurnClock;
use crate::session::Session;

impl Room {
    /// Reports whether the gates of all connected members are reachable.
    pub(in crate::room) fn check_gates(&self) {
        let is_cut_off = |member: &Session| !member.is_closed() && is_unreachable(member);
        let are_reachable = !self.is_isolated() && !self.members().iter().any(is_cut_off);
        self.record(Event::GatesChecked { are_reachable });
    }

    /// Waits for a sign of life from the members' gates, because a link takes seconds to notice silence.
    pub(super) async fn wait_for_gates(&self) {
        let Some(cluster) = self.cluster() else { return };
        let gates: BTreeSet<_> = self.members().iter().filter_map(Session::gate).collect();
        let waits: Vec<_> = gates.into_iter().map(|gate| cluster.wait_for_gate(gate)).collect();
        join_all(waits).await;
    }

    /// Reports how many players are connected.
    pub(in crate::room) fn check_attendance(&self) {
        let members = self.members();
        let is_connected =
            |member: &&Session| !member.is_detached() && !self.lock().state.is_expected(member.id().get());
        self.record(Event::PlayersCounted(Attendance {
            players: count_players(members.iter()),
            connected: count_players(members.iter().filter(is_connected)),
        }));
    }

    /// Lets the gates probe the players' connections near the end of a turn. A load balancer that hangs
    /// closes none of them, so the players would count as connected until their heartbeats time out.
    pub(in crate::room) fn probe_players(&self) {
        let time_left = self.lock().schedule.turn_time_left(Instant::now());
        if time_left.is_none_or(|time| time > TURN_PROBE_TIME) {
            return;
        }

        // A single player can't pause a turn.
        let members = self.members();
        if count_players(members.iter()) < 2 {
            return;
        }

        let mut by_gate = BTreeMap::<_, Vec<_>>::new();
        for member in members.iter().filter(|member| !member.is_detached()) {
            match member.gate() {
                Some(gate) => by_gate.entry(gate).or_default().push(member.id()),
                None => member.probe_connection(),
            }
        }
        if let Some(cluster) = self.cluster() {
            for (gate, sessions) in by_gate {
                cluster.probe_connections(gate, &sessions);
            }
        }
    }

    pub(in crate::room) fn set_turn_clock(&self, clock: TurnClock) {
        self.lock().schedule.set_turn_clock(Instant::now(), clock);
    }
}

fn count_players<'a>(members: impl Iterator<Item = &'a Session>) -> usize {
    members.map(Player::of).collect::<BTreeSet<_>>().len()
}
