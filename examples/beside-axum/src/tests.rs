//! Uses the application through its one port, as a browser would.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::connect_info::MockConnectInfo;
use dunlin::{App, Session};
use dunlin_client::{Client, ClientBuilder, CloseReason, ConnectError};
use dunlin_test_postgres::Instance;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::{Database, Proxy, serve};

const PATIENCE: Duration = Duration::from_secs(30);

struct Site {
    addr: SocketAddr,
    database: Database,
    admin: tokio_postgres::Client,
    stop: oneshot::Sender<()>,
    serving: JoinHandle<anyhow::Result<()>>,
    _postgres: Instance,
}

async fn start() -> Site {
    let mut postgres = Instance::new().unwrap();
    postgres.initialize("trust").unwrap();
    postgres.start(&[]).unwrap();
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", postgres.port());
    let (admin, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    admin.batch_execute(include_str!("../schema.sql")).await.unwrap();

    let database = Database::new(&url).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let (stop, signal) = oneshot::channel();
    let serving = tokio::spawn(serve(listener, database.clone(), async { signal.await.unwrap_or_default() }));
    Site { addr, database, admin, stop, serving, _postgres: postgres }
}

fn browser(addr: SocketAddr, cookie: &str) -> ClientBuilder {
    Client::builder(&format!("ws://{addr}/ws")).origin(&format!("http://{addr}")).header("cookie", cookie)
}

/// Returns the whole response, which must be a success.
async fn post(addr: SocketAddr, path: &str, cookie: &str, body: &str) -> String {
    let headers = format!("host: {addr}\r\ncookie: {cookie}\r\ncontent-length: {}", body.len());
    let request = format!("POST {path} HTTP/1.1\r\nconnection: close\r\n{headers}\r\n\r\n{body}");
    let mut stream = TcpStream::connect(addr).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut response = String::new();
    timeout(PATIENCE, stream.read_to_string(&mut response)).await.unwrap().unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    response
}

async fn eventually(holds: impl AsyncFn() -> bool) {
    let polling = async {
        while !holds().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, polling).await.unwrap();
}

#[tokio::test]
async fn the_node_sees_the_real_address_and_origin_of_a_client() {
    let address = async |session: Session| Ok(session.remote_addr().map(|addr| addr.ip()));
    let node = App::new().route("My.address", address).listen(Proxy::listener()).start().await.unwrap();
    let peer = SocketAddr::from(([203, 0, 113, 7], 1));
    let router = Router::new().route("/ws", Proxy::new(node.addrs()[0]).route()).layer(MockConnectInfo(peer));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, router).into_future());

    let client = browser(addr, "a=b").header("x-forwarded-for", "192.0.2.1").connect().await.unwrap();
    assert_eq!(client.request_raw("My.address", "").await.unwrap(), r#""203.0.113.7""#);
    let foreign = browser(addr, "a=b").origin("https://other.example").connect().await.unwrap_err();
    assert!(format!("{foreign:?}").contains("403"), "{foreign:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_login_cookie_admits_a_client_until_the_logout() {
    let site = start().await;
    let response = post(site.addr, "/login", "", "ann").await;
    let cookie = response.split([' ', ';']).find(|word| word.starts_with("login=")).unwrap();
    let ann = browser(site.addr, &format!("theme=dark; {cookie}"));
    let ann = ann.connect().await.unwrap();
    post(site.addr, "/notes/ann", cookie, "hi").await;
    assert_eq!(ann.request_raw("Notes.count", "").await.unwrap(), "1");

    post(site.addr, "/logout", cookie, "").await;
    assert!(matches!(timeout(PATIENCE, ann.closed()).await.unwrap(), CloseReason::Refused { code: 401, .. }));
    let again = browser(site.addr, cookie).connect().await;
    assert!(matches!(again, Err(ConnectError::Refused { code: 401, .. })));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_a_shutdown_loses_neither_a_running_request_nor_its_push_nor_the_pool() {
    let site = start().await;
    site.admin.batch_execute("INSERT INTO logins VALUES ('t', 'ann')").await.unwrap();
    // The validator opens the pool's only connection, on one of the node's threads.
    let mut builder = browser(site.addr, "login=t");
    let mut notes = builder.subscribe("onNote");
    let ann = builder.connect().await.unwrap();
    assert_eq!(ann.request_raw("Notes.count", "").await.unwrap(), "0");

    site.admin.batch_execute("BEGIN; LOCK notes").await.unwrap();
    let request = tokio::spawn(post(site.addr, "/notes/ann", "login=t", "bye"));
    let waiting = "SELECT FROM pg_locks WHERE NOT granted";
    eventually(async || !site.admin.query(waiting, &[]).await.unwrap().is_empty()).await;
    site.stop.send(()).unwrap();
    eventually(async || TcpStream::connect(site.addr).await.is_err()).await;
    // From here on, the pool can't replace a connection that it loses.
    site.admin.batch_execute("ALTER ROLE postgres NOLOGIN; COMMIT").await.unwrap();

    request.await.unwrap();
    let note = timeout(PATIENCE, notes.recv()).await.unwrap().unwrap();
    assert_eq!(note.payload, r#"{"from":"ann","text":"bye"}"#);
    site.serving.await.unwrap().unwrap();
    assert_eq!(site.database.count_notes("ann").await.unwrap(), 1);
}

#[test]
fn the_guide_quotes_this_example() {
    let compact = |text: &str| text.split_whitespace().collect::<String>();
    let sources =
        compact(&[include_str!("main.rs"), include_str!("realtime.rs"), include_str!("web.rs")].concat());
    let guide = include_str!("../../../docs/beside-axum.md");

    let blocks: Vec<_> = guide.split("```").filter_map(|block| block.strip_prefix("rust,ignore")).collect();
    assert!(!blocks.is_empty());
    for block in blocks {
        assert!(sources.contains(&compact(block)), "{block}");
    }
}
