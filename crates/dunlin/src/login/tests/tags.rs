//! The tags by which a client tells users apart.

use super::*;

const BOB_TAG: &str = "45fc6baea63d15dbe45f0e3d236e527488979a51";

#[tokio::test(start_paused = true)]
async fn tag_depends_only_on_the_user() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    for (user, expected) in [
        (named("ann"), ANN_TAG),
        (json!({ "name": "ann", "role": "admin" }), ANN_TAG),
        (named("bob"), BOB_TAG),
        (json!({ "guest": true }), ""),
    ] {
        assert_eq!(tag(&Tab::new().connect(&node, user).await), Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn client_receives_no_tag_until_it_adds_the_capability() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::new();
    tab.caps.retain(|cap| *cap != "user/1");
    assert_eq!(tag(&tab.connect(&node, json!({ "guest": true })).await), None);
    tab.renew(named("ann")).await;
    assert!(tab.pushes.is_empty());

    tab.caps.push("user/1");
    let response = tab.connect(&node, named("ann")).await;
    assert_eq!((outcome(&response), tag(&response)), (["resumed", ""], Some(ANN_TAG)));
}

#[tokio::test(start_paused = true)]
async fn reconnect_as_another_user_has_that_users_tag() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, named("ann")).await;
    assert_eq!(tag(&tab.connect(&node, named("bob")).await), Some(BOB_TAG));
}

#[tokio::test(start_paused = true)]
async fn login_by_a_handler_has_an_empty_tag() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "guest": true })).await;
    tab.request("Me.switch", json!("ann")).await;

    let response = tab.connect(&node, json!({ "guest": true })).await;
    assert_eq!((outcome(&response), tag(&response)), (["resumed", ""], Some("")));
}

#[tokio::test(start_paused = true)]
async fn renewal_pushes_only_a_changed_tag_and_before_its_response() {
    let app = gate(Resume::default());
    let node = started(&app).await;
    let mut tab = Tab::open(&node, json!({ "guest": true })).await;
    for name in ["ann", "ann", "bob"] {
        tab.request("$login.refresh", json!({ "sys": { "caps": ["user/1"] }, "user": named(name) })).await;
        assert_eq!(tab.pushes, [("$login.user".to_owned(), json!({ "user_tag": ANN_TAG }))]);
    }
}
