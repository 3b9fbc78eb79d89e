//! The grid's rollout cells: a platform deploys a release to three equal nodes while duels are in progress.
//! `cargo xtask sim --stack --grid rollout/` runs them all.
//!
//! Invariants: a release that can't read the duels halts at its first node, and any other one rolls out.
//! A rollback halts exactly if it would strand a duel. Running nodes stay ready. No move is lost, even in the
//! rollback. A player who keeps moving never forfeits, and one who stops forfeits once.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use dunlin::service::RoomService;
use dunlin::{App, LocalClient, Msg, Room, State, TestCluster, service};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use crate::grid::{Sabotage, Violation};
use crate::machine::LAG_MAX;
use crate::store::Store;
use crate::{system, trace};

const OLD: [&str; 3] = ["old-1", "old-2", "old-3"];
const NEW: [&str; 3] = ["new-1", "new-2", "new-3"];
const DUELS: [&str; 4] = ["a", "b", "c", "d"];
/// Long enough that a stored duel closes between two moves.
const TURN: Duration = Duration::from_secs(40);
/// How long the platform waits for a new node to become ready.
const PATIENCE: Duration = Duration::from_secs(8);

/// What the new release changes, without declaring a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Nothing,
    Field,
    Route,
    Payload,
    /// It reads the old duels, but the old release can't read its own.
    OneWay,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    StartFirst,
    StopFirst,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Duels {
    /// There is no store, so they move.
    Moving,
    /// They have members, and change nodes through the store.
    Saved,
    /// They have no members, so they are only in the store between moves.
    Closed,
}

/// One cell.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rollout {
    change: Change,
    order: Order,
    duels: Duels,
}

impl Rollout {
    pub(crate) fn all() -> Vec<Self> {
        let mut cells = Vec::new();
        for change in [Change::Nothing, Change::Field, Change::Route, Change::Payload] {
            for order in [Order::StartFirst, Order::StopFirst] {
                cells.extend([Duels::Moving, Duels::Saved, Duels::Closed].map(|duels| Self {
                    change,
                    order,
                    duels,
                }));
            }
        }

        // A closed duel may open on either release, which no check can prevent.
        for duels in [Duels::Moving, Duels::Saved] {
            cells.push(Self { change: Change::OneWay, order: Order::StartFirst, duels });
        }
        cells
    }

    /// Runs the cell on this thread, which must be a worker's.
    pub(crate) fn run(self, sabotage: Option<Sabotage>) -> io::Result<Vec<Violation>> {
        run_scene(async {
            let mut scene = Scene {
                cell: self,
                sabotage,
                cluster: TestCluster::new(),
                store: Store::new(Duration::ZERO),
                forfeits: Forfeits::default(),
                serving: Vec::new(),
                players: Vec::new(),
                moves: 0,
            };
            scene.play().await
        })
    }
}

/// Plays a scene on paused time, and returns its error with its history.
pub(crate) fn run_scene(scene: impl Future<Output = Result<(), String>>) -> io::Result<Vec<Violation>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    trace::begin(None);
    let result = runtime.block_on(async {
        tokio::spawn(advance_clocks());
        Box::pin(scene).await
    });

    let mut trace = trace::end();
    let summary = trace.error.take().or(result.err());
    Ok(Vec::from_iter(summary.map(|summary| Violation { summary, history: trace.lines().join("\n") + "\n" })))
}

/// For example, `rollout/field/stopfirst/saved`.
impl fmt::Display for Rollout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("rollout/{:?}/{:?}/{:?}", self.change, self.order, self.duels).to_lowercase())
    }
}

async fn advance_clocks() {
    let began = Instant::now();
    loop {
        sleep(LAG_MAX).await;
        system::set_time(began.elapsed());
        trace::enter(began.elapsed(), "world");
    }
}

/// The keys of the duels whose turn has run out.
#[derive(Clone, Default)]
struct Forfeits(Arc<Mutex<Vec<String>>>);

macro_rules! release {
    ($name:ident { $($fields:tt)* }, $method:tt, $payload:ident) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name {
            moves: u32,
            $($fields)*
        }

        #[service(room, name = "Duel", idle = "1s")]
        impl $name {
            #[request(enter)]
            async fn play(&mut self, room: Room, Msg(_key): Msg<String>) -> dunlin::Result<u32> {
                room.set_deadline("turn", TURN, concat!("Duel.", $method), &$payload::default())?;
                self.moves += 1;
                Ok(self.moves)
            }

            #[request(internal, name = $method)]
            async fn time_out(
                &mut self,
                room: Room,
                State(forfeits): State<Forfeits>,
                Msg(_turn): Msg<$payload>,
            ) -> dunlin::Result<()> {
                forfeits.0.lock().push(room.key().to_owned());
                room.end();
                Ok(())
            }
        }
    };
}

fn with_duels<S: RoomService + Default>(app: App, is_stored: bool) -> App {
    app.rooms_as(
        S::NAME,
        S::default,
        move |rooms| if is_stored { rooms.saved(Duration::from_secs(10)) } else { rooms },
    )
}

release!(Original { arena: u32 }, "forfeit", u32);
release!(NewField { arena: u32, bonus: u32 }, "forfeit", u32);
release!(NewRoute { arena: u32 }, "resign", u32);
release!(NewPayload { arena: u32 }, "forfeit", String);
release!(NewArena { arena: NamedArena }, "forfeit", u32);

/// Reads a number or a name, and writes a name.
#[derive(Default, Clone, Serialize, Deserialize)]
#[serde(from = "serde_json::Value")]
struct NamedArena(String);

impl From<serde_json::Value> for NamedArena {
    fn from(_: serde_json::Value) -> Self {
        Self("pond".to_owned())
    }
}

struct Scene {
    cell: Rollout,
    sabotage: Option<Sabotage>,
    cluster: TestCluster,
    store: Store,
    forfeits: Forfeits,
    /// The nodes in the load balancer.
    serving: Vec<&'static str>,
    players: Vec<LocalClient>,
    /// The acknowledged moves in each duel.
    moves: u32,
}

impl Scene {
    async fn play(&mut self) -> Result<(), String> {
        for name in OLD {
            self.start(name, Change::Nothing, true).await?;
        }
        self.make_moves().await?;
        match self.cell.change {
            Change::OneWay => self.roll_back_halfway().await?,
            _ => self.roll_out().await?,
        }
        self.make_moves().await?;
        self.players.clear();
        sleep(TURN + PATIENCE).await;
        let mut forfeits = self.forfeits.0.lock().clone();
        forfeits.sort_unstable();
        if forfeits == DUELS { Ok(()) } else { Err(format!("all players left, but {forfeits:?} forfeited")) }
    }

    async fn roll_out(&mut self) -> Result<(), String> {
        let Rollout { change, order, .. } = self.cell;
        for (old, new) in OLD.into_iter().zip(NEW) {
            if order == Order::StopFirst {
                self.stop(old).await;
            }
            self.start(new, change, change == Change::Nothing).await?;
            self.make_moves().await?;
            if change != Change::Nothing {
                self.stop(new).await;
                return self.start("back", Change::Nothing, true).await;
            }
            if order == Order::StartFirst {
                self.stop(old).await;
            }
        }
        Ok(())
    }

    /// Tries the old release while one of its nodes is left, and then finishes the rollout.
    async fn roll_back_halfway(&mut self) -> Result<(), String> {
        for name in NEW {
            self.start(name, Change::OneWay, true).await?;
        }
        for name in &OLD[..2] {
            self.stop(name).await;
        }
        self.make_moves().await?;

        let is_converted = NEW.iter().any(|name| !self.cluster.node(name).open_rooms().is_empty());
        self.start("back", Change::Nothing, !is_converted).await?;
        self.make_moves().await?;
        self.stop("back").await;
        self.stop(OLD[2]).await;
        Ok(())
    }

    /// Starts a node, which must become ready if and only if it can read the duels.
    async fn start(&mut self, name: &'static str, change: Change, can_read: bool) -> Result<(), String> {
        trace::note(format!("START of {name}, which changes {change:?}"));
        let mut app = App::new().state(self.forfeits.clone());
        let is_stored = self.cell.duels != Duels::Moving;
        app = match change {
            Change::Nothing => with_duels::<Original>(app, is_stored),
            Change::Field => with_duels::<NewField>(app, is_stored),
            Change::Route => with_duels::<NewRoute>(app, is_stored),
            Change::Payload => with_duels::<NewPayload>(app, is_stored),
            Change::OneWay => with_duels::<NewArena>(app, is_stored),
        };
        if is_stored {
            app = app.room_store(self.store.clone());
        }
        if self.sabotage == Some(Sabotage::RoomsNotChecked) {
            app = app.configure(|gate| gate.checks_rooms = false);
        }

        // For a node that never joins, `start` would wait longer than a turn, while no player moves.
        if let Ok(Err(error)) = timeout(PATIENCE, self.cluster.start(name, app)).await {
            return Err(format!("{name} cannot start: {error:?}"));
        }

        let deadline = Instant::now() + PATIENCE;
        while !self.is_ready(name) && Instant::now() < deadline {
            self.check_balancer()?;
            sleep(LAG_MAX).await;
        }
        match (self.is_ready(name), can_read) {
            (true, true) => self.serving.push(name),
            (true, false) => return Err(format!("{name} became ready, although it can't read the duels")),
            (false, true) => return Err(format!("{name} isn't ready, although it can read the duels")),
            (false, false) => {}
        }
        Ok(())
    }

    async fn stop(&mut self, name: &str) {
        trace::note(format!("STOP of {name}"));
        self.serving.retain(|other| *other != name);
        self.cluster.stop(name).await;
    }

    /// Makes a move in each duel, through any node in the balancer.
    async fn make_moves(&mut self) -> Result<(), String> {
        // The nodes agree on their store holder and on the directory's owners shortly after a start.
        sleep(Duration::from_secs(1)).await;
        self.moves += 1;
        self.players.clear();

        for key in DUELS {
            let gate = self.serving[fastrand::usize(..self.serving.len())];
            let result = if self.cell.duels == Duels::Closed {
                let cluster = self.cluster.node(gate).cluster();
                cluster.call::<u32>("Duel.play", key).await.map_err(|error| format!("{error:?}"))
            } else {
                let player = self.cluster.connect(gate).await.map_err(|error| format!("{error:?}"))?;
                let result = player.request::<u32>("Duel.play", key).await;
                self.players.push(player);
                result.map_err(|error| format!("{error:?}"))
            };

            if let Some(key) = self.forfeits.0.lock().first() {
                return Err(format!("the player of duel {key} forfeited, although it kept moving"));
            }
            if result != Ok(self.moves) {
                return Err(format!("move {} of duel {key} returned {result:?}", self.moves));
            }
        }

        // Duels without members close.
        sleep(Duration::from_secs(2)).await;
        self.check_balancer()
    }

    fn is_ready(&self, name: &str) -> bool {
        self.cluster.node(name).check_state().is_ok()
    }

    fn check_balancer(&self) -> Result<(), String> {
        let unready = self.serving.iter().find(|name| !self.is_ready(name));
        unready.map_or(Ok(()), |name| Err(format!("the running node {name} left the balancer")))
    }
}
