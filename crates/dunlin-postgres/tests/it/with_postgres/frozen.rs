//! Nodes that freeze or are lost at a statement, behind a proxy that falls silent and closes nothing.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use dunlin::{RoomHolder, RoomStore as _, RoomToken};
use dunlin_channels::{Erase, HistoryStore as _};
use dunlin_postgres::Postgres;
use dunlin_registry::RegistryExt as _;

use super::server::{Server, Way};
use super::support::{await_rows, eventually, line};

/// The statement at which a node freezes, and a query that is true once that statement has committed.
const STEPS: [(&str, &str); 12] = [
    ("DO $dunlin$", "to_regclass('dunlin.queue') IS NOT NULL"),
    ("dunlin.poll(", "count(*) = 1 FROM dunlin.items"),
    ("dunlin.append(", "count(*) = 2 FROM dunlin.items"),
    ("dunlin.run_erasure(", "count(*) = 3 FROM dunlin.items"),
    ("dunlin.take_orders(", "due > '-infinity' FROM dunlin.orders"),
    ("dunlin.relay_order(", "count(*) = 0 FROM dunlin.orders"),
    ("dunlin.save_rooms(", "count(*) = 1 FROM dunlin.rooms"),
    ("dunlin.load_room(", "number = 0 FROM dunlin.rooms"),
    ("INSERT INTO dunlin.holds", "count(*) = 1 FROM dunlin.holds"),
    ("dunlin.claim_due_rooms(", "due_ms > 0 FROM dunlin.wake_times"),
    ("dunlin.registry_exchange(", "count(*) = 1 FROM dunlin.registry_log"),
    ("dunlin.registry_poll(", "count(*) = 2 FROM dunlin.registry_log"),
];

/// Predicate locks outlive their commit while an older snapshot exists, and block no one.
const LOCKS: &str = "SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid)
    WHERE usename = 'dunlin' AND locktype <> 'virtualxid' AND mode <> 'SIReadLock'";

/// Forwards the first request that contains a given string, then nothing more in either direction.
struct Proxy {
    last: &'static str,
    is_silent: AtomicBool,
    sockets: Mutex<Vec<TcpStream>>,
}

impl Proxy {
    fn start(server: String, last: &'static str) -> (Arc<Self>, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let proxy = Arc::new(Self { last, is_silent: AtomicBool::new(false), sockets: Mutex::default() });
        let shared = proxy.clone();
        thread::spawn(move || {
            for node in listener.incoming().map_while(Result::ok) {
                let Ok(database) = TcpStream::connect(&server) else { return };
                let pair = || [node.try_clone().unwrap(), database.try_clone().unwrap()];
                shared.sockets.lock().unwrap().extend(pair());
                let (up, down, requests, responses) = (shared.clone(), shared.clone(), pair(), pair());
                thread::spawn(move || up.pass_requests(requests));
                thread::spawn(move || down.pass_responses(responses));
            }
        });
        (proxy, address)
    }

    fn pass_requests(&self, [mut node, mut database]: [TcpStream; 2]) -> io::Result<()> {
        // Only the first message has no type before its length.
        let (mut head_len, mut request) = (4, Vec::new());
        loop {
            let mut head = vec![0; head_len];
            node.read_exact(&mut head)?;
            let len = u32::from_be_bytes(head[head_len - 4..].try_into().unwrap());
            let mut body = vec![0; len as usize - 4];
            node.read_exact(&mut body)?;
            request.extend_from_slice(&head);
            request.extend_from_slice(&body);
            head_len = 5;
            // Parse, Bind, Describe and Execute belong to the request that Sync ends.
            if b"PBDE".contains(&head[0]) {
                continue;
            }
            let is_last = String::from_utf8_lossy(&request[..request.len().min(2_000)]).contains(self.last);
            if self.is_silent.fetch_or(is_last, Ordering::SeqCst) {
                return Ok(());
            }
            database.write_all(&std::mem::take(&mut request))?;
        }
    }

    fn pass_responses(&self, [mut node, mut database]: [TcpStream; 2]) -> io::Result<()> {
        let mut buffer = [0; 4_096];
        loop {
            let len = database.read(&mut buffer)?;
            if len == 0 || self.is_silent.load(Ordering::SeqCst) {
                return Ok(());
            }
            node.write_all(&buffer[..len])?;
        }
    }
}

/// Makes the call that sends the statement with this index in [`STEPS`], and returns whether it succeeded.
async fn call(store: &Postgres, step: usize) -> bool {
    let (token, holder) = (RoomToken::new(1, 1), RoomHolder::new(1, "frozen"));
    match step {
        0 => store.prepare(true).await.is_ok(),
        1 => store.poll().await.is_ok(),
        2 => store.append("chat:pond", &line(2)).await.is_ok(),
        3 => store.erase("chat:pond", &Erase::All).await.is_ok(),
        4 => store.take_orders().await.is_ok(),
        5 => store.end_order(1).await.is_ok(),
        6 => store.save("Table", "pond", token, "1".into()).await.is_ok(),
        7 => store.load("Table", "pond", RoomToken::new(2, 1)).await.is_ok(),
        8 => store.hold_room("Table", "pond", token, &holder).await.is_ok(),
        9 => store.claim_due_rooms(&["Table"], UNIX_EPOCH, SystemTime::now(), 9).await.is_ok(),
        _ => store.registry("dunlin").put("key", "", 0).await.is_ok(),
    }
}

async fn freeze_at_each_statement(way: Way) {
    let server = Server::new(way);
    server.sql("ALTER ROLE dunlin SET default_transaction_isolation = 'serializable'");
    for (step, (statement, effect)) in STEPS.into_iter().enumerate() {
        server.sql(match step {
            1 => "SELECT dunlin.enqueue('chat:pond', 'onLine', '1'), dunlin.remove('chat:pond', 'ann')",
            // More than the sockets' buffers hold.
            7 => "UPDATE dunlin.rooms SET number = 1, value = convert_to(repeat('x', 16 << 20), 'UTF8')",
            9 => "INSERT INTO dunlin.wake_times VALUES ('Table', 'pond', 0)",
            _ => "",
        });
        let (proxy, address) = Proxy::start(server.host(), statement);
        let store =
            Postgres::new(&format!("postgres://dunlin:hunter2@{address}/app?sslmode=disable")).unwrap();
        // A store that channels use makes its registry probe.
        assert!(statement != "dunlin.registry_poll(" || !store.is_idle());
        let calling = async {
            loop {
                assert!(!call(&store, step).await, "{statement} was not sent");
            }
        };
        tokio::select! {
            () = calling => {}
            () = eventually(async || proxy.is_silent.load(Ordering::SeqCst).then_some(()).ok_or(statement)) => {}
        }
        await_rows(&server, &format!("SELECT {effect}"), "t").await;
        await_rows(&server, LOCKS, "0").await;
    }
    let other = server.store().await;
    server.sql("SELECT dunlin.enqueue('chat:pond', 'onLine', '3')");
    eventually(async || other.poll().await).await;
    assert_eq!(server.sql("SELECT count(*) FROM dunlin.items"), "4");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_that_freezes_at_any_statement_holds_no_lock() {
    freeze_at_each_statement(Way::Direct).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_that_freezes_behind_pgbouncer_holds_no_lock() {
    freeze_at_each_statement(Way::Pooled).await;
}
