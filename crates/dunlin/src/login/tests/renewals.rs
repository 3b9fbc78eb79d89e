//! Logins that expire, and their renewals.

use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::*;

#[tokio::test(start_paused = true)]
async fn every_validator_decides_on_a_client() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    assert_eq!(Tab::new().connect(&node, Value::Null).await["code"], 401);
    assert_eq!(Tab::new().connect(&node, json!({ "name": "ann", "role": "banned" })).await["code"], 403);
}

#[tokio::test(start_paused = true)]
async fn rejected_renewal_changes_nothing() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let begin = Instant::now();
    let mut tab = Tab::open(&node, json!({ "name": "ann", "role": "user", "secs": 3 })).await;
    let rejected =
        tab.renew(json!({ "name": "ann", "role": "banned", "secs": 3600, "group": "staff" })).await;
    assert_eq!((&rejected["code"], &tab.me().await["role"]), (&json!(403), &json!("user")));
    assert_eq!(session_of(&node, "ann").shared::<String>("role").unwrap(), "user");
    assert_eq!((node.groups().group("staff").local().count(), tab.expiries().await), (0, vec![Some(3)]));
    assert_eq!(tab.kick().await.unwrap(), json!({ "code": "expired", "reason": "the login has expired" }));
    assert!(begin.elapsed() < Duration::from_secs(4));
}

#[tokio::test(start_paused = true)]
async fn rejected_renewal_does_not_log_a_guest_in_and_an_admitted_one_does() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "guest": true })).await;
    assert_eq!(tab.renew(json!({ "name": "ann", "role": "banned" })).await["code"], 403);
    assert!(tab.me().await["uid"].is_null());
    assert_eq!(tab.renew(json!({ "name": "ann", "group": "staff" })).await, "ann");
    assert!(node.groups().group("staff").local().contains(&session_of(&node, "ann")));
}

#[tokio::test(start_paused = true)]
async fn other_tasks_do_not_see_a_renewal_before_the_last_validator_has_admitted_it() {
    let permits = Arc::new(Semaphore::new(1));
    let awaited = permits.clone();
    let app = gate(Resume::default()).validate(move |_, _| {
        let awaited = awaited.clone();
        async move {
            awaited.acquire().await.unwrap().forget();
            Ok(Admitted::new())
        }
    });
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "name": "ann", "role": "user" })).await;
    let session = session_of(&node, "ann");
    let meanwhile = async {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(role(&session), "user");
        session.share("score", &7).unwrap();
        permits.add_permits(1);
    };
    tokio::join!(tab.renew(json!({ "name": "ann", "role": "admin" })), meanwhile);
    assert_eq!(role(&session), "admin");
    assert_eq!(json!(session.shared_values()), json!({ "role": "admin", "score": 7 }));
}

#[tokio::test(start_paused = true)]
async fn renewal_does_not_wait_for_a_slow_call() {
    let app = gate(Resume::default()).route("Me.nap", || async {
        sleep(Duration::from_secs(8)).await;
        Ok("rested")
    });
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "name": "ann", "secs": 3 })).await;
    assert!(timeout(Duration::from_secs(1), tab.request("Me.nap", Value::Null)).await.is_err());
    assert_eq!(tab.renew(json!({ "name": "ann", "secs": 60 })).await, "ann");
    assert_eq!(tab.me().await, "rested", "the next answer is that of the slow call");
}

#[tokio::test(start_paused = true)]
async fn client_gets_the_remaining_time_after_its_handshake_a_renewal_and_a_return() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "name": "ann", "secs": 20 })).await;
    assert_eq!(tab.expiries().await, [Some(20)]);
    tab.renew(json!({ "name": "ann", "secs": 50 })).await;
    assert_eq!(tab.expiries().await, [Some(50)]);
    tab.disconnect().await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(outcome(&tab.connect(&node, json!({ "name": "ann", "secs": 50 })).await), ["resumed", ""]);
    assert_eq!(tab.expiries().await, [Some(20)]);
    assert_eq!(Tab::open(&node, named("bob")).await.expiries().await, []);
}

#[tokio::test(start_paused = true)]
async fn unbind_ends_the_claims_and_the_expiry_of_the_login() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "name": "ann", "role": "admin", "secs": 3 })).await;
    tab.request("Me.switch", json!("bob")).await;
    assert_eq!(tab.expiries().await, [Some(3), None]);
    sleep(Duration::from_secs(10)).await;
    let me = tab.me().await;
    assert_eq!((&me["uid"], &me["role"]), (&json!("bob"), &Value::Null));
}
