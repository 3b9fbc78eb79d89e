//! The grid's parking cells: one saved room fails whenever it runs, while its player keeps returning and the
//! cluster changes. `cargo xtask sim --stack --grid parking/` runs them all.
//!
//! Invariants: the room fails three times in all, and every node then rejects it. Its neighbors are never
//! listed, and lose nothing unless their node is killed. After a release through any node, it continues from
//! its save.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use std::{fmt, io};

use dunlin::{App, CallError, Msg, Room, RoomCondition, State, TestCluster, service};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::grid::Violation;
use crate::rollouts::run_scene;
use crate::store::Store;
use crate::trace;

const NEIGHBORS: [&str; 4] = ["a", "b", "c", "d"];
const BAD: &str = "bad";
const STRIKES_MAX: u32 = 3;
const PAUSE: Duration = Duration::from_secs(2);
/// Time for the others to remove a dead node.
const REMOVAL_TIME: Duration = Duration::from_secs(10);

/// What happens to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    Nothing,
    Join,
    Stop,
    Kill,
    /// New nodes replace all others, one by one.
    Rollout,
}

/// One cell.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Parking {
    event: Event,
    /// The event follows this strike.
    after: u32,
}

impl Parking {
    pub(crate) fn all() -> Vec<Self> {
        let events = [Event::Nothing, Event::Join, Event::Stop, Event::Kill, Event::Rollout];
        events
            .into_iter()
            .flat_map(|event| (1..=STRIKES_MAX).map(move |after| Self { event, after }))
            .collect()
    }

    /// Runs the cell on this thread, which must be a worker's.
    pub(crate) fn run(self) -> io::Result<Vec<Violation>> {
        run_scene(async {
            let mut scene = Scene {
                cluster: TestCluster::new(),
                store: Store::new(Duration::ZERO),
                bug: Bug::default(),
                nodes: Vec::new(),
                moves: 0,
            };
            scene.play(self).await
        })
    }
}

/// For example, `parking/kill/2`.
impl fmt::Display for Parking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("parking/{:?}/{}", self.event, self.after).to_lowercase())
    }
}

#[derive(Clone, Default)]
struct Bug {
    is_present: Arc<AtomicBool>,
    failures: Arc<AtomicU32>,
}

#[derive(Default, Serialize, Deserialize)]
struct Maze {
    moves: u32,
}

#[service(room, saved = "100ms", idle = "1h")]
impl Maze {
    #[request(enter)]
    async fn play(&mut self, Msg(_key): Msg<String>) -> dunlin::Result<u32> {
        self.moves += 1;
        Ok(self.moves)
    }

    #[every("500ms")]
    async fn tick(&mut self, room: Room, State(bug): State<Bug>) {
        if room.key() == BAD && bug.is_present.load(Ordering::Relaxed) {
            bug.failures.fetch_add(1, Ordering::Relaxed);
            room.strike("its search has no end");
        }
    }
}

struct Scene {
    cluster: TestCluster,
    store: Store,
    bug: Bug,
    nodes: Vec<&'static str>,
    /// The acknowledged moves in each neighbor.
    moves: u32,
}

impl Scene {
    async fn play(&mut self, cell: Parking) -> Result<(), String> {
        for name in ["one", "two", "three"] {
            self.start(name).await?;
        }
        self.bug.is_present.store(true, Ordering::Relaxed);

        for strike in 1..=STRIKES_MAX {
            let gate = self.any_node();
            self.make_move(gate, BAD).await.map_err(|error| format!("move {strike} returned {error:?}"))?;
            self.visit_neighbors().await?;
            if strike == cell.after {
                self.change(cell.event).await?;
            }
        }
        self.check_parked().await?;

        trace::note("RELEASE".to_owned());
        self.bug.is_present.store(false, Ordering::Relaxed);
        let released = self.cluster.node(self.any_node()).release_room("Maze", BAD).await;
        sleep(PAUSE).await;
        let result = self.make_move(self.any_node(), BAD).await;
        if !matches!((&released, &result), (Ok(true), Ok(moves)) if *moves == STRIKES_MAX + 1) {
            return Err(format!("the release returned {released:?}, and the next move {result:?}"));
        }
        self.visit_neighbors().await
    }

    async fn change(&mut self, event: Event) -> Result<(), String> {
        trace::note(format!("EVENT {event:?}"));
        match event {
            Event::Nothing => {}
            Event::Join => self.start("four").await?,
            Event::Stop => self.cluster.stop(self.nodes.remove(fastrand::usize(..3))).await,
            Event::Kill => {
                self.cluster.kill(self.nodes.remove(fastrand::usize(..3)));
                sleep(REMOVAL_TIME).await;
            }
            Event::Rollout => {
                for name in ["four", "five", "six"] {
                    self.start(name).await?;
                    self.cluster.stop(self.nodes.remove(0)).await;
                }
            }
        }

        sleep(PAUSE).await;
        Ok(())
    }

    async fn check_parked(&self) -> Result<(), String> {
        for name in &self.nodes {
            let result = self.make_move(name, BAD).await;
            if !matches!(&result, Err(CallError::Server { code: 503, details: Some(details), .. }) if details["reason"] == "parked")
            {
                return Err(format!("through {name}, the failing room returned {result:?}"));
            }

            let listed = self.cluster.node(name).failing_rooms();
            if !matches!(&listed[..], [room] if room.key == BAD && room.condition == RoomCondition::Parked) {
                return Err(format!("{name} lists {listed:?}"));
            }
        }

        match self.bug.failures.load(Ordering::Relaxed) {
            STRIKES_MAX => Ok(()),
            failures => Err(format!("the room failed {failures} times")),
        }
    }

    /// Makes a move in each neighbor, and waits until it is saved.
    async fn visit_neighbors(&mut self) -> Result<(), String> {
        self.moves += 1;
        for key in NEIGHBORS {
            let result = self.make_move(self.any_node(), key).await;
            if !matches!(result, Ok(moves) if moves == self.moves) {
                return Err(format!("move {} of the neighbor {key} returned {result:?}", self.moves));
            }
        }
        sleep(PAUSE).await;
        Ok(())
    }

    async fn make_move(&self, gate: &str, key: &str) -> Result<u32, CallError> {
        self.cluster.connect(gate).await.expect("the node is running").request("Maze.play", key).await
    }

    fn any_node(&self) -> &'static str {
        self.nodes[fastrand::usize(..self.nodes.len())]
    }

    async fn start(&mut self, name: &'static str) -> Result<(), String> {
        let app = App::new().rooms::<Maze>().room_store(self.store.clone());
        let started = self.cluster.start(name, app.state(self.bug.clone())).await;
        started.map_err(|error| format!("{name} cannot start: {error:?}"))?;
        self.nodes.push(name);
        sleep(PAUSE).await;
        Ok(())
    }
}
