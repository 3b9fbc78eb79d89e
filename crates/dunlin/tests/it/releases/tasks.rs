//! Tasks, sockets and timers of rooms and serial services live as long as the application's runtime.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, Result, State, service};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, Sleep, sleep, timeout};

use crate::support::{Journal, PATIENCE, serve};

/// What a `#[shutdown]` has created.
struct Remains {
    /// Ends when it gets a message of `finish`.
    task: JoinHandle<()>,
    finish: oneshot::Sender<()>,
    socket: TcpListener,
    timer: Pin<Box<Sleep>>,
    runtime: tokio::runtime::Handle,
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

#[service(room)]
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
    for Remains { task, finish, socket, mut timer, .. } in remains_of(App::new()).await {
        timer.as_mut().reset(Instant::now() + Duration::from_millis(20));
        timer.await;
        let _client = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
        socket.accept().await.unwrap();
        finish.send(()).unwrap();
        task.await.unwrap();
    }
}

#[tokio::test]
async fn a_setting_lets_tasks_end_with_their_node() {
    for remains in remains_of(App::new().configure(|gate| gate.room_threads_end_with_node = true)).await {
        assert!(timeout(PATIENCE, remains.task).await.unwrap().unwrap_err().is_cancelled());
    }
}

#[test]
fn the_end_of_the_runtime_cancels_tasks_and_waits_for_blocking_work() {
    let (runtime, journal) = (tokio::runtime::Runtime::new().unwrap(), Journal::default());
    let Remains { mut finish, runtime: of_rooms, .. } = runtime.block_on(remains_of(App::new())).remove(0);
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
