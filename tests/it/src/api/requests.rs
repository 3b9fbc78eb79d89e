//! Requests as sent by web frameworks' libraries.

use serde_json::json;

use crate::api::rig::{Rig, gate};

#[tokio::test]
async fn null_and_empty_values_are_unset_and_whole_numbers_are_ids() {
    let rig = Rig::start(&["one"], gate).await;
    let (client, session) = rig.client("one", "42").await;
    let session: u64 = session.parse().unwrap();
    for (push, queued) in [
        (json!({ "event": "number", "user": 42, "id": 7, "except": null }), 1),
        (json!({ "event": "number", "user": "42", "id": "7" }), 1),
        (
            json!({ "event": "go", "user": "42", "group": "", "users": null, "session": "", "all": false, "id": "" }),
            1,
        ),
        (
            json!({ "event": "java", "session": session, "users": [], "groups": [], "except": [], "id": "" }),
            1,
        ),
        (json!({ "event": "twice", "users": [42, "42"] }), 1),
        (json!({ "event": "none", "users": [] }), 0),
    ] {
        let response = rig.post(0, "push", push.clone()).await;
        assert_eq!(response, (200, json!({ "queued": queued, "refused": 0 })), "{push}");
    }
    assert_eq!(rig.events(&[&client]).await, [["number", "go", "java", "twice"]]);
    rig.post(0, "push", json!({ "event": "e", "user": 42, "body": [1], "body_base64": "" })).await;
    assert_eq!(client.next_push().await.unwrap().body, "[1]");
    for list in [json!([]), json!(null), json!({ "user": "", "group": null, "after": "", "limit": null })] {
        assert_eq!(rig.post(0, "sessions", list).await.1["sessions"][0]["uid"], "42");
    }
    assert_eq!(rig.post(0, "kick", json!({ "user": 42, "reason": null })).await.1["count"], 1);
}

#[tokio::test]
async fn empty_idempotency_key_is_no_id() {
    let rig = Rig::start(&["one"], gate).await;
    let key = format!("Bearer {}", rig.key);
    for number in [1, 2] {
        let call = json!({ "route": "Shop.twice", "body": number });
        let response =
            rig.post_with(0, "call", &[("authorization", &key), ("idempotency-key", "")], call).await;
        assert_eq!(response, (200, json!(2 * number)));
    }
}

#[tokio::test]
async fn empty_receiver_or_filter_that_stands_alone_selects_no_session() {
    let rig = Rig::start(&["one", "two"], gate).await;
    let (ann, _) = rig.client("two", "ann").await;
    let _guest = rig.cluster.connect("one").await.unwrap();
    let (unlisted, unchanged) = (json!({ "sessions": [] }), json!({ "count": 0 }));
    let unsent = json!({ "queued": 0, "refused": 0 });
    for (method, body, response) in [
        ("sessions", json!({ "user": "" }), &unlisted),
        ("sessions", json!({ "group": "", "limit": 5 }), &unlisted),
        ("sessions", json!({ "user": "", "group": null, "after": "1" }), &unlisted),
        ("push", json!({ "event": "e", "user": "" }), &unsent),
        ("push", json!({ "event": "e", "group": "", "id": 1 }), &unsent),
        ("kick", json!({ "user": "", "reason": "" }), &unchanged),
        ("join", json!({ "user": "", "group": "lake" }), &unchanged),
        ("leave", json!({ "user": "", "group": "pond" }), &unchanged),
        ("online", json!({ "users": ["", "ann"] }), &json!({ "users": { "": 0, "ann": 1 } })),
    ] {
        assert_eq!(rig.post(0, method, body.clone()).await, (200, response.clone()), "{method} {body}");
        let batch = rig.post(0, "batch", json!({ "commands": [{ method: body }] })).await;
        assert_eq!(batch, (200, json!({ "results": [response] })), "{method} {body}");
    }
    assert_eq!(rig.events(&[&ann]).await, [[""; 0]]);
    let (_, all) = rig.post(0, "sessions", json!({ "user": "", "group": "" })).await;
    assert_eq!(all["sessions"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn name_of_a_method_can_be_percent_encoded() {
    let rig = Rig::start(&["one"], gate).await;
    assert_eq!(rig.post(0, "%6fnline", json!({ "users": [] })).await, (200, json!({ "users": {} })));
    assert_eq!(rig.post(0, "%ff%2fonline", json!({ "users": [] })).await.0, 404);
}
