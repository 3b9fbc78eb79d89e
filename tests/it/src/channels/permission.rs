//! Who may subscribe and send, and the removal of a user.

use dunlin::{Error, Result, Session};
use dunlin_channels::{ChannelRules, Grant};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::channels::support::{HOUR, Member, channels, chat, pause, publish};

/// Does what the client's `data` says.
async fn as_asked(_: Session, _: String, data: Value) -> Result<Grant> {
    pause(data["wait"].as_f64().unwrap_or(0.0)).await;
    if data["refuse"] == true {
        Err(Error::forbidden("no"))
    } else {
        Ok(Grant::new().may_send(data["send"] == true))
    }
}

/// Asserts that a client can neither read nor change `chat:pond`.
pub(crate) async fn assert_is_outside(member: &mut Member) {
    assert_eq!(member.items().await, [0; 0]);
    for method in ["history", "members", "set_info", "send", "pass", "unsubscribe", "$sync"] {
        let payload = json!({"room": "pond", "info": {}, "event": "onLine"});
        assert_eq!(member.call(method, payload).await, Err(409), "{method}");
    }
    let internal = "publish publish_many read_history read_members position append remove log_out erase pass_on granted grant_info expel reload";
    for method in internal.split(' ') {
        assert_eq!(member.call(method, json!({})).await, Err(404), "{method}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_rules_admit_anyone_users_or_the_owner() {
    let rules = [
        (ChannelRules::anyone(), [None, None, None]),
        (ChannelRules::users(), [Some(401), None, None]),
        (ChannelRules::owner(), [Some(401), Some(403), None]),
    ];
    for (rules, codes) in rules {
        let node = chat(rules).local().await.unwrap();
        for (uid, code) in ["", "bob", "ann"].into_iter().zip(codes) {
            let member = Member::connect(&node, uid, false).await;
            assert_eq!(member.call("subscribe", json!({"key": "ann"})).await.err(), code);
            pause(0.1).await;
            assert_eq!(
                node.open_rooms().len(),
                usize::from(code.is_none()),
                "a refused client leaves a channel behind"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_or_removed_client_gets_no_item_history_or_presence() {
    let node = chat(ChannelRules::allow(as_asked).history(9, HOUR).presence()).local().await.unwrap();
    let (mut ann, mut bob) = (Member::subscribed(&node, "ann").await, Member::subscribed(&node, "bob").await);
    let mut eve = Member::connect(&node, "eve", false).await;
    assert_eq!(eve.call("subscribe", json!({"data": {"refuse": true}})).await, Err(403));
    assert_eq!(channels(&node).remove("chat:pond", "bob").await.unwrap().count, 1);
    assert_eq!(channels(&node).remove("chat:lake", "bob").await.unwrap().count, 0);
    assert_eq!(bob.pushed("$channel.removed").await, [json!({"channel": "chat:pond"})]);
    publish(&node, [1]).await;
    assert_eq!(ann.items().await, [1]);
    assert_is_outside(&mut bob).await;
    assert_is_outside(&mut eve).await;
    assert_eq!(ann.call("members", json!({})).await.unwrap(), json!({"members": {"ann": {}}, "count": 1}));
}

#[tokio::test(start_paused = true)]
async fn a_slow_check_delays_no_member_and_does_not_outlast_a_removal() {
    let node = chat(ChannelRules::allow(as_asked)).local().await.unwrap();
    let (mut ann, bob) = (Member::subscribed(&node, "ann").await, Member::connect(&node, "bob", false).await);
    let meanwhile = async {
        pause(1.0).await;
        let began = Instant::now();
        publish(&node, [1]).await;
        assert!(ann.items().await == [1] && began.elapsed().as_secs() == 0);
        channels(&node).remove("chat:pond", "bob").await.unwrap();
    };
    let (response, ()) = tokio::join!(bob.call("subscribe", json!({"data": {"wait": 4}})), meanwhile);
    assert_eq!(response, Err(503));
    bob.call("subscribe", json!({})).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_a_permitted_user_sends_and_the_item_names_that_user() {
    let node = chat(ChannelRules::allow(as_asked)).local().await.unwrap();
    let mut reader = Member::subscribed(&node, "bob").await;
    let line = json!({"event": "onLine", "body": {"text": "hi"}, "from": "bob"});
    assert_eq!(reader.call("send", line.clone()).await, Err(403));
    for (uid, code) in [("", Some(401)), ("ann", None)] {
        let sender = Member::connect(&node, uid, false).await;
        sender.call("subscribe", json!({"data": {"send": true}})).await.unwrap();
        assert_eq!(sender.call("send", line.clone()).await.err(), code);
        assert_eq!(sender.call("send", json!({"event": ""})).await.err(), code.or(Some(400)));
    }
    let former = Member::connect(&node, "eve", false).await;
    former.call("subscribe", json!({"data": {"send": true}})).await.unwrap();
    node.users().sessions("eve")[0].unbind();
    assert_eq!(former.call("send", line.clone()).await, Err(409));
    let items = reader.pushed("$channel.item").await;
    assert_eq!((items.len(), &items[0]["from"], &items[0]["body"]), (1, &json!("ann"), &line["body"]));
}
