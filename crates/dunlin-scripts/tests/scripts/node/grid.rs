//! Each kind of job, crossed with all that can happen to a room or to its process.
//!
//! Every kind has a room, and takes numbered steps in it while the event happens. A step changes the state,
//! replaces a timer and makes a call. The windows are stretched: the first Node process stalls in
//! each step, until the cluster's clock has run up to [`LEAD`] ahead of it.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, Error, InputBatch, LocalClient, Msg, Node, Session, TestCluster};
use dunlin_scripts::{Reload, Scripts};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::STALL;
use crate::rig::{Project, Store, ask, game, gate, pass, user};

const LEAD: Duration = Duration::from_millis(20);
/// The time for a step of each kind, and for a save.
const WARMUP: Duration = Duration::from_millis(600);
const KINDS: [&str; 9] =
    ["posted", "request", "async", "promise", "timer", "input", "join", "leave", "callback"];

const MEMBERS: &str = "static options = { saveEvery: 100, rejoin: 60_000, lingers: 0, tickRate: 10 };
    state = { last: 0, faults: [] };
    step(n) {
        while (fs.existsSync(`${import.meta.dirname}/${process.pid}`)) this.stall(2);
        const { last, faults } = this.state;
        if (n !== last + 1) faults.push(`step ${n} follows ${last}`);
        if (last > 0 && !this.cancelTimer('ring:' + last)) faults.push(`step ${last} has lost its timer`);
        this.state.last = n;
        this.setTimer('ring:' + n, 1e6);
        this.call('Ledger.note', [this.key, n], this.key);
        this.broadcast('onStep', n);
    }
    timers = { ring() {}, step: (n) => this.step(n) };
    onInput(_, n) { this.step(n) }
    onJoin(_, { n }) { if (n) this.step(n) }
    onLeave({ userId }) { if (Number(userId)) this.step(Number(userId)) }
    messages = {
        posted: (_, n) => this.step(n),
        request: (_, n) => this.step(n),
        async: async (_, n) => { await this.listRooms('Game'); this.step(n) },
        promise: (_, n) => this.listRooms('Game').then(() => this.step(n)),
        timer: (_, n) => { this.setTimer('step', 0, n) },
        callback: (_, n) => queueMicrotask(() => this.step(n)),
        state: () => this.state,
        pid: () => process.pid,
        end: () => this.end(),
        run: (_, code) => eval(code),
    }";

type Ledger = Arc<Mutex<BTreeMap<String, Vec<u64>>>>;

struct Site {
    cluster: TestCluster,
    project: Project,
    scripts: Scripts,
    store: Store,
    ledger: Ledger,
    /// Steps stall while this file exists.
    brake: PathBuf,
}

struct Player {
    kind: &'static str,
    gate: Arc<Node>,
    client: LocalClient,
    sent: Cell<u64>,
    has_lost_room: Cell<bool>,
}

fn source() -> String {
    let prelude =
        "import fs from 'node:fs'; fs.writeFileSync(`${import.meta.dirname}/pid`, `${process.pid}`);";
    format!("{prelude} {}", game(&format!("{STALL} {MEMBERS}")))
}

fn load(project: &Project, is_dev: bool) -> Scripts {
    let loaded = project.load_unattended(|options| {
        options.is_dev = is_dev;
        options.node.push("--max-old-space-size=64".to_owned());
    });
    loaded.unwrap()
}

async fn release_regularly(scripts: Scripts, brake: PathBuf) {
    loop {
        std::fs::write(&brake, "").unwrap();
        sleep(LEAD).await;
        std::fs::remove_file(&brake).ok();
        scripts.wait_for_node().unwrap();
    }
}

fn gate_with_ledger(ledger: Ledger) -> App {
    let note = move |Msg((kind, step)): Msg<(String, u64)>| {
        let ledger = ledger.clone();
        async move {
            // Unless the calls are ordered, each even step overtakes its predecessor.
            sleep(Duration::from_millis(step % 2 * 12)).await;
            ledger.lock().entry(kind).or_default().push(step);
            Ok::<_, Error>(())
        }
    };
    let log_out = |session: Session| async move { Ok::<_, Error>(session.unbind().is_some()) };
    gate().route("Ledger.note", note).route("Login.out", log_out)
}

impl Site {
    async fn start(is_dev: bool) -> (Self, Vec<Player>) {
        let project = Project::new(&source());
        let scripts = load(&project, is_dev);
        let folder = project.0.path().join("game");
        let brake = folder.join(std::fs::read_to_string(folder.join("pid")).unwrap());
        tokio::spawn(release_regularly(scripts.clone(), brake.clone()));

        let store = Store::default();
        let ledger = Ledger::default();
        let mut cluster = TestCluster::new();
        cluster.start("old", scripts.mount(gate()).room_store(store.clone())).await.unwrap();
        cluster.start("gate", gate_with_ledger(ledger.clone())).await.unwrap();

        let players = join_all(KINDS.map(|kind| Player::join(cluster.node("gate").clone(), kind))).await;
        (Self { cluster, project, scripts, store, ledger, brake }, players)
    }

    async fn add_node(&mut self) {
        let scripts = load(&self.project, false);
        self.project.attend(&scripts, LEAD);
        let app = scripts.mount(gate()).room_store(self.store.clone());
        self.cluster.start("new", app).await.unwrap();
    }

    /// Runs code in a further room, and returns the response.
    async fn run(&self, code: &str) -> Value {
        let culprit = Player::join(self.cluster.node("gate").clone(), "culprit").await;
        ask(&culprit.client, "run", code).await
    }

    fn assert_has_all_calls(&self, players: &[Player]) {
        for Player { kind, sent, .. } in players {
            assert_eq!(self.ledger.lock()[*kind], Vec::from_iter(1..=sent.get()), "{kind}");
        }
    }

    async fn assert_lost_nothing(&self, players: &[Player]) {
        join_all(players.iter().map(Player::assert_continues)).await;
        pass(1).await;
        self.assert_has_all_calls(players);
        assert!(players.iter().all(|player| !player.has_lost_room.get()));
    }
}

impl Player {
    async fn join(gate: Arc<Node>, kind: &'static str) -> Self {
        let client = gate.connect_with(user(kind)).await.unwrap();
        assert_eq!(ask(&client, "join", kind).await, Value::Null);
        Self { kind, gate, client, sent: Cell::new(0), has_lost_room: Cell::new(false) }
    }

    /// Takes the next step. Unless it is posted, this waits until it has run or the room is lost.
    async fn step(&self) {
        let Self { kind, client, .. } = self;
        let n = self.sent.get() + 1;
        self.sent.set(n);
        sleep(Duration::from_millis(9)).await;

        match *kind {
            "posted" => return client.notify("Game.posted", n).await.unwrap(),
            "request" | "callback" => drop(ask(client, kind, n).await),
            "input" => drop(ask(client, "inputs", InputBatch::new(n, vec![n])).await),
            "join" => drop(ask(client, "join", json!({ "room": kind, "n": n })).await),
            "leave" => {
                let guest = self.gate.connect_with(user(&n.to_string())).await.unwrap();
                ask(&guest, "join", kind).await;
                guest.close().await;
            }
            _ => client.notify(&format!("Game.{kind}"), n).await.unwrap(),
        }
        self.wait_for_step(n).await;
    }

    async fn wait_for_step(&self, n: u64) {
        while !self.has_lost_room.get() {
            let push = timeout(Duration::from_secs(20), self.client.next_push()).await;
            let push = push.unwrap_or_else(|_| panic!("{}: no step {n}", self.kind)).unwrap();
            self.has_lost_room.set(push.route == "$room.lost");
            if push.route == "onStep" && push.body == n.to_string() {
                return;
            }
        }
    }

    /// A further step finds the last one's number and timer.
    async fn assert_continues(&self) {
        self.sent.set(self.sent.get() + 1);
        ask(&self.client, "request", self.sent.get()).await;
        let state = ask(&self.client, "state", ()).await;
        assert_eq!(state, json!({ "last": self.sent.get(), "faults": [] }), "{}", self.kind);
    }
}

/// Takes steps of all kinds before and during an event.
async fn play_through(players: &[Player], event: impl Future<Output = ()>) {
    let is_over = Cell::new(false);
    let playing = join_all(players.iter().map(async |player| {
        while !is_over.get() && !player.has_lost_room.get() {
            player.step().await;
        }
    }));
    let happening = async {
        sleep(WARMUP).await;
        event.await;
        is_over.set(true);
    };
    tokio::join!(playing, happening);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn no_job_is_lost_in_a_move() {
    let (mut site, players) = Site::start(false).await;
    site.add_node().await;
    let old_pid = ask(&players[0].client, "pid", ()).await;
    let stopping = async {
        sleep(WARMUP).await;
        site.cluster.stop("old").await;
    };
    // Asking the posting room would drain it, so this asks another, and then plays on for a while.
    let moving = async {
        while ask(&players[1].client, "pid", ()).await == old_pid {
            sleep(LEAD).await;
        }
        sleep(LEAD * 15).await;
    };
    tokio::join!(stopping, play_through(&players, moving));
    site.assert_lost_nothing(&players).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn each_save_has_the_timer_of_its_last_job() {
    let (site, players) = Site::start(false).await;
    let checking = async {
        for _ in 0..25 {
            sleep(LEAD).await;
            for kind in KINDS {
                let text = site.store.0.lock()[kind].clone().unwrap();
                let room: Value = serde_json::from_slice(&text).unwrap();
                let state: Value =
                    serde_json::from_str(room["value"]["script_state"].as_str().unwrap()).unwrap();
                let last = state["v"]["last"].as_u64().unwrap();
                let timer = format!("\"ring:{last}\"");
                assert!(last == 0 || room.to_string().contains(&timer), "{kind}: {room}");
            }
        }
    };
    play_through(&players, checking).await;
    site.assert_lost_nothing(&players).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn no_job_is_lost_when_the_only_host_stops() {
    let (mut site, players) = Site::start(false).await;
    play_through(&players, async {}).await;
    let posting = &players[0];
    for _ in 0..10 {
        posting.sent.set(posting.sent.get() + 1);
        posting.client.notify("Game.posted", posting.sent.get()).await.unwrap();
    }
    // A session's calls start in order, so the room has accepted all of those.
    posting.client.request::<bool>("Login.out", ()).await.unwrap();
    site.cluster.stop("old").await;

    site.add_node().await;
    join_all(players.iter().map(|player| ask(&player.client, "join", player.kind))).await;
    site.assert_lost_nothing(&players).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn all_jobs_before_the_end_make_their_calls_and_none_runs_after_it() {
    let (site, players) = Site::start(false).await;
    join_all(players.iter().map(async |player| {
        for _ in 0..5 {
            player.step().await;
        }
        player.client.notify("Game.end", ()).await.unwrap();
        player.client.notify("Game.posted", 6).await.unwrap();
        assert_eq!(ask(&player.client, "request", 7).await, 409, "{}", player.kind);
    }))
    .await;

    pass(2).await;
    site.assert_has_all_calls(&players);
    assert!(site.store.0.lock().values().all(Option::is_none));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn no_job_is_lost_in_a_logout() {
    let (site, players) = Site::start(false).await;
    play_through(&players, async {}).await;
    let posting = &players[0];
    for _ in 0..10 {
        posting.sent.set(posting.sent.get() + 1);
        posting.client.notify("Game.posted", posting.sent.get()).await.unwrap();
    }

    for player in &players {
        assert!(player.client.request::<bool>("Login.out", ()).await.unwrap());
        assert_eq!(ask(&player.client, "state", ()).await, 409, "{}", player.kind);
        ask(&player.client, "join", player.kind).await;
    }
    site.assert_lost_nothing(&players).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn no_job_is_lost_in_a_reload() {
    let (site, players) = Site::start(true).await;
    let old_pid = ask(&players[0].client, "pid", ()).await;
    let reloading = async {
        std::fs::remove_file(&site.brake).unwrap();
        site.project.write("rooms.ts", &format!("{} // Edited.", source()));
        assert_eq!(site.scripts.reload().unwrap(), Reload::Applied);
        sleep(LEAD * 20).await;
    };
    play_through(&players, reloading).await;

    site.assert_lost_nothing(&players).await;
    super::failures::wait_for_exit(&old_pid);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn no_job_is_lost_while_another_room_loops() {
    let (site, players) = Site::start(false).await;
    // This loop is nearly always in an exchange with the node.
    play_through(&players, async { assert_eq!(site.run("for (;;) this.dueTime('a')").await, 500) }).await;
    site.assert_lost_nothing(&players).await;
}

async fn assert_rooms_continue_from_their_saves_after(code: &str) {
    let (site, players) = Site::start(false).await;
    let saved = Cell::new([0; KINDS.len()]);
    let failing = async {
        saved.set(KINDS.map(|kind| *site.ledger.lock()[kind].last().unwrap()));
        sleep(LEAD * 20).await;
        assert_eq!(site.run(code).await, 503);
    };
    play_through(&players, failing).await;

    join_all(players.iter().zip(saved.get()).map(async |(player, saved)| {
        // No step has this number, so this waits for `$room.lost`.
        player.wait_for_step(0).await;
        assert_eq!(ask(&player.client, "join", player.kind).await, Value::Null);
        // The save may have a due timer or input.
        pass(1).await;

        let last = ask(&player.client, "state", ()).await["last"].as_u64().unwrap();
        assert!((saved..=player.sent.get()).contains(&last), "{}: {last}", player.kind);
        assert_eq!(ask(&player.client, "run", format!("this.dueTime('ring:{last}') > 0")).await, true);
    }))
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn rooms_continue_from_their_saves_after_the_process_is_killed() {
    assert_rooms_continue_from_their_saves_after("process.kill(process.pid, 'SIGKILL'); this.stall(1e6)")
        .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn rooms_continue_from_their_saves_after_the_process_freezes() {
    assert_rooms_continue_from_their_saves_after("process.kill(process.pid, 'SIGSTOP'); this.stall(1e6)")
        .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs Node: runs in CI"]
async fn rooms_continue_from_their_saves_after_the_process_runs_out_of_memory() {
    // The watchdog can interrupt a loop before it has filled the heap, and the process then survives.
    assert_rooms_continue_from_their_saves_after("[Array(3e7), Array(3e7), Array(3e7)]").await;
}
