//! A request that waited too long in any queue doesn't run, and the node reports that.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dunlin::{App, CallError, ClientConfig, LocalClient, Msg, Result, RouteOptions, State, service};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use serde::de::IgnoredAny;
use tokio::time::{Instant, sleep};

use crate::logs::Lines;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Number of handlers that have started.
#[derive(Clone, Default)]
struct Runs(Arc<AtomicU64>);

impl Runs {
    async fn work(&self, ms: u64) -> Result<()> {
        self.0.fetch_add(1, Ordering::Relaxed);
        sleep(Duration::from_millis(ms)).await;
        Ok(())
    }

    fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
struct Table;

#[service(room, ephemeral)]
impl Table {
    #[request(enter)]
    async fn sit(&mut self, Msg(_table): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn work(&mut self, Msg(ms): Msg<u64>, State(runs): State<Runs>) -> Result<()> {
        runs.work(ms).await
    }
}

struct Till;

#[service(serial)]
impl Till {
    #[request]
    async fn work(&mut self, Msg(ms): Msg<u64>, State(runs): State<Runs>) -> Result<()> {
        runs.work(ms).await
    }
}

fn app(runs: &Runs) -> App {
    let work = |Msg(ms): Msg<u64>, State(runs): State<Runs>| async move { runs.work(ms).await };
    let app = App::for_tests().state(runs.clone()).rooms::<Table>().service(Till).route("Plain.work", work);
    app.route_with("Plain.overlap", RouteOptions::default().concurrent(), work)
}

/// A client whose timeout is longer than its gate's, like the browser client.
async fn patient(app: &App) -> LocalClient {
    app.connect_with(ClientConfig { request_timeout_ms: 15_000, ..ClientConfig::default() }).await.unwrap()
}

async fn seated(client: LocalClient) -> LocalClient {
    client.request::<IgnoredAny>("Table.sit", "pond").await.unwrap();
    client
}

/// Whether the request has succeeded. It may only fail because it has expired.
async fn succeeds(client: &LocalClient, route: &str, ms: u64) -> bool {
    match client.request::<IgnoredAny>(route, ms).await {
        Ok(_) => true,
        Err(CallError::Server { code, message, .. })
            if message == "the request waited too long and did not run" =>
        {
            assert_eq!(code, 504);
            false
        }
        Err(error) => panic!("{route}: {error:?}"),
    }
}

/// For 30 s, sends three times the load that one handler taking `ms` can sustain. Returns the number of
/// expired requests.
async fn burst(clients: &[LocalClient], route: &str, ms: u64, runs: &Runs) -> u64 {
    let (began, ran) = (Instant::now(), runs.count());
    let count = 3 * 30_000 / ms;
    let request = async |(number, client): (u64, &LocalClient)| {
        sleep(Duration::from_micros(30_000_000 * number / count)).await;
        succeeds(client, route, ms).await
    };
    let mut requests: FuturesUnordered<_> = (0..count).zip(clients.iter().cycle()).map(request).collect();
    let mut succeeded = 0;
    while let Some(is_ok) = requests.next().await {
        succeeded += u64::from(is_ok);
    }
    assert_eq!(runs.count() - ran, succeeded, "{route}: only requests that succeed have run");
    assert!(succeeded >= count / 3, "{route}: {succeeded} of {count} do not use the capacity");
    assert!(succeeds(&clients[0], route, 0).await);
    let after = began.elapsed() - Duration::from_secs(30);
    assert!(after < REQUEST_TIMEOUT, "{route}: the overload lasted for another {after:?}");
    count - succeeded
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_burst_ends_within_the_request_timeout_and_its_late_requests_do_not_run() {
    // The queues are those of sessions, mailboxes, and sockets beyond `unanswered_max`.
    let cases = [
        ("Table.work", 4, 150),
        ("Table.work", 250, 150),
        ("Till.work", 4, 150),
        ("Till.work", 250, 150),
        ("Plain.work", 1, 40),
    ];
    for (route, count, ms) in cases {
        let runs = Runs::default();
        let app = app(&runs);
        let clients =
            join_all((0..count).map(|_| async { seated(app.connect().await.unwrap()).await })).await;
        let expired = burst(&clients, route, ms, &runs).await;
        let stats = app.local().await.unwrap().stats();
        assert_eq!((stats.calls_expired, stats.timeouts, stats.overloads), (expired, 0, 0), "{route}");
        assert!(stats.wait_time > Duration::from_secs(8 * expired), "{route}: {stats:?}");
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_burst_ends_as_soon_on_a_backend_and_on_equal_nodes() {
    for (is_equal, route, ms) in
        [(true, "Table.work", 150), (false, "Table.work", 150), (false, "Plain.work", 40)]
    {
        let (runs, mut cluster) = (Runs::default(), dunlin::TestCluster::new());
        cluster.start("a", app(&runs)).await.unwrap();
        cluster.start("b", if is_equal { app(&runs) } else { App::for_tests() }).await.unwrap();
        cluster.settle().await;
        let gates = if route == "Plain.work" { &["b"][..] } else { &["a", "b", "a", "b"] };
        let clients =
            join_all(gates.iter().map(async |gate| seated(cluster.connect(gate).await.unwrap()).await));
        let expired = burst(&clients.await, route, ms, &runs).await;
        assert_eq!(
            cluster.node("a").stats().calls_expired + cluster.node("b").stats().calls_expired,
            expired
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_expires_while_the_one_before_it_still_runs_and_the_log_names_route_and_room() {
    let ((lines, _guard), runs) = (Lines::caught(), Runs::default());
    let app = app(&runs);
    let (client, began) = (seated(patient(&app).await).await, Instant::now());
    let third = async { (succeeds(&client, "Table.work", 0).await, began.elapsed().as_secs()) };
    let work = || succeeds(&client, "Table.work", 7_000);
    assert_eq!(tokio::join!(biased; work(), work(), third), (true, true, (false, 9)));
    for (message, waited) in [("queued for a long time", "7"), ("waited too long and did not run", "9")] {
        let [line] = &lines.with(message)[..] else { panic!("{:?}", lines.with("")) };
        assert!(line.contains(&format!("route=Table.work room=pond waited_ms={waited}")), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_always_has_more_than_unanswered_max_requests_open_gets_no_error() {
    let runs = Runs::default();
    let app = app(&runs);
    let client = app.connect().await.unwrap();
    let one_after_another = async |_| {
        for _ in 0..10 {
            assert!(succeeds(&client, "Plain.work", 10).await);
        }
    };
    join_all((0..300).map(one_after_another)).await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_requests_beyond_unanswered_max_wait_and_expire_too() {
    let runs = Runs::default();
    let app = app(&runs).configure(|gate| gate.unanswered_max = 4);
    let client = patient(&app).await;
    let outcomes = join_all((0..20).map(|_| succeeds(&client, "Plain.overlap", 4_000))).await;
    assert_eq!((outcomes.iter().filter(|is_ok| **is_ok).count(), runs.count()), (12, 12));
}

#[tokio::test(start_paused = true)]
async fn notifications_run_however_long_their_session_has_kept_them_waiting() {
    let runs = Runs::default();
    let app = app(&runs);
    let client = app.connect().await.unwrap();
    for _ in 0..300 {
        client.notify("Plain.work", 100).await.unwrap();
    }
    sleep(Duration::from_secs(25)).await;
    assert!(succeeds(&client, "Plain.work", 0).await);
    assert_eq!((runs.count(), app.local().await.unwrap().stats().calls_expired), (301, 0));
}

#[tokio::test(start_paused = true)]
async fn a_notification_that_a_mailbox_keeps_too_long_is_counted_and_logged_with_its_room() {
    let ((lines, _guard), runs) = (Lines::caught(), Runs::default());
    let app = app(&runs);
    let clients = join_all((0..3).map(|_| async { seated(app.connect().await.unwrap()).await })).await;
    for client in &clients {
        client.notify("Table.work", 6_000).await.unwrap();
    }
    sleep(Duration::from_secs(20)).await;
    assert_eq!((runs.count(), app.local().await.unwrap().stats().calls_expired), (2, 1));
    assert!(lines.with("did not run")[0].contains("route=Table.work room=pond"));
}
