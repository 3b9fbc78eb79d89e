//! A session's calls stay in order while its service's node shuts down.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::service::{Call, CallFuture, Next, Reply, from_fn};
use dunlin::{App, CallError, ClientConfig, LocalClient, Msg, RouteOptions, Session, TestCluster};
use dunlin_wire::login::{CAP_IDENTITY, CAP_USER};
use futures_util::future::join;
use tokio::time::{Instant, sleep};

const SLOW_MS: u64 = 2_000;
/// The time in which a gate learns of a shutdown.
const NOTICE: Duration = Duration::from_millis(500);

/// The node and the duration of each finished call of `Desk.work`.
type Finished = Arc<Mutex<Vec<(&'static str, u64)>>>;

fn desk(name: &'static str, finished: &Finished) -> App {
    let passed = finished.clone();
    let pass_on = move |call: Call| -> CallFuture {
        let passed = passed.clone();
        let ms = serde_json::from_slice(call.body()).unwrap();
        Box::pin(async move {
            sleep(Duration::from_millis(ms)).await;
            passed.lock().unwrap().push((name, ms));
            Ok(Reply::text("null"))
        })
    };
    let log_in = |session: Session, Msg(ms): Msg<u64>| async move {
        sleep(Duration::from_millis(ms)).await;
        session.bind(format!("user {ms}")).await?;
        Ok(())
    };
    let finished = finished.clone();
    let work = move |Msg(ms): Msg<u64>| {
        let finished = finished.clone();
        async move {
            sleep(Duration::from_millis(ms)).await;
            finished.lock().unwrap().push((name, ms));
            Ok(())
        }
    };
    let wait = |Msg(ms): Msg<u64>| async move {
        sleep(Duration::from_millis(ms)).await;
        Ok(())
    };
    let delegate = |session: Session| async move {
        sleep(NOTICE * 2).await;
        session.call::<()>("Desk.work", &7).await
    };

    App::for_tests()
        .configure(|gate| gate.stop_delay = None)
        .route("Desk.work", work)
        .route_with("Desk.wait", RouteOptions::default().concurrent(), wait)
        .route("Desk.delegate", delegate)
        .route("Desk.login", log_in)
        .catch_all("Web", pass_on)
}

/// A gate that learns of each result a little late.
fn gate() -> App {
    let try_login = |session: Session, Msg(ms): Msg<u64>| async move {
        Ok(session.call::<()>("Desk.login", &ms).await.is_ok())
    };
    App::for_tests().route("Lobby.try_login", try_login).layer(from_fn(|call: Call, next: Next| async move {
        let result = next.run(call).await;
        sleep(Duration::from_millis(20)).await;
        result
    }))
}

/// Runs `calls` while the node that has served the client so far stops, and returns the finished work.
async fn during_shutdown(
    first: (&str, u64),
    calls: impl AsyncFnOnce(&TestCluster, LocalClient),
) -> Vec<(&'static str, u64)> {
    let finished = Finished::default();
    let mut cluster = TestCluster::new();
    cluster.start("old", desk("old", &finished)).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let mut config = ClientConfig::default();
    config.sys.caps.extend([CAP_USER, CAP_IDENTITY].map(String::from));
    let client = cluster.node("gate").connect_with(config).await.unwrap();
    for route in ["Desk.login", "Web.work"] {
        client.request::<()>(route, 0).await.unwrap();
    }
    finished.lock().unwrap().clear();
    cluster.start("new", desk("new", &finished)).await.unwrap();

    let (route, ms) = first;
    client.notify(route, ms).await.unwrap();
    sleep(Duration::from_millis(10)).await;
    let later = async {
        sleep(NOTICE).await;
        calls(&cluster, client).await;
    };
    join(cluster.node("old").stop(), later).await;

    sleep(Duration::from_secs(1)).await;
    finished.lock().unwrap().clone()
}

async fn assert_is_immediate(client: &LocalClient, route: &str) {
    let began = Instant::now();
    client.request::<()>(route, 0).await.unwrap();
    assert!(began.elapsed() < NOTICE, "{route} took {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn later_calls_wait_for_the_one_on_the_stopping_node() {
    for route in ["Desk.work", "Web.work"] {
        let finished = during_shutdown((route, SLOW_MS), async |_, client| {
            for ms in [30, 20] {
                client.notify(route, ms).await.unwrap();
            }
            client.request::<()>(route, 10).await.unwrap();
        });
        assert_eq!(finished.await, [("old", SLOW_MS), ("new", 30), ("new", 20), ("new", 10)], "{route}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_has_waited_for_most_of_its_timeout_does_not_run() {
    let finished = during_shutdown(("Desk.work", 9_800), async |_, client| {
        let error = client.request::<()>("Desk.work", 0).await.unwrap_err();
        assert!(matches!(error, CallError::Server { code: 504, .. }), "{error:?}");
    });
    assert_eq!(finished.await, [("old", 9_800)]);
}

#[tokio::test(start_paused = true)]
async fn a_call_behind_the_next_users_login_does_not_run_as_the_previous_user() {
    let finished = during_shutdown(("Desk.login", SLOW_MS), async |_, client| {
        client.request::<()>("Desk.work", 0).await.unwrap_err();
    });
    assert_eq!(finished.await, []);
}

#[tokio::test(start_paused = true)]
async fn a_rejected_login_that_a_handler_recovers_from_blocks_no_call() {
    let finished = during_shutdown(("Lobby.try_login", SLOW_MS), async |_, client| {
        sleep(Duration::from_millis(SLOW_MS)).await;
        client.request::<()>("Desk.work", 0).await.unwrap();
    });
    assert_eq!(finished.await, [("new", 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_notification_outlives_its_client() {
    let finished = during_shutdown(("Desk.work", SLOW_MS), async |_, client| {
        client.notify("Desk.work", 0).await.unwrap();
        client.close().await;
    });
    assert_eq!(finished.await, [("old", SLOW_MS), ("new", 0)]);
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_and_other_sessions_do_not_wait() {
    let finished = during_shutdown(("Desk.work", SLOW_MS), async |cluster, client| {
        for ms in [2, 1] {
            client.notify("Desk.work", ms).await.unwrap();
        }
        assert_is_immediate(&client, "Desk.wait").await;
        assert_is_immediate(&cluster.connect("gate").await.unwrap(), "Desk.work").await;
        client.request::<()>("Desk.work", 3).await.unwrap();
    });
    assert_eq!(finished.await, [("new", 0), ("old", SLOW_MS), ("new", 2), ("new", 1), ("new", 3)]);
}

#[tokio::test(start_paused = true)]
async fn no_call_waits_for_a_concurrent_one() {
    let calls = async |_: &TestCluster, client| assert_is_immediate(&client, "Desk.work").await;
    assert_eq!(during_shutdown(("Desk.wait", SLOW_MS), calls).await, [("new", 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_handler_on_the_stopping_node_can_call_its_service_as_its_session() {
    let finished = during_shutdown(("Desk.delegate", 0), async |_, client| {
        client.notify("Desk.work", 2).await.unwrap();
        client.request::<()>("Desk.work", 1).await.unwrap();
    });
    let order: Vec<_> = finished.await.into_iter().map(|(_, ms)| ms).collect();
    assert_eq!(order, [7, 2, 1]);
}
