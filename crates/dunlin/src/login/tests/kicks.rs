//! Kicks that clients miss while they are away.

use super::*;
use crate::login::Logins;

fn patient() -> Resume {
    Resume::default().grace(Duration::from_secs(300))
}

#[tokio::test(start_paused = true)]
async fn kick_is_remembered_with_its_reason_for_the_whole_grace_period() {
    let app = gate(patient());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, named("ann")).await;
    tab.disconnect().await;
    session_of(&node, "ann").kick("cheating").unwrap();
    sleep(Duration::from_secs(295)).await;
    let response = tab.connect(&node, named("ann")).await;
    assert_eq!((&response["code"], outcome(&response)), (&json!(410), ["ended", "kicked"]));
    assert_eq!(response["sys"]["resume"]["kick"], json!({ "reason": "cheating" }));

    let response = tab.load(&node, named("bob")).await;
    assert_eq!(outcome(&response), ["new", "unknown"], "the next page is a login of its own");
    assert!(!response.to_string().contains("cheating"));
}

#[tokio::test(start_paused = true)]
async fn replaced_client_is_notified_after_its_successor_has_ended_and_a_reload_logs_in() {
    let app = gate(patient()).logins(Logins::newest_wins());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, named("ann")).await;
    tab.disconnect().await;
    let _phone = Tab::open(&node, named("ann")).await;
    session_of(&node, "ann").close().unwrap();
    sleep(Duration::from_secs(200)).await;
    let response = tab.connect(&node, named("ann")).await;
    assert_eq!(
        response["sys"]["resume"]["kick"],
        json!({ "code": "replaced", "reason": "logged in elsewhere" })
    );

    let mut phone = Tab::open(&node, named("ann")).await;
    assert_eq!(tab.load(&node, named("ann")).await["code"], 200);
    assert_eq!(phone.kick().await.unwrap()["code"], "replaced");
}

#[tokio::test(start_paused = true)]
async fn replaced_client_is_notified_while_its_last_call_still_runs() {
    let slow = |session: Session| async move {
        session.push_raw("onBegun", "0")?;
        sleep(Duration::from_secs(5)).await;
        Ok(())
    };
    let app = gate(patient()).logins(Logins::newest_wins().without_waiting()).route("Me.slow", slow);
    let node = started(&app).await;
    let mut tab = Tab::open(&node, named("ann")).await;
    timeout(Duration::from_secs(1), tab.request("Me.slow", Value::Null)).await.unwrap_err();
    let _phone = Tab::open(&node, named("ann")).await;
    assert_eq!(outcome(&tab.connect(&node, named("ann")).await), ["ended", "replaced"]);
}
