//! An operation that hasn't reached every node that it concerns is an error.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{
    App, BroadcastError, CallError, Error, Groups, LocalClient, Logins, Msg, PushError, Session, State,
    TestCluster, Users, service,
};
use tokio::time::sleep;

use super::{OUTAGE, call, chat, line, member, pond, received, start};

async fn error_of(client: &LocalClient, route: &str, body: u64) -> Option<u32> {
    match client.request::<()>(route, body).await {
        Ok(()) => None,
        Err(CallError::Server { code, .. }) => Some(code),
        Err(error) => panic!("{route}: {error}"),
    }
}

#[tokio::test(start_paused = true)]
async fn closing_a_group_fails_if_a_node_may_keep_its_members_and_a_retry_removes_them() {
    let cluster = start(&["A", "B"]).await;
    let _bob = member(&cluster, "B", "bob").await;
    cluster.cut("A", "B");
    sleep(OUTAGE).await;
    assert_eq!(pond(&cluster, "A").close().await.unwrap_err().code(), Error::UNAVAILABLE);

    cluster.heal();
    sleep(OUTAGE).await;
    assert_eq!(pond(&cluster, "B").local().count(), 1);
    pond(&cluster, "A").close().await.unwrap();
    assert_eq!(pond(&cluster, "B").local().count(), 0);
}

/// Removes the caller with a handle that belongs to no call, and returns after the given milliseconds.
fn with_slow_leave(service: &str) -> App {
    chat(service).route(&format!("{service}.quit"), |session: Session, Msg(ms): Msg<u64>| async move {
        session.extract::<Groups>()?.group("pond").remove(&session)?;
        if ms > 0 {
            sleep(Duration::from_millis(ms)).await;
        }
        Ok(())
    })
}

#[tokio::test(start_paused = true)]
async fn a_call_fails_if_the_holder_does_not_confirm_its_removal() {
    // The slow handler returns only after the removal has failed.
    for (remover, handler_ms) in [("Gate", 0), ("B", 0), ("Gate", 2_500), ("B", 2_500)] {
        let mut cluster = TestCluster::new();
        for name in ["Gate", "A", "B"] {
            cluster.start(name, with_slow_leave(name)).await.unwrap();
        }
        let ann = cluster.connect("Gate").await.unwrap();
        call(&ann, "A.join").await;
        cluster.cut("A", "B");
        cluster.cut("A", "Gate");

        assert_eq!(error_of(&ann, &format!("{remover}.quit"), handler_ms).await, Some(503), "{remover}");
        // The failure belongs to that call alone.
        ann.request::<()>(&format!("{remover}.login"), "ann").await.unwrap();
    }
}

/// A room that keeps the handle of its first caller.
#[derive(Default)]
struct Lobby(Option<dunlin::Group>);

#[service(room, ephemeral)]
impl Lobby {
    #[request(enter)]
    async fn join(&mut self, groups: Groups, Msg(_key): Msg<String>) -> dunlin::Result<()> {
        self.0.get_or_insert_with(|| groups.group("pond"));
        Ok(())
    }

    #[request]
    async fn quit(&mut self, session: Session, Msg(ms): Msg<u64>) -> dunlin::Result<()> {
        sleep(Duration::from_millis(ms)).await;
        Ok(self.0.as_ref().unwrap().remove(&session)?)
    }
}

#[tokio::test(start_paused = true)]
async fn an_unconfirmed_removal_fails_only_the_call_that_has_made_it() {
    let nap = |Msg(ms): Msg<u64>| async move {
        sleep(Duration::from_millis(ms)).await;
        Ok::<_, Error>(())
    };
    let mut cluster = TestCluster::new();
    cluster.start("Gate", chat("Gate").rooms::<Lobby>().route("Gate.nap", nap)).await.unwrap();
    cluster.start("A", chat("A")).await.unwrap();

    let mut clients = Vec::new();
    for uid in ["ann", "bob"] {
        let client = cluster.connect("Gate").await.unwrap();
        client.request::<()>("Gate.login", uid).await.unwrap();
        client.request::<()>("Lobby.join", "hall").await.unwrap();
        call(&client, "A.join").await;
        clients.push(client);
    }
    cluster.cut("A", "Gate");

    // Ann is removed by a task, and Bob removes himself with the handle from Ann's call.
    let removing = async {
        sleep(Duration::from_millis(10)).await;
        pond(&cluster, "Gate").remove(&cluster.node("Gate").users().sessions("ann")[0]).unwrap();
    };
    let (ann, bob, ()) = tokio::join!(
        error_of(&clients[0], "Gate.nap", 100),
        error_of(&clients[1], "Lobby.quit", 10),
        removing
    );
    assert_eq!((ann, bob), (None, Some(503)));
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_that_does_not_know_the_session_fails_no_removal() {
    for remover in ["Gate", "B"] {
        let cluster = start(&["Gate", "A", "B", "Far"]).await;
        let _bob = member(&cluster, "Far", "bob").await;
        let ann = cluster.connect("Gate").await.unwrap();
        call(&ann, "A.join").await;
        for name in ["Gate", "A", "B"] {
            cluster.cut("Far", name);
        }

        call(&ann, &format!("{remover}.leave")).await;
        assert_eq!(pond(&cluster, "A").local().count(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn with_a_login_directory_a_push_that_a_gate_does_not_confirm_is_an_error() {
    let mut cluster = TestCluster::new();
    for name in ["A", "B"] {
        cluster.start(name, chat(name).logins(Logins::newest_wins())).await.unwrap();
    }
    sleep(OUTAGE).await;

    // Each node owns the logins of some of them.
    let uids: Vec<String> = (0..12).map(|user| format!("user{user}")).collect();
    let mut clients = Vec::new();
    for uid in &uids {
        clients.push(member(&cluster, "B", uid).await);
    }
    cluster.cut("A", "B");

    let users = cluster.node("A").users();
    let event = line("hi");
    for result in futures_util::future::join_all(uids.iter().map(|uid| users.push(uid, &event))).await {
        assert_eq!(result.unwrap_err().code(), Error::UNAVAILABLE);
    }
}

/// The error codes of the operations in a startup hook.
#[derive(Default)]
struct Attempts(Mutex<Vec<Option<u32>>>);

struct Herald;

#[service]
impl Herald {
    #[after_init]
    async fn announce(&self, groups: Groups, users: Users, State(attempts): State<Arc<Attempts>>) {
        let pond = groups.group("pond");
        let errors = [
            pond.broadcast(&line("early")).map_err(Error::from).err(),
            pond.push(&line("early")).await.err(),
            pond.count().await.err(),
            users.push("ann", &line("early")).await.err(),
            users.push_to_all(&line("early")).await.err(),
            users.online("ann").await.err(),
            users.kick("ann", "early").await.err(),
            pond.close().await.err(),
        ];
        attempts.0.lock().unwrap().extend(errors.map(|error| Some(error?.code())));
    }

    #[request]
    async fn ping(&self) -> dunlin::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_yet_to_join_does_not_take_itself_for_the_only_one() {
    let mut cluster = start(&["A"]).await;
    let ann = member(&cluster, "A", "ann").await;
    let attempts = Arc::new(Attempts::default());
    let herald = || App::for_tests().state(attempts.clone()).service(Herald);

    cluster.start("new", herald()).await.unwrap();
    assert_eq!(std::mem::take(&mut *attempts.0.lock().unwrap()), [Some(503); 8]);
    assert_eq!(received(&ann).await, [""; 0]);

    herald().local().await.unwrap();
    assert_eq!(*attempts.0.lock().unwrap(), [None; 8], "a single server has no one to miss");
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_that_fits_in_no_packet_fails_wherever_the_members_are() {
    let mut cluster = TestCluster::new();
    for name in ["A", "B"] {
        cluster.start(name, chat(name).configure(|gate| gate.packet_body_out_max = 1_000)).await.unwrap();
    }
    let bob = member(&cluster, "B", "bob").await;

    // The flag, the route's length and the route take 8 bytes, and the quotes take 2.
    let longest = "x".repeat(990);
    for node in ["A", "B"] {
        let error = pond(&cluster, node).broadcast(&line(&"x".repeat(991))).unwrap_err();
        assert!(matches!(error, BroadcastError::Push(PushError::TooLong { .. })), "{error:?}");
        pond(&cluster, node).broadcast(&line(&longest)).unwrap();
        assert_eq!(received(&bob).await, [longest.as_str()]);
    }
}

#[tokio::test(start_paused = true)]
async fn clients_learn_of_pushes_by_id_that_a_crash_has_lost_and_a_shutdown_notifies_none() {
    for is_crash in [true, false] {
        let mut cluster = start(&["A", "B"]).await;
        let ann = cluster.connect("B").await.unwrap();
        ann.request::<()>("B.login", "ann").await.unwrap();
        let guest = cluster.connect("B").await.unwrap();

        // This push addresses neither of them.
        let users = cluster.node("A").users();
        assert_eq!(users.push("bob", &line("hi")).await.unwrap().queued, 0);

        if is_crash {
            cluster.cut("A", "B");
            users.push("ann", &line("lost")).await.unwrap_err();
            cluster.kill("A");
        } else {
            cluster.stop("A").await;
        }
        sleep(3 * OUTAGE).await;

        let expected: &[&str] = if is_crash { &["gap"] } else { &[] };
        assert_eq!(received(&ann).await, expected);
        assert_eq!(received(&guest).await, expected);
    }
}
