//! An application that fails at random. Each call gets exactly its own response, and stays within the limits
//! on retries and connections.
//!
//! What happens to a call depends only on [`SEED`], its number and how often it was sent before.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, Error};
use dunlin_api::values::Size;
use dunlin_api::{HttpService, HttpServices as _};
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::http_services::rig::{WebApp, code, read_call};

const SEED: u64 = 1;
const CALLS: u64 = 10_000;
const SESSIONS: u64 = 50;
/// Maximum concurrent requests, and therefore connections.
const REQUESTS_MAX: usize = 32;
/// Maximum response body size.
const RESPONSE_MAX: usize = 10_000;

/// What the application does with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    /// The response is delayed and arrives in pieces.
    Slow,
    /// An unsolicited second response follows.
    Twice,
    /// The connection ends within the head, or before it.
    CutHead,
    CutBody,
    /// The declared length is shorter than the body.
    TooShort,
    /// The declared length is longer than the body.
    TooLong,
    NotJson,
    NotHttp,
    /// The body does not end.
    Endless,
    /// No response at all.
    Silent,
    Status(u16),
}

impl Fault {
    /// Half of the calls succeed, so that the circuit breaker does not keep the others from the application.
    fn of(number: u64, attempt: u64) -> Self {
        const STATUSES: [u16; 10] = [201, 302, 400, 404, 422, 500, 501, 502, 503, 504];
        let mut random = fastrand::Rng::with_seed(SEED ^ (number << 20) ^ (attempt << 50));
        match random.u32(..1_000) {
            // Each session waits for the timeout once at most.
            _ if number % (CALLS / 10 + 1) == 1 => Self::Silent,
            0..500 => Self::None,
            500..550 => Self::Slow,
            550..600 => Self::Twice,
            600..650 => Self::CutHead,
            650..700 => Self::CutBody,
            700..750 => Self::TooShort,
            750..800 => Self::TooLong,
            800..850 => Self::NotJson,
            850..870 => Self::NotHttp,
            870..890 => Self::Endless,
            _ => Self::Status(STATUSES[random.usize(..STATUSES.len())]),
        }
    }

    /// The client's error code, or `None` if it gets the application's response.
    fn code(self) -> Option<u32> {
        match self {
            Self::None | Self::Slow | Self::Twice | Self::Status(201) => None,
            Self::Status(502 | 503) => Some(Error::UNAVAILABLE),
            Self::CutHead | Self::NotHttp | Self::Silent | Self::Status(504) => Some(Error::TIMEOUT),
            Self::Status(status @ 400..500) => Some(status.into()),
            _ => Some(Error::INTERNAL),
        }
    }

    /// Responds to a call. On an error the connection ends.
    async fn respond(self, stream: &mut TcpStream, number: u64) -> std::io::Result<()> {
        let body = format!("{{\"body\":{number}}}");
        let response = |status: u16, len: usize, body: &str| {
            format!("HTTP/1.1 {status} Status\r\ncontent-length: {len}\r\n\r\n{body}").into_bytes()
        };
        let whole = response(200, body.len(), &body);
        let head_len = whole.len() - body.len();
        let cut = |len: usize| whole[..len].to_vec();
        let random = usize::try_from(number).unwrap();
        let (bytes, is_last) = match self {
            Self::None => (whole, false),
            Self::Slow => {
                for piece in whole.chunks(7) {
                    stream.write_all(piece).await?;
                    sleep(Duration::from_millis(1)).await;
                }
                return Ok(());
            }
            Self::Twice => ([&*whole, &response(200, 10, "{\"body\":0}")].concat(), false),
            Self::CutHead => (cut(random % (head_len - 1)), true),
            Self::CutBody => (cut(head_len + random % body.len()), true),
            Self::TooShort => (response(200, 1 + random % (body.len() - 1), &body), false),
            Self::TooLong => (response(200, body.len() + 1 + random % 9, &body), true),
            Self::NotJson => (response(200, 9, "<p>no</p>"), false),
            Self::NotHttp => (b"\0\x01\x02 hello\r\n\r\n".to_vec(), true),
            Self::Endless => (response(200, 1 << 40, &" ".repeat(RESPONSE_MAX + 1)), false),
            // Until the client gives up.
            Self::Silent => return Err(stream.read_u8().await.unwrap_err()),
            Self::Status(status) => (response(status, body.len(), &body), false),
        };
        stream.write_all(&bytes).await?;
        if is_last { Err(std::io::ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
    }
}

/// Request IDs by call number.
type Arrived = Arc<Mutex<HashMap<u64, Vec<String>>>>;

/// Connections that the application has accepted.
#[derive(Default)]
struct Connections {
    accepted: AtomicUsize,
    open: AtomicUsize,
    /// Peak number of open connections.
    most: AtomicUsize,
}

/// An open connection. Dropped before its socket, so that the client can open another one only afterwards.
struct Open(Arc<Connections>);

impl Open {
    async fn count(connections: &Arc<Connections>) -> Self {
        // Let previous connections see their EOF first.
        yield_now().await;
        let open = connections.open.fetch_add(1, Ordering::SeqCst) + 1;
        connections.most.fetch_max(open, Ordering::SeqCst);
        connections.accepted.fetch_add(1, Ordering::SeqCst);
        Self(connections.clone())
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::SeqCst);
    }
}

async fn serve((mut stream, _open): (TcpStream, Open), arrived: Arrived) {
    let mut buffer = Vec::new();
    while let Some((id, number)) = read_call(&mut stream, &mut buffer).await {
        let attempt = {
            let mut arrived = arrived.lock().unwrap();
            let ids = arrived.entry(number).or_default();
            ids.push(id);
            ids.len() as u64
        };
        if Fault::of(number, attempt).respond(&mut stream, number).await.is_err() {
            return;
        }
    }
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn each_of_10000_calls_has_one_response_whatever_the_application_does() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let app = WebApp::own(listener.local_addr().unwrap());
    let arrived = Arrived::default();
    let connections = Arc::new(Connections::default());
    let (log, counted) = (arrived.clone(), connections.clone());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let open = Open::count(&counted).await;
            tokio::spawn(serve((stream, open), log.clone()));
        }
    });
    let service = HttpService {
        requests_max: REQUESTS_MAX,
        response_max: Size(RESPONSE_MAX as u64),
        idempotent: vec!["look".to_owned()],
        ..app.service()
    };
    let gate = App::for_tests().http_service("Chat", service).unwrap();
    let node = gate.local().await.unwrap();
    let sessions = (0..SESSIONS).map(|session| {
        let (gate, arrived) = (&gate, &arrived);
        async move {
            let client = gate.connect().await.unwrap();
            for number in (session..CALLS).step_by(usize::try_from(SESSIONS).unwrap()) {
                let is_idempotent = number % 4 == 0;
                let route = if is_idempotent { "Chat.look" } else { "Chat.say" };
                let response = client.request::<u64>(route, number).await.map_err(|error| code(&error));
                let ids = arrived.lock().unwrap().remove(&number).unwrap_or_default();
                let fault = Fault::of(number, ids.len() as u64);
                assert_eq!(response, fault.code().map_or(Ok(number), Err), "{number}: {fault:?}, {ids:?}");
                assert!(ids.len() == 1 || is_idempotent, "{number}: {fault:?}, {ids:?}");
                assert!(ids.iter().all(|id| *id == ids[0]), "{number}: {ids:?}");
            }
        }
    });
    join_all(sessions).await;
    let stats = node.stats();
    assert_eq!((stats.messages_in, stats.answers_out, stats.panics), (CALLS, CALLS, 0));
    assert!(arrived.lock().unwrap().is_empty(), "calls arrived after their answers");
    let most = connections.most.load(Ordering::SeqCst);
    // On a busy machine the gate is slower than the application, and needs few connections.
    assert!((2..=REQUESTS_MAX).contains(&most), "{most} connections at the same time");
    // Most faults cost a connection.
    assert!(connections.accepted.load(Ordering::SeqCst) > 1_000);
}
