//! A shutdown hook that waits for the tasks of handlers: older defaults cancel those tasks for it.

use std::sync::Mutex;
use std::time::Duration;

use dunlin::{App, Defaults, Result, service};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::support::{Journal, Wire, serve};

/// Batches lines in a writer task, which flushes them once all senders are gone.
struct Audit {
    lines: Mutex<Option<mpsc::Sender<&'static str>>>,
    writer: Mutex<Option<JoinHandle<()>>>,
    /// Both ends of a connection that a handler has opened.
    connection: Mutex<Option<(TcpStream, TcpStream)>>,
    journal: Journal,
}

impl Audit {
    fn new(journal: Journal) -> Self {
        let (lines, mut received) = mpsc::channel(8);
        let file = journal.clone();
        let writer = tokio::spawn(async move {
            let mut batch = Vec::new();
            while let Some(line) = received.recv().await {
                batch.push(line);
            }
            batch.into_iter().for_each(|line| file.note(line));
        });
        Self {
            lines: Mutex::new(Some(lines)),
            writer: Mutex::new(Some(writer)),
            connection: Mutex::default(),
            journal,
        }
    }
}

#[service]
impl Audit {
    #[request]
    async fn watch(&self) -> Result<()> {
        let lines = self.lines.lock().unwrap().clone().unwrap();
        lines.send("flushed").await.unwrap();
        tokio::spawn(async move {
            let _lines = lines;
            std::future::pending::<()>().await;
        });

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (far, _) = listener.accept().await.unwrap();
        *self.connection.lock().unwrap() = Some((near, far));
        Ok(())
    }

    #[shutdown]
    async fn flush(&self) {
        let (mut near, mut far) = self.connection.lock().unwrap().take().unwrap();
        near.write_u8(7).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 7);
        self.journal.note("used the socket");

        self.lines.lock().unwrap().take();
        let writer = self.writer.lock().unwrap().take().unwrap();
        writer.await.unwrap();
    }
}

/// Returns whether the shutdown was clean, and what the hook has achieved.
async fn stop_after_a_call(app: App) -> (bool, Vec<String>) {
    let journal = Journal::default();
    let app = app.service(Audit::new(journal.clone())).configure(|gate| {
        gate.stop_delay = None;
        gate.stop_timeout = Duration::from_secs(8);
    });
    let (node, addr) = serve(app).await;
    let mut client = Wire::tcp(addr).await;
    client.shake_hands("{}").await;
    client.request(1, "Audit.watch", b"").await;
    drop(client);

    let stopped = node.stop().await;
    (stopped.is_clean, journal.entries())
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn with_older_defaults_a_hook_can_use_a_handlers_socket_and_then_wait_for_its_task() {
    for app in [App::new(), App::with_defaults(Defaults::V0_1_4)] {
        let (is_clean, journal) = stop_after_a_call(app).await;
        assert_eq!(journal, ["used the socket", "flushed"]);
        assert!(is_clean);
    }
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn with_newer_defaults_a_slow_hook_cancels_no_task() {
    for defaults in [Defaults::V0_1_5, Defaults::NEWEST] {
        let (is_clean, journal) = stop_after_a_call(App::with_defaults(defaults)).await;
        assert_eq!(journal, ["used the socket"]);
        assert!(!is_clean);
    }
}
