//! Rechecks that meet a failure: a gate that is cut off or replaced, or a login route that is slow or down.

use std::sync::atomic::Ordering;

use super::gates::two_gates;
use super::grid::{Credential, Site};
use super::*;
use crate::session::CloseReason;

async fn signed_in(site: &Site, node: &Node, kind: Credential) -> (Tab, Value) {
    let mut tab = Tab::newest();
    let user = site.sign_in(&mut tab, kind, Some("ann"));
    assert_eq!(tab.connect(node, user.clone()).await["code"], 200);
    (tab, user)
}

#[tokio::test(start_paused = true)]
async fn session_waits_while_the_login_route_is_down_and_ends_with_a_rejection() {
    let site = Arc::<Site>::default();
    let app = site.app();
    let node = started(&app).await;
    let (mut tab, user) = signed_in(&site, &node, Credential::StoredCookie).await;
    let session = session_of(&node, "ann");

    assert_eq!(node.users().recheck("ann").await.unwrap().count, 1);
    let kick = json!({ "away_ms": 0, "code": "recheck", "reason": "prove the login again", "resume": true });
    assert_eq!(tab.kick().await, Some(kick));

    site.is_down.store(true, Ordering::Relaxed);
    assert_eq!(tab.connect(&node, user.clone()).await["code"], 502);
    assert!(session.is_detached() && !session.is_closed());

    site.is_down.store(false, Ordering::Relaxed);
    site.revoke_all();
    assert_eq!(tab.connect(&node, user).await["code"], 401);
    assert_eq!(session.close_reason(), Some(CloseReason::Relogin));
}

#[tokio::test(start_paused = true)]
async fn login_that_the_app_approved_just_before_the_logout_does_not_count() {
    let site = Arc::<Site>::default();
    let app = site.app();
    let node = started(&app).await;
    let (returning, _) = signed_in(&site, &node, Credential::OpaqueToken).await;

    for mut tab in [returning, Tab::newest()] {
        let user = site.sign_in(&mut tab, Credential::OpaqueToken, Some("ann"));
        let log_out = async {
            sleep(Duration::from_millis(10)).await;
            site.revoke_all();
            node.users().recheck("ann").await.unwrap();
        };
        assert_eq!(tokio::join!(tab.connect(&node, user.clone()), log_out).0["code"], 503);
        assert_eq!(tab.connect(&node, user).await["code"], 401);
    }
}

#[tokio::test(start_paused = true)]
async fn overtaken_login_that_may_have_replaced_a_session_receives_a_suspended_one() {
    let site = Arc::<Site>::default();
    let app = site.app().logins(crate::Logins::newest_wins());
    let node = started(&app).await;
    let mut tab = Tab::newest();
    let user = site.sign_in(&mut tab, Credential::OpaqueToken, Some("ann"));

    let log_out = async {
        sleep(Duration::from_millis(10)).await;
        site.revoke_all();
        node.users().recheck("ann").await.unwrap();
    };
    assert_eq!(tokio::join!(tab.connect(&node, user.clone()), log_out).0["code"], 200);
    assert_eq!(tab.kick().await.unwrap()["code"], "recheck");
    assert_eq!(tab.connect(&node, user).await["code"], 401);
}

#[tokio::test(start_paused = true)]
async fn session_takes_its_recheck_to_a_gate_that_has_missed_it() {
    let site = Arc::<Site>::default();
    let mut cluster = two_gates(|| site.app()).await;
    cluster.start("sender", site.app()).await.unwrap();
    let (mut tab, user) = signed_in(&site, cluster.node("one"), Credential::OpaqueToken).await;

    cluster.cut("sender", "two");
    cluster.cut_registry("two");
    site.revoke_all();
    let result = cluster.node("sender").users().recheck("ann").await.unwrap();
    assert_eq!((result.count, result.missing), (1, vec!["two".to_owned()]));
    assert_eq!(tab.connect(cluster.node("two"), user).await["code"], 401);
}

#[tokio::test(start_paused = true)]
async fn gate_that_returns_suspends_a_session_that_an_old_token_has_opened_meanwhile() {
    let site = Arc::<Site>::default();
    let cluster = two_gates(|| site.app()).await;
    let mut tab = Tab::newest();
    let old = site.sign_in(&mut tab, Credential::Jwt, Some("ann"));

    cluster.cut("one", "two");
    cluster.cut_registry("two");
    cluster.node("one").users().recheck("ann").await.unwrap();
    assert_eq!(tab.connect(cluster.node("two"), old.clone()).await["code"], 200);
    cluster.heal();
    assert_eq!(tab.kick().await.unwrap()["code"], "recheck");

    sleep(Duration::from_secs(4)).await;
    let rejection = tab.connect(cluster.node("two"), old).await;
    assert_eq!((&rejection["code"], &rejection["user"]), (&json!(401), &json!({ "reason": "stale_token" })));

    let fresh = site.sign_in(&mut tab, Credential::Jwt, Some("ann"));
    assert_eq!(outcome(&tab.connect(cluster.node("two"), fresh).await), ["resumed", ""]);
}

#[tokio::test(start_paused = true)]
async fn old_token_stays_rejected_after_all_nodes_were_replaced_twice() {
    let site = Arc::<Site>::default();
    let mut cluster = two_gates(|| site.app()).await;
    let old = site.sign_in(&mut Tab::newest(), Credential::Jwt, Some("ann"));
    cluster.node("one").users().recheck("ann").await.unwrap();
    cluster.kill("one");

    for (previous, next) in [("two", "three"), ("three", "four")] {
        sleep(Duration::from_secs(10)).await;
        cluster.start(next, site.app()).await.unwrap();
        sleep(Duration::from_secs(2)).await;
        cluster.stop(previous).await;
    }
    assert_eq!(Tab::newest().connect(cluster.node("four"), old).await["code"], 401);
}

#[tokio::test(start_paused = true)]
async fn recheck_works_with_a_client_without_login_reports() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, named("ann")).await;

    for (user, expected) in
        [(named("ann"), ["resumed", ""]), (json!({ "guest": true }), ["new", "other_user"])]
    {
        node.users().recheck("ann").await.unwrap();
        assert_eq!(tab.kick().await, None);
        assert_eq!(outcome(&tab.connect(&node, user).await), expected);
    }
}
