//! Runs a match cell: duels with turn deadlines, through an outage that outlasts a turn and `rejoin`.
//!
//! Invariants: a player whose client keeps running neither forfeits nor loses its seat, and its duel
//! continues. A player who has left forfeits.

use std::time::Duration;

use futures_util::FutureExt as _;

use super::Scene;
use crate::outages::cells::{NODES, VICTIM};
use crate::outages::duel::{self, DESERTED, Inspection, MOVE_INTERVAL, REJOIN, TURN, is_deserter};
use crate::outages::invariants::DETECTION;

/// Each duel's key prefix, its host, and its players' gates.
const DUELS: [(&str, usize, [usize; 2]); 4] = [
    ("gathered", VICTIM, [VICTIM, VICTIM]),
    ("hosted", VICTIM, [1, 2]),
    ("gated", 1, [VICTIM, 2]),
    (DESERTED, VICTIM, [VICTIM, VICTIM]),
];

impl Scene {
    pub(super) fn play_matches(&mut self) -> Result<(), String> {
        self.wait_for("the nodes to start", Self::is_ready)?;
        self.run_to(self.now + DETECTION);

        let mut keys = Vec::new();
        let mut deserter = None;
        for (prefix, host, gates) in DUELS {
            let key = self.open_duel(prefix, host)?;
            for (seat, gate) in gates.into_iter().enumerate() {
                let client = self.traffic.dialer(gate);
                let player = self.outside.handle().spawn(duel::play(client, key.clone(), seat));
                if is_deserter(&format!("{key}/{seat}")) {
                    deserter = Some(player);
                }
            }
            keys.push(key);
        }

        self.run_to(self.now + Duration::from_millis(fastrand::u64(3_000..5_000)));
        deserter.expect("one duel is deserted").abort();
        self.play();
        for node in 0..NODES.len() {
            if self.nodes[node].is_down() {
                self.start_node(node);
            }
        }
        self.wait_for("the nodes to return", Self::is_ready)?;

        self.run_to(self.now + DETECTION + REJOIN + TURN);
        let before = keys.iter().map(|key| self.inspect(key, 1)).collect::<Result<Vec<_>, _>>()?;
        self.run_to(self.now + 2 * MOVE_INTERVAL);
        for (key, (_, before)) in keys.iter().zip(before) {
            let (_, duel) = self.inspect(key, 1)?;
            if let Some(user) = duel.unseated.iter().find(|user| !is_deserter(user)) {
                return Err(format!("{user} lost its seat"));
            }
            if key.starts_with(DESERTED) && !duel.is_forfeited {
                return Err(format!("{key} still waits for a player who has left"));
            }
            if !duel.is_forfeited && duel.moves <= before.moves {
                return Err(format!("{key} did not continue"));
            }
        }
        Ok(())
    }

    /// Opens duels until one runs on `host`, and returns its key.
    fn open_duel(&mut self, prefix: &str, host: usize) -> Result<String, String> {
        for key in (0..100).map(|number| format!("{prefix}-{number}")) {
            if self.inspect(&key, host)?.0 == host {
                return Ok(key);
            }
        }
        Err(format!("{} gets no rooms", NODES[host]))
    }

    fn inspect(&mut self, key: &str, caller: usize) -> Result<Inspection, String> {
        let room = self.nodes[caller].serving().ok_or("a node does not serve")?.rooms().room(key.to_owned());
        let machine = self.nodes[caller].running(self.now).ok_or("a node does not run")?;
        let payload = key.to_owned();
        let call =
            machine.handle().spawn(async move { room.call::<Inspection>("Duel.inspect", &payload).await });
        self.wait_for("a duel to respond", |_| call.is_finished())?;
        let response = call.now_or_never().and_then(Result::ok).ok_or("a call panicked")?;
        response.map_err(|error| format!("cannot inspect {key}: {error:?}"))
    }
}
