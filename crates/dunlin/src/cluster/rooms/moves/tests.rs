//! Threads borrow one room while it ticks, moves between two nodes, and ends.
//!
//! Each turn counts one step in the room and one in a ledger. A turn on a room that was packed or replaced
//! makes the two differ. The test waits for progress instead of time, so load only makes it longer.

use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize, Serializer};
use tokio::time::{sleep, timeout};

use super::has_other_host;
use crate::cluster::ClusterHub;
use crate::service::Quick;
use crate::{App, ClusterConfig, Msg, Node, Result, Room, State, service};

/// Time after which a test fails that waits for another thread.
const PATIENCE: Duration = Duration::from_secs(60);
/// Number of moves, and of ends.
const ROUNDS: usize = 30;
/// Name of the threads that borrow.
const BORROWER: &str = "borrower";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Borrowed,
    FinishedByTask,
    TryWith,
    Mailbox,
    Tick,
}

#[derive(Clone, Default)]
struct Ledger(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    /// Steps of the current room.
    steps: u64,
    /// Steps of all rooms, by [`Way`].
    ways: [u64; 5],
    /// Completed calls, by the caller's node.
    responses: [u64; 2],
    /// The next turn of this way ends the room.
    ending: Option<Way>,
    ends: usize,
    faults: Vec<String>,
    is_over: bool,
}

impl Ledger {
    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock()
    }

    /// Waits for a condition, and fails at the first fault.
    async fn until(&self, what: &str, is_so: impl Fn(&Entries) -> bool) {
        let check = async || {
            let entries = self.lock();
            assert!(entries.faults.is_empty(), "{:?}", entries.faults);
            is_so(&entries)
        };
        eventually(what, check).await;
    }

    /// Waits until the room has run in each way, and callers on both nodes have received a response.
    async fn progress(&self) {
        let counts = |entries: &Entries| entries.ways.into_iter().chain(entries.responses);
        let before = counts(&self.lock());
        let have_grown =
            |entries: &Entries| counts(entries).zip(before.clone()).all(|(now, then)| now > then);
        self.until("all ways and callers continue", have_grown).await;
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Tally {
    steps: u64,
    has_ended: bool,
}

#[service(room)]
impl Tally {
    #[request(internal, open)]
    async fn add(
        &mut self,
        _quick: Quick,
        room: Room,
        State(ledger): State<Ledger>,
        Msg(waits): Msg<bool>,
    ) -> Result<()> {
        let is_borrower = || thread::current().name() == Some(BORROWER);
        let was_borrowed = is_borrower();
        if was_borrowed {
            pause();
        }
        if waits {
            tokio::task::yield_now().await;
        }
        let way = match (was_borrowed, is_borrower()) {
            (true, true) => Way::Borrowed,
            (true, false) => Way::FinishedByTask,
            (false, _) => Way::Mailbox,
        };
        self.step(way, &room, &ledger);
        Ok(())
    }

    #[every("3ms")]
    async fn tick(&mut self, room: Room, State(ledger): State<Ledger>) {
        self.step(Way::Tick, &room, &ledger);
    }

    #[shutdown]
    async fn close(&mut self, State(ledger): State<Ledger>) {
        let mut entries = ledger.lock();
        (entries.steps, entries.ends) = (0, entries.ends + 1);
    }

    fn step(&mut self, way: Way, room: &Room, ledger: &Ledger) {
        let entries = &mut *ledger.lock();
        if self.has_ended {
            entries.faults.push(format!("{way:?} ran after the end"));
        }
        if self.steps != entries.steps {
            entries.faults.push(format!("{way:?} found {} of {} steps", self.steps, entries.steps));
        }
        self.steps += 1;
        entries.steps += 1;
        entries.ways[way as usize] += 1;
        if entries.ending.take_if(|ending| *ending == way).is_some() {
            self.has_ended = true;
            room.end();
        }
    }
}

async fn eventually(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_so().await {
            sleep(Duration::from_millis(1)).await;
        }
    };
    assert!(timeout(PATIENCE, waiting).await.is_ok(), "never: {what}");
}

/// Lets other threads run, also on one core.
fn pause() {
    thread::sleep(Duration::from_micros(fastrand::u64(..300)));
}

fn spawn_borrower(ledger: &Ledger, mut work: impl FnMut(&Ledger) + Send + 'static) -> thread::JoinHandle<()> {
    let ledger = ledger.clone();
    let repeat = move || {
        while !ledger.lock().is_over {
            work(&ledger);
            pause();
        }
    };
    thread::Builder::new().name(BORROWER.to_owned()).spawn(repeat).unwrap()
}

/// One thread that calls the room from this node, and one that uses `try_with` while the room is there.
fn spawn_borrowers(index: usize, node: Arc<Node>, ledger: &Ledger) -> [thread::JoinHandle<()>; 2] {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let room = node.rooms().room("a");
    let call = move |ledger: &Ledger| match runtime.block_on(room.call("Tally.add", &fastrand::bool())) {
        Ok(()) => ledger.lock().responses[index] += 1,
        Err(error) => ledger.lock().faults.push(format!("a call failed: {error:?}")),
    };
    let try_with = move |ledger: &Ledger| {
        for room in node.open_rooms() {
            // The room may move or end meanwhile.
            pause();
            room.try_with(|tally: &mut Tally| {
                pause();
                tally.step(Way::TryWith, &room, ledger);
            });
        }
    };
    [spawn_borrower(ledger, call), spawn_borrower(ledger, try_with)]
}

async fn start_nodes(ledger: &Ledger) -> [Arc<Node>; 2] {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let start = async |name: &str| {
        let config = ClusterConfig::new(name, network.addr_of(name));
        let mut config = config.registry(registry.clone()).network(network.clone());
        (config.timing.silence_max, config.timing.lease_ttl) = (PATIENCE, 2 * PATIENCE);
        let app = App::for_tests().state(ledger.clone()).rooms::<Tally>().rooms::<Closing>().cluster(config);
        let app =
            app.configure(|gate| (gate.shards, gate.room_threads, gate.request_timeout) = (1, 2, PATIENCE));
        Arc::new(app.listen("127.0.0.1:0").start().await.unwrap())
    };
    let nodes = [start("one").await, start("other").await];
    for cluster in nodes.iter().map(|node| ClusterHub::of(node.shared()).unwrap()) {
        let has_joined = async || {
            has_other_host(&cluster.mesh, "Tally") && cluster.rooms.node.as_ref().unwrap().is_owner()
        };
        eventually("the nodes share their directory", has_joined).await;
    }
    nodes
}

/// Whether the room has moved to the other node.
async fn move_room(nodes: &[Arc<Node>]) -> bool {
    let Some(host) = nodes.iter().find(|node| !node.open_rooms().is_empty()) else { return false };
    let cluster = ClusterHub::of(host.shared()).unwrap();
    cluster.rooms.move_rooms_away(PATIENCE).await == 1
}

#[tokio::test]
async fn borrowed_turns_that_cross_moves_ends_and_ticks_run_once_and_in_the_current_room() {
    let ledger = Ledger::default();
    let nodes = start_nodes(&ledger).await;
    let borrowers = [0, 1].map(|index| spawn_borrowers(index, nodes[index].clone(), &ledger));
    let ways = [Way::Borrowed, Way::FinishedByTask, Way::TryWith, Way::Mailbox, Way::Tick];
    for (round, way) in (1..=ROUNDS).zip(ways.into_iter().cycle()) {
        ledger.progress().await;
        eventually("the room moves", async || move_room(&nodes).await).await;
        ledger.progress().await;
        ledger.lock().ending = Some(way);
        ledger.until("the room ends", |entries| entries.ends == round).await;
    }
    ledger.lock().is_over = true;
    for borrower in borrowers.into_iter().flatten() {
        ledger.until("the borrowers end", |_| borrower.is_finished()).await;
        borrower.join().unwrap();
    }
    let Entries { ways: [borrowed, finished, _, queued, _], responses: [one, other], .. } = *ledger.lock();
    assert_eq!(borrowed + finished + queued, one + other, "each call has run once");
}

/// The room that ends while it is being serialized for its next host.
static OFFERED: OnceLock<Room> = OnceLock::new();

fn end_offered<S: Serializer>(name: &str, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    if let Some(room) = OFFERED.get() {
        room.end();
    }
    serializer.serialize_str(name)
}

#[derive(Default, Serialize, Deserialize)]
struct Closing {
    #[serde(serialize_with = "end_offered")]
    name: String,
}

#[service(room)]
impl Closing {
    #[request(internal, open)]
    async fn rename(&mut self, Msg(name): Msg<String>) -> Result<()> {
        self.name = name;
        Ok(())
    }

    /// Rules out an idle timeout as the cause of the end.
    #[after_init]
    async fn stay(&mut self, room: Room) {
        room.set_idle(10 * PATIENCE);
    }

    #[shutdown]
    async fn close(&mut self, State(ledger): State<Ledger>) {
        ledger.lock().ends += 1;
    }
}

#[tokio::test]
async fn a_room_that_is_ended_during_its_offer_ends_on_its_next_host() {
    let ledger = Ledger::default();
    let nodes = start_nodes(&ledger).await;
    let renamed: Result<()> = nodes[0].rooms().room("a").call("Closing.rename", &"pond").await;
    renamed.unwrap();
    OFFERED.set(nodes.iter().find_map(|node| node.open_rooms().pop()).unwrap()).unwrap();
    assert!(move_room(&nodes).await);
    eventually("the room ends", async || nodes.iter().all(|node| node.open_rooms().is_empty())).await;
    assert_eq!(ledger.lock().ends, 1);
}
