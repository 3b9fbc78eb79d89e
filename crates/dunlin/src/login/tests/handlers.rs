//! Logins by a handler, for which the handshake has no credential.

use super::*;

fn guest() -> Value {
    json!({ "guest": true })
}

async fn logged_in(node: &Node, route: &str) -> Tab {
    let mut tab = Tab::newest();
    tab.connect(node, guest()).await;
    tab.request(route, json!("ann")).await;
    tab
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn tag_precedes_the_response_and_the_next_user_needs_a_new_session() {
    let mut cluster = gates::two_gates(|| gate(Resume::default())).await;
    cluster.start("backend", App::for_tests().route("Far.login", log_in)).await.unwrap();

    for route in ["Me.login", "Far.login"] {
        let mut tab = logged_in(cluster.node("one"), route).await;
        let state = json!({ "user_tag": ANN_TAG, "by_handler": true, "serial": 2 });
        assert_eq!(tab.pushes, [("$login.user".to_owned(), state)]);

        let state = json!({ "user_tag": ANN_TAG, "by_handler": true, "serial": 3, "renew": "request" });
        assert_eq!(tab.connect(cluster.node("two"), guest()).await["sys"]["login"], state);

        assert_eq!(tab.request(route, json!("bob")).await["details"]["reason"], "already_bound");
        assert_eq!(tab.kick().await.unwrap()["code"], "relogin");
        assert_eq!(outcome(&tab.connect(cluster.node("two"), guest()).await)[0], "new");
    }
}

#[tokio::test(start_paused = true)]
async fn reloaded_page_inherits_the_login_only_with_trusted_reloads() {
    for (app, expected) in
        [(gate(Resume::default()), Value::Null), (gate(Resume::default().trust_reloads()), json!("ann"))]
    {
        let node = started(&app).await;
        let mut tab = logged_in(&node, "Me.login").await;
        tab.load(&node, guest()).await;
        assert_eq!(tab.me().await["uid"], expected);
    }
}

#[tokio::test(start_paused = true)]
async fn recheck_ends_connected_and_detached_sessions_and_spares_the_next_login() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = logged_in(&node, "Me.login").await;
    logged_in(&node, "Me.login").await.disconnect().await;

    assert_eq!(node.users().recheck("ann").await.unwrap().count, 2);
    assert_eq!(
        tab.kick().await.unwrap(),
        json!({ "away_ms": 0, "code": "relogin", "reason": "log in again" })
    );

    let mut next = logged_in(&node, "Me.login").await;
    assert_eq!(outcome(&next.connect(&node, guest()).await), ["resumed", ""]);
    assert_eq!(node.sessions().of_uid("ann").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn client_without_login_reports_keeps_its_session_after_a_second_login() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, guest()).await;
    tab.request("Me.login", json!("ann")).await;

    assert_eq!(tab.request("Me.login", json!("bob")).await["code"], 409);
    assert_eq!(tab.me().await["uid"], "ann");
    assert_eq!(tab.pushes, []);
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn backend_runs_the_call_behind_another_users_login_only_for_a_client_without_login_reports() {
    let mut cluster = gates::two_gates(|| gate(Resume::default())).await;
    let (sender, mut buyers) = tokio::sync::mpsc::channel(2);
    let buy = move |session: Session| {
        sender.try_send(session.uid()).unwrap();
        async { Ok(()) }
    };
    let backend = App::for_tests().route("Far.login", log_in).route("Far.buy", buy);
    cluster.start("backend", backend).await.unwrap();

    for (mut tab, expected) in [(Tab::newest(), None), (Tab::new(), Some("ann"))] {
        tab.connect(cluster.node("one"), guest()).await;
        tab.request("Far.login", json!("ann")).await;

        tab.send_request(2, "Far.login", json!("bob")).await;
        tab.send_request(3, "Far.buy", Value::Null).await;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(buyers.try_recv().ok().flatten().as_deref(), expected);
    }
}
