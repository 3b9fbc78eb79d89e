//! Calls after idle periods, to servers with the default keep-alive behavior of Node.js and gunicorn.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::App;
use dunlin_api::values::Time;
use dunlin_api::{HttpService, HttpServices as _};
use futures_util::future::try_join_all;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::time::{Instant, advance, timeout};

use crate::http_services::rig::{WebApp, hold_clock, read_call};

/// When a server closes an idle connection.
#[derive(Debug, Clone, Copy)]
struct KeepAlive {
    idle_max: Duration,
    /// A header that announces it.
    header: &'static str,
}

const NODE: KeepAlive = KeepAlive { idle_max: Duration::from_secs(5), header: "keep-alive: timeout=5\r\n" };
const GUNICORN: KeepAlive = KeepAlive { idle_max: Duration::from_secs(2), header: "" };

/// What the servers have seen.
#[derive(Debug, Default)]
struct Seen {
    /// The calls, in order.
    calls: Mutex<Vec<u64>>,
    /// Notified when a request races with its connection closing.
    meets_close: Notify,
}

/// Serves a connection. If it closes `quietly`, the client only finds out by sending a request.
async fn serve(mut stream: TcpStream, keep_alive: KeepAlive, quietly: bool, seen: Arc<Seen>) {
    let mut buffer = Vec::new();
    loop {
        let idle_since = Instant::now();
        let idle_max = if quietly { Duration::MAX } else { keep_alive.idle_max };
        let call = timeout(idle_max, read_call(&mut stream, &mut buffer)).await;
        let Ok(Some((_, number))) = call else { return };
        seen.calls.lock().unwrap().push(number);
        if idle_since.elapsed() >= keep_alive.idle_max {
            return seen.meets_close.notify_one();
        }
        let (header, body) = (keep_alive.header, format!("{{\"body\":{number}}}"));
        let response = format!("HTTP/1.1 200 OK\r\n{header}content-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.unwrap();
    }
}

async fn start(keep_alive: KeepAlive, seen: &Arc<Seen>) -> WebApp {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let app = WebApp::own(listener.local_addr().unwrap());
    let seen = seen.clone();
    tokio::spawn(async move {
        for number in 0..=u64::MAX {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(serve(stream, keep_alive, number % 2 == 0, seen.clone()));
        }
    });
    app
}

/// Advances time in steps, because after a jump clients wait for data that may have arrived meanwhile.
async fn pass(time: Duration) {
    const STEP: Duration = Duration::from_millis(20);
    let end = Instant::now() + time;
    while Instant::now() < end {
        advance(STEP.min(end - Instant::now())).await;
    }
}

/// Makes calls 0 to 10 s apart, and checks that each arrives once and gets a response. Returns `true` if all
/// did, or `false` as soon as a request races with its connection closing.
async fn arrive(calls: u64, settings: impl Fn(HttpService) -> HttpService) -> bool {
    const SESSIONS: u64 = 100;
    let _clock = hold_clock();
    let seen = Arc::new(Seen::default());
    let (node, gunicorn) = (start(NODE, &seen).await, start(GUNICORN, &seen).await);
    let gate = App::for_tests().http_service("Node", settings(node.service())).unwrap();
    let gate = gate.http_service("Gunicorn", settings(gunicorn.service())).unwrap();
    let clients = try_join_all((0..SESSIONS).map(|_| gate.connect())).await.unwrap();
    let mut random = fastrand::Rng::with_seed(1);
    let Time(idle_timeout) = node.service().idle_timeout;
    let mut first = 0;
    while first < calls {
        // Half of the pauses end within a few milliseconds of a limit.
        let limit = [idle_timeout, GUNICORN.idle_max, NODE.idle_max][random.usize(..3)];
        let near = limit - Duration::from_millis(2) + Duration::from_millis(random.u64(..5));
        pass(if random.bool() { near } else { Duration::from_millis(random.u64(..=10_000)) }).await;
        let numbers = first..calls.min(first + random.u64(1..=SESSIONS));
        let responses = clients.iter().zip(numbers.clone()).map(|(client, number)| {
            let route = if random.bool() { "Node.say" } else { "Gunicorn.say" };
            client.request::<u64>(route, number)
        });
        tokio::select! {
            biased;
            () = seen.meets_close.notified() => return false,
            responses = try_join_all(responses.collect::<Vec<_>>()) => {
                assert_eq!(responses.unwrap(), numbers.clone().collect::<Vec<_>>());
            }
        }
        first = numbers.end;
    }
    let mut arrived = std::mem::take(&mut *seen.calls.lock().unwrap());
    arrived.sort_unstable();
    assert_eq!(arrived, (0..calls).collect::<Vec<_>>());
    true
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn none_of_10000_calls_with_pauses_meets_the_close_of_an_idle_connection() {
    assert!(arrive(10_000, |service| service).await);
}

#[tokio::test(start_paused = true)]
async fn longer_idle_timeout_than_that_of_the_server_loses_calls() {
    assert!(
        !arrive(1_000, |service| HttpService { idle_timeout: Time(Duration::from_secs(3)), ..service }).await
    );
}
