//! A shutdown hook that waits for the tasks of handlers, which keep running.

use std::sync::Mutex;
use std::time::Duration;

use dunlin::{App, Result, service};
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

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_slow_hook_can_use_a_handlers_socket_and_cancels_no_task() {
    let journal = Journal::default();
    let app = App::for_tests()
        .service(Audit::new(journal.clone()))
        .configure(|gate| gate.stop_timeout = Duration::from_secs(8));
    let (node, addr) = serve(app).await;
    let mut client = Wire::tcp(addr).await;
    client.shake_hands("{}").await;
    client.request(1, "Audit.watch", b"").await;
    drop(client);

    assert!(!node.stop().await.is_clean);
    assert_eq!(journal.entries(), ["used the socket"]);
}
