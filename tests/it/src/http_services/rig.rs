//! A closure-driven web application, and a gate in front of it.

use std::io::{Read as _, Seek as _};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use dunlin::{App, CallError, Timing};
use dunlin_api::{HttpService, HttpServices as _, Login, Webhook};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpStream, UnixListener};
use tokio::time::sleep;
use tracing::Dispatch;
use tracing::subscriber::DefaultGuard;

pub(crate) const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// A request received by the application.
#[derive(Debug, Clone)]
pub(crate) struct Received {
    /// The path with the query.
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) call: Value,
}

/// A running application.
pub(crate) struct WebApp {
    pub(crate) addr: SocketAddr,
    received: Arc<Mutex<Vec<Received>>>,
    folder: TempDir,
}

/// The webhook events about sessions, groups and nodes, without moves and logouts.
pub(crate) const WEBHOOK_EVENTS: [&str; 7] = [
    "session.opened",
    "session.login",
    "session.closed",
    "group.occupied",
    "group.empty",
    "node.started",
    "node.lost",
];

/// A login with the address, secret and headers of `service`.
pub(crate) fn login_at(service: HttpService) -> Login {
    let HttpService { url, secret_file, unix_socket, fixed_headers, fixed_header_files, .. } = service;
    Login { secret_file, unix_socket, fixed_headers, fixed_header_files, ..Login::new(url) }
}

/// A webhook with the address, secret, headers and timeout of `service`.
pub(crate) fn webhook_at(service: HttpService) -> Webhook {
    let HttpService { url, secret_file, unix_socket, fixed_headers, fixed_header_files, timeout, .. } =
        service;
    Webhook { secret_file, unix_socket, fixed_headers, fixed_header_files, timeout, ..Webhook::new(url) }
}

impl WebApp {
    /// Starts an application that responds to each request with the closure's result.
    pub(crate) async fn start<F, Fut, R>(respond: F) -> Self
    where
        F: Fn(Received) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = R> + Send,
        R: IntoResponse,
    {
        let received = Arc::new(Mutex::new(Vec::new()));
        let log = received.clone();
        let handle = move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
            let request =
                Received { path: uri.to_string(), headers, call: serde_json::from_slice(&body).unwrap() };
            log.lock().unwrap().push(request.clone());
            respond(request).await.into_response() as Response
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let router = axum::Router::new().fallback(handle);
        let app = Self::at(addr, received);
        let socket = UnixListener::bind(app.folder.path().join("socket")).unwrap();
        tokio::spawn(axum::serve(socket, router.clone()).into_future());
        tokio::spawn(axum::serve(listener, router).into_future());
        app
    }

    /// An application that uses each call's payload as its reply, and echoes the whole call for `Chat.me`.
    pub(crate) async fn obedient() -> Self {
        Self::start(|Received { path, call, .. }| async move {
            Json(if path == "/chat/me" { json!({ "body": call }) } else { call["body"].clone() })
        })
        .await
    }

    /// An application that the test serves itself.
    pub(crate) fn own(addr: SocketAddr) -> Self {
        Self::at(addr, Arc::default())
    }

    fn at(addr: SocketAddr, received: Arc<Mutex<Vec<Received>>>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("secret"), SECRET).unwrap();
        Self { addr, received, folder }
    }

    /// The settings for calling it.
    pub(crate) fn service(&self) -> HttpService {
        self.at_path("/chat")
    }

    /// The settings for a test with an auto-advancing paused clock. The clock jumps to the next timer at each
    /// step of an exchange, so a timer is always kept near. A Unix socket makes data readable as soon as it
    /// is written, however busy the machine is.
    pub(crate) fn on_paused_clock(&self) -> HttpService {
        tokio::spawn(async {
            loop {
                sleep(Duration::from_millis(100)).await;
            }
        });
        HttpService { unix_socket: Some(self.folder.path().join("socket")), ..self.service() }
    }

    pub(crate) fn at_path(&self, path: &str) -> HttpService {
        HttpService::new(format!("http://{}{path}", self.addr)).secret_file(self.folder.path().join("secret"))
    }

    /// A dunlin application with the `Chat` service.
    pub(crate) fn gate(&self) -> App {
        App::for_tests().http_service("Chat", self.service()).unwrap()
    }

    pub(crate) fn received(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }
}

/// Cluster timeouts long enough that no node loses its links or lease on a busy machine.
pub(crate) fn patient_timing() -> Timing {
    Timing { silence_max: Duration::from_secs(30), lease_ttl: Duration::from_secs(60), ..Timing::default() }
}

/// The code of an error returned by the gate.
pub(crate) fn code(error: &CallError) -> u32 {
    match error {
        CallError::Server { code, .. } => *code,
        error => panic!("not an answer of the server: {error}"),
    }
}

/// Reads a gate's next request. Returns its ID and numeric payload, or `None` at EOF.
pub(crate) async fn read_call(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> Option<(String, u64)> {
    loop {
        let text = String::from_utf8_lossy(buffer).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim();
            let len: usize = header("content-length:").parse().unwrap();
            if body.len() >= len {
                assert_eq!(body.len(), len, "a request before the response to the last one");
                buffer.clear();
                let call: Value = serde_json::from_str(body).unwrap();
                return Some((header("webhook-id:").to_owned(), call["body"].as_u64().unwrap()));
            }
        }
        if stream.read_buf(buffer).await.ok()? == 0 {
            return None;
        }
    }
}

/// Stops a paused clock from auto-advancing until the guard is dropped, so only `advance` moves it. Otherwise
/// tokio jumps to the next timer whenever all tasks are idle, even while socket data is in flight.
#[must_use]
pub(crate) fn hold_clock() -> mpsc::Sender<()> {
    let (held, released) = mpsc::channel();
    // tokio does not move the clock while a blocking task runs.
    tokio::task::spawn_blocking(move || released.recv());
    held
}

/// The log lines of the test's thread, on which a gate without sockets runs.
pub(crate) struct Log {
    file: Arc<std::fs::File>,
    _guard: DefaultGuard,
}

impl Log {
    pub(crate) fn begin() -> Self {
        // With only one subscriber, tracing caches for all threads that a line is disabled when a test
        // without it reaches the line first.
        static OTHER: OnceLock<Dispatch> = OnceLock::new();
        OTHER.get_or_init(|| Dispatch::new(tracing_subscriber::registry()));
        let file = Arc::new(tempfile::tempfile().unwrap());
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(file.clone()).finish();
        Self { file, _guard: tracing::subscriber::set_default(subscriber) }
    }

    /// The lines that contain a substring.
    pub(crate) fn lines(&self, part: &str) -> Vec<String> {
        let mut text = String::new();
        (&*self.file).rewind().unwrap();
        (&*self.file).read_to_string(&mut text).unwrap();
        text.lines().filter(|line| line.contains(part)).map(str::to_owned).collect()
    }
}
