//! Tasks, sockets and timers outlive the last shutdown hook, and by default their node.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, Node, Result, State, service};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, Sleep, sleep, timeout};

use crate::support::{Journal, PATIENCE, Wire, serve};

/// What a handler or a `#[shutdown]` has created.
struct Remains {
    /// Ends when it gets a message of `finish`.
    task: JoinHandle<()>,
    finish: oneshot::Sender<()>,
    socket: TcpListener,
    timer: Pin<Box<Sleep>>,
    runtime: tokio::runtime::Handle,
}

impl Remains {
    async fn assert_alive(self) {
        let Self { task, finish, socket, mut timer, .. } = self;
        timer.as_mut().reset(Instant::now() + Duration::from_millis(20));
        timer.await;
        let _client = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
        socket.accept().await.unwrap();
        finish.send(()).unwrap();
        task.await.unwrap();
    }
}

type AllRemains = Arc<Mutex<Vec<Remains>>>;

async fn leave_behind(all: &AllRemains) {
    let (finish, finished) = oneshot::channel();
    let task = tokio::spawn(async { finished.await.unwrap_or_default() });
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (timer, runtime) = (Box::pin(sleep(PATIENCE)), tokio::runtime::Handle::current());
    all.lock().unwrap().push(Remains { task, finish, socket, timer, runtime });
}

#[derive(Default)]
struct Game;

#[service(room, ephemeral)]
impl Game {
    #[request(internal, open)]
    async fn open(&mut self) -> Result<()> {
        Ok(())
    }

    #[shutdown]
    async fn end(&mut self, State(all): State<AllRemains>) {
        leave_behind(&all).await;
    }
}

struct Scores;

#[service(serial)]
impl Scores {
    #[shutdown]
    async fn end(&mut self, State(all): State<AllRemains>) {
        leave_behind(&all).await;
    }
}

/// Starts, stops and drops a node with a room and a serial service.
async fn remains_of(app: App) -> Vec<Remains> {
    let all = AllRemains::default();
    let (node, _) = serve(app.state(all.clone()).rooms::<Game>().service(Scores)).await;
    let () = node.rooms().room("a").call("Game.open", &()).await.unwrap();
    assert!(node.stop().await.is_clean);
    drop(node);
    let all = std::mem::take(&mut *all.lock().unwrap());
    assert_eq!(all.len(), 2);
    all
}

#[tokio::test]
async fn tasks_sockets_and_timers_outlive_their_node() {
    for remains in remains_of(App::for_tests()).await {
        remains.assert_alive().await;
    }
}

#[tokio::test]
async fn a_setting_lets_tasks_end_with_their_node() {
    let app = App::for_tests().configure(|gate| gate.room_threads_end_with_node = true);
    for remains in remains_of(app).await {
        assert!(timeout(PATIENCE, remains.task).await.unwrap().unwrap_err().is_cancelled());
    }
}

#[test]
fn the_end_of_the_runtime_cancels_tasks_and_waits_for_blocking_work() {
    let (runtime, journal) = (tokio::runtime::Runtime::new().unwrap(), Journal::default());
    let Remains { mut finish, runtime: of_rooms, .. } =
        runtime.block_on(remains_of(App::for_tests())).remove(0);
    let ((begin, begun), noted) = (oneshot::channel(), journal.clone());
    of_rooms.spawn_blocking(move || {
        begin.send(()).unwrap();
        tokio::runtime::Handle::current().block_on(finish.closed());
        std::thread::sleep(Duration::from_millis(20));
        noted.note("written after the task was cancelled");
    });
    begun.blocking_recv().unwrap();
    drop(runtime);
    assert_eq!(journal.entries().len(), 1);
}

struct Pool;

#[service]
impl Pool {
    #[request]
    async fn open(&self, State(all): State<AllRemains>) -> Result<()> {
        leave_behind(&all).await;
        Ok(())
    }

    #[shutdown]
    async fn save(&self, State(all): State<AllRemains>) {
        let remains = all.lock().unwrap().remove(0);
        remains.assert_alive().await;
    }
}

/// Calls a handler twice on a shard. The shutdown hook checks one call's remains, and this returns the
/// other's.
async fn open_on_a_shard(app: App) -> (Node, Remains) {
    let all = AllRemains::default();
    let (node, addr) = serve(app.state(all.clone()).service(Pool)).await;
    let mut client = Wire::tcp(addr).await;
    client.shake_hands("{}").await;
    for id in [1, 2] {
        client.request(id, "Pool.open", b"").await;
    }
    let remains = all.lock().unwrap().remove(1);
    (node, remains)
}

#[tokio::test]
async fn what_a_handler_opens_on_a_shard_outlives_its_node() {
    let (node, remains) = open_on_a_shard(App::for_tests()).await;
    assert!(node.stop().await.is_clean);
    drop(node);

    remains.assert_alive().await;
}

#[tokio::test]
async fn the_setting_also_ends_the_tasks_of_shards_with_their_node() {
    let app = App::for_tests().configure(|gate| gate.room_threads_end_with_node = true);
    let (node, remains) = open_on_a_shard(app).await;
    assert!(node.stop().await.is_clean);
    assert!(!remains.task.is_finished());

    drop(node);
    assert!(timeout(PATIENCE, remains.task).await.unwrap().unwrap_err().is_cancelled());
}

struct Closer(Journal);

#[service]
impl Closer {
    #[shutdown]
    async fn close(&self) {
        self.0.note("closed");
    }
}

/// Returns once the work is running on the shard's runtime.
async fn start_blocking(remains: &Remains, work: impl FnOnce() + Send + 'static) {
    let (begin, begun) = oneshot::channel();
    remains.runtime.spawn_blocking(move || {
        begin.send(()).unwrap();
        work();
    });
    begun.await.unwrap();
}

#[tokio::test]
async fn shutdown_hooks_run_after_the_blocking_work_of_handlers() {
    let journal = Journal::default();
    let app =
        App::for_tests().configure(|gate| gate.stop_timeout = 2 * PATIENCE).service(Closer(journal.clone()));
    let (node, remains) = open_on_a_shard(app).await;
    let file = journal.clone();
    let write = move || {
        std::thread::sleep(Duration::from_millis(300));
        file.note("written");
    };
    start_blocking(&remains, write).await;

    assert!(node.stop().await.is_clean);
    assert_eq!(journal.entries(), ["written", "closed"]);
}

#[tokio::test]
async fn a_port_closes_before_the_shutdown_waits_for_the_blocking_work_of_its_requests() {
    let app = App::for_tests().configure(|gate| gate.stop_timeout = 10 * PATIENCE);
    let (node, remains) = open_on_a_shard(app).await;
    let (close, closed) = oneshot::channel();
    start_blocking(&remains, || closed.blocking_recv().unwrap()).await;
    node.before_leaving(async { close.send(()).unwrap() });

    assert!(timeout(PATIENCE, node.stop()).await.unwrap().is_clean);
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn unfinished_blocking_work_makes_a_stop_unclean() {
    let app = App::for_tests().configure(|gate| gate.stop_timeout = Duration::from_secs(2));
    let (node, remains) = open_on_a_shard(app).await;
    let (finish, finished) = oneshot::channel();
    start_blocking(&remains, || finished.blocking_recv().unwrap()).await;

    assert!(!node.stop().await.is_clean);
    finish.send(()).unwrap();
}
