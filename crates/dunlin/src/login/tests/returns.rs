//! Reloaded pages and reconnecting clients that present a session's token.

use std::sync::atomic::{AtomicU32, Ordering};

use super::*;
use crate::login::Logins;

#[tokio::test(start_paused = true)]
async fn next_user_of_a_tab_gets_a_new_session_and_nothing_of_the_first() {
    for (next, uid) in [(named("bob"), json!("bob")), (json!({ "guest": true }), Value::Null)] {
        let app = gate(Resume::default());
        let node = started(&app).await;
        let mut tab = Tab::open(&node, json!({ "name": "ann", "role": "admin" })).await;
        let first = tab.me().await;
        tab.disconnect().await;
        let ann = session_of(&node, "ann");
        ann.push_raw("onSecret", "1").unwrap();
        let response = tab.load(&node, next).await;
        assert_eq!((outcome(&response), &response["user"]), (["new", "other_user"], &uid));
        let me = tab.me().await;
        assert!(me["id"] != first["id"] && me["uid"] == uid && me["role"].is_null(), "{me}");
        assert_eq!(tab.pushes, []);
        assert!(ann.is_detached() && !ann.is_closed() && role(&ann) == "admin");
    }
}

#[tokio::test(start_paused = true)]
async fn page_without_a_token_is_rejected_and_the_user_keeps_the_session() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, named("ann")).await;
    let before = tab.me().await;
    assert_eq!(tab.copy().connect(&node, Value::Null).await["code"], 401);
    assert_eq!(tab.me().await, before);
}

#[tokio::test(start_paused = true)]
async fn same_user_continues_with_the_claims_and_the_expiry_of_the_new_token() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "name": "ann", "role": "old", "secs": 10, "group": "all" })).await;
    let id = tab.me().await["id"].clone();
    let response = tab.load(&node, json!({ "name": "ann", "role": "new", "secs": 90, "group": "all" })).await;
    assert_eq!((outcome(&response), &response["user"]), (["gap", "reloaded"], &json!("ann")));
    assert_eq!(tab.expiries().await.last(), Some(&Some(90)));
    sleep(Duration::from_secs(20)).await;
    assert_eq!(tab.me().await, json!({ "id": id, "uid": "ann", "role": "new" }));
    assert_eq!(session_of(&node, "ann").shared::<String>("role").unwrap(), "new");
}

#[tokio::test(start_paused = true)]
async fn login_by_a_handler_survives_a_reload_unless_the_page_names_another_user() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "guest": true })).await;
    tab.request("Me.switch", json!("ann")).await;
    assert_eq!(outcome(&tab.load(&node, json!({ "guest": true })).await), ["gap", "reloaded"]);
    assert_eq!(tab.me().await["uid"], "ann");
    assert_eq!(outcome(&tab.load(&node, named("bob")).await), ["new", "other_user"]);
}

#[tokio::test(start_paused = true)]
async fn reload_does_not_start_the_timers_of_a_validator_again() {
    let ticks = Arc::new(AtomicU32::new(0));
    let counted = ticks.clone();
    let app = gate(Resume::default()).validate(move |session, _| {
        let counted = counted.clone();
        let tick = || async move {
            counted.fetch_add(1, Ordering::Relaxed);
        };
        session.timers().after(Duration::from_secs(5), tick).unwrap();
        async { Ok(Admitted::new()) }
    });
    let node = started(&app).await;
    let mut tab = Tab::open(&node, named("ann")).await;
    assert_eq!(outcome(&tab.load(&node, named("ann")).await), ["gap", "reloaded"]);
    sleep(Duration::from_secs(10)).await;
    assert_eq!(ticks.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn reconnect_as_another_user_gets_a_new_session_and_does_not_learn_the_first_user() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, named("ann")).await;
    let response = tab.connect(&node, named("bob")).await;
    assert_eq!(outcome(&response), ["new", "other_user"]);
    assert!(!response["user"].to_string().contains("ann"));
}

#[tokio::test(start_paused = true)]
async fn rejected_reload_does_not_extend_the_session() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "name": "ann", "role": "user", "secs": 3 })).await;
    let session = session_of(&node, "ann");
    assert_eq!(tab.load(&node, json!({ "name": "ann", "role": "banned", "secs": 3600 })).await["code"], 403);
    assert!(role(&session) == "user" && !session.is_closed());
    sleep(Duration::from_secs(4)).await;
    assert!(session.is_closed());
}

#[tokio::test(start_paused = true)]
async fn manual_login_takes_over_at_any_attempt_and_a_reconnect_does_not() {
    let app = gate(Resume::default()).logins(Logins::newest_wins());
    let node = started(&app).await;
    let mut phone = Tab::open(&node, named("ann")).await;
    let mut tablet = Tab::new();
    assert_eq!(tablet.connect(&node, Value::Null).await["code"], 401);
    assert_eq!(tablet.connect(&node, named("ann")).await["code"], 200);
    assert_eq!(phone.kick().await.unwrap()["code"], "replaced");
    phone.token = Value::Null;
    assert_eq!(phone.connect(&node, named("ann")).await["code"], 409);
    assert_eq!(tablet.me().await["uid"], "ann");
}

#[tokio::test(start_paused = true)]
async fn manual_login_replaces_an_earlier_session_of_the_same_client() {
    let app = gate(Resume::default()).logins(Logins::newest_wins());
    let node = started(&app).await;
    let mut tab = Tab { connection: 4, was_admitted: true, ..Tab::new() };
    assert_eq!(tab.connect(&node, named("ann")).await["code"], 200);
    let mut page = Tab { token: Value::Null, ..tab.copy() };
    assert_eq!(page.connect(&node, named("ann")).await["code"], 200);
    assert_eq!(tab.kick().await.unwrap()["code"], "replaced");
}
