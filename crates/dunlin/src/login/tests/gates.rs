//! Identity when a client returns to another gate.

use super::*;
use crate::app::TestCluster;
use crate::login::Logins;

pub(super) async fn two_gates(app: impl Fn() -> App) -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in ["one", "two"] {
        cluster.start(name, app()).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn claims_and_expiry_move_with_the_session_and_a_renewal_holds_there() {
    let cluster = two_gates(|| gate(Resume::default())).await;
    let user = json!({ "name": "ann", "role": "admin", "secs": 20 });
    let mut tab = Tab::open(cluster.node("one"), user.clone()).await;
    let before = tab.me().await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(outcome(&tab.connect(cluster.node("two"), user).await), ["resumed", ""]);
    assert_eq!((tab.me().await, tab.expiries().await), (before.clone(), vec![Some(20), Some(15)]));
    tab.renew(json!({ "name": "ann", "role": "admin", "secs": 100 })).await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(tab.me().await, before, "the first gate does not end the session at the first time");
}

#[tokio::test(start_paused = true)]
async fn backend_has_the_current_claims_of_a_session() {
    let mut cluster = two_gates(|| gate(Resume::default())).await;
    let backend = App::for_tests().route("Far.role", |session: Session| async move { Ok(role(&session)) });
    cluster.start("backend", backend).await.unwrap();
    let mut tab = Tab::open(cluster.node("one"), json!({ "name": "ann", "role": "user" })).await;
    assert_eq!(tab.request("Far.role", Value::Null).await, "user");
    tab.renew(json!({ "name": "ann", "role": "admin" })).await;
    assert_eq!(tab.request("Far.role", Value::Null).await, "admin");
    tab.request("Me.switch", json!("bob")).await;
    assert_eq!(tab.request("Far.role", Value::Null).await, Value::Null);
}

#[tokio::test(start_paused = true)]
async fn page_at_another_gate_continues_only_the_session_of_its_own_user() {
    let cluster = two_gates(|| gate(Resume::default())).await;
    for (user, expected) in [
        (named("ann"), ["gap", "reloaded"]),
        (named("bob"), ["new", "other_user"]),
        (json!({ "guest": true }), ["new", "other_user"]),
    ] {
        let mut tab = Tab::open(cluster.node("one"), named("ann")).await;
        assert_eq!(outcome(&tab.load(cluster.node("two"), user.clone()).await), expected);
        assert_eq!(tab.me().await["uid"], user["name"]);
    }
}

#[tokio::test(start_paused = true)]
async fn page_that_another_gate_rejects_does_not_cost_the_first_tab_its_session() {
    let cluster = two_gates(|| gate(Resume::default())).await;
    let mut tab = Tab::open(cluster.node("one"), named("ann")).await;
    let before = tab.me().await;
    assert_eq!(tab.copy().connect(cluster.node("two"), Value::Null).await["code"], 401);
    assert_eq!(tab.kick().await, None);
    sleep(Duration::from_millis(100)).await;
    assert_eq!(outcome(&tab.connect(cluster.node("one"), named("ann")).await), ["resumed", ""]);
    assert_eq!(tab.me().await, before);
}

#[tokio::test(start_paused = true)]
async fn client_gets_its_missed_kick_at_another_gate() {
    let cluster = two_gates(|| gate(Resume::default().grace(Duration::from_secs(300)))).await;
    let mut tab = Tab::open(cluster.node("one"), named("ann")).await;
    tab.disconnect().await;
    session_of(cluster.node("one"), "ann").kick("cheating").unwrap();
    sleep(Duration::from_secs(200)).await;
    let response = tab.connect(cluster.node("two"), named("ann")).await;
    assert_eq!(response["sys"]["resume"]["kick"], json!({ "reason": "cheating" }));
}

#[tokio::test(start_paused = true)]
async fn first_tab_does_not_take_the_login_back_from_its_duplicate() {
    for (is_pinned, returns_to) in [(false, "one"), (false, "two"), (true, "one"), (true, "two")] {
        let cluster = two_gates(|| gate(Resume::default()).logins(Logins::newest_wins())).await;
        let mut first = Tab::open(cluster.node("one"), named("ann")).await;
        if is_pinned {
            session_of(cluster.node("one"), "ann").set(0_u8);
        }
        let mut second = first.copy();
        let response = second.connect(cluster.node("two"), named("ann")).await;
        assert_eq!(outcome(&response), if is_pinned { ["new", "state_lost"] } else { ["gap", "reloaded"] });
        sleep(Duration::from_millis(100)).await;
        let response = first.connect(cluster.node(returns_to), named("ann")).await;
        assert_eq!(response["sys"]["resume"]["kick"]["code"], "moved", "{response}");
        assert_eq!(second.me().await["uid"], "ann");
    }
}

#[tokio::test(start_paused = true)]
async fn strict_login_that_moves_to_a_gate_without_its_owner_is_still_replaced_by_the_next() {
    let strict = |app: App| app.logins(Logins::newest_wins().strict());
    let mut cluster = TestCluster::new();
    cluster.start("owner", strict(App::for_tests().route("Far.ping", || async { Ok(()) }))).await.unwrap();
    for name in ["one", "two"] {
        let app = App::for_tests().configure(|gate| gate.resume = Some(Resume::default()));
        let app = strict(app).validate(|session, _| async move {
            session.bind("ann").await?;
            Ok(Admitted::new())
        });
        cluster.start(name, app).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    let mut tab = Tab::open(cluster.node("one"), Value::Null).await;
    cluster.cut("two", "owner");
    sleep(Duration::from_secs(4)).await;
    assert_eq!(outcome(&tab.connect(cluster.node("two"), Value::Null).await), ["resumed", ""]);
    let moved = session_of(cluster.node("two"), "ann");
    sleep(Duration::from_secs(4)).await;
    cluster.heal();
    sleep(Duration::from_secs(6)).await;
    let _next = Tab::open(cluster.node("one"), Value::Null).await;
    assert!(moved.is_closed());
}

#[tokio::test(start_paused = true)]
async fn user_tag_is_the_same_on_all_gates_and_moves_with_the_session() {
    let cluster = two_gates(|| gate(Resume::default())).await;
    for (from, to) in [("one", "two"), ("two", "one")] {
        let mut tab = Tab::new();
        assert_eq!(tag(&tab.connect(cluster.node(from), named("ann")).await), Some(ANN_TAG));

        let response = tab.connect(cluster.node(to), named("ann")).await;
        assert_eq!((outcome(&response), tag(&response)), (["resumed", ""], Some(ANN_TAG)));
    }
}
