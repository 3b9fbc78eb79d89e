//! Tokens that a removal couldn't deny are rejected and logged.

use std::sync::Arc;
use std::time::Duration;

use dunlin::Node;
use dunlin_channels::ChannelRules;
use dunlin_client::RequestError;
use serde_json::{Value, json};

use crate::channels::logins::{by_token, chat, renew};
use crate::channels::support::{Member, channels, pause};
use crate::http_services::rig::Log;

const WARNING: &str = "a removal could not deny this token";

fn rules() -> ChannelRules {
    by_token().removal_lasts(Duration::from_secs(60))
}

fn now_s(node: &Node) -> u64 {
    channels(node).now_us().unwrap() / 1_000_000
}

/// Subscribes with these claims. A rejection is returned as `reason: message`.
async fn subscribe(node: &Arc<Node>, claims: &Value) -> Result<Member, String> {
    let ann = Member::connect(node, "ann", false).await;
    renew(&ann, json!({ "claims": claims })).await;

    match ann.client.request::<_, Value>("$channel:chat.subscribe", &json!({"key": "pond"})).await {
        Ok(_) => Ok(ann),
        Err(RequestError::Server(error)) if error.code == 403 => {
            Err(format!("{}: {}", json!(error.details)["reason"].as_str().unwrap(), error.message))
        }
        Err(other) => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn an_irrevocable_token_is_rejected_and_logged_once() {
    type ClaimsAt = fn(u64) -> Value;
    let cases: [(ClaimsAt, &str); 5] = [
        (|now| json!({"iat": now + 3_600, "exp": now + 3_660}), "in the future"),
        (|now| json!({"iat": now * 1_000, "exp": now + 60}), "in the future"),
        (|now| json!({"iat": now, "exp": now + 71}), "lifetime of 71 s"),
        (|now| json!({"exp": now + 3_600}), "lifetime"),
        (|now| json!({"iat": now - 71}), "its age"),
    ];
    for (claims_at, cause) in cases {
        let log = Log::begin();
        let node = chat(rules()).local().await.unwrap();
        let claims = claims_at(now_s(&node));

        for _ in 0..2 {
            let text = subscribe(&node, &claims).await.err().unwrap();
            assert!(text.starts_with("irrevocable_token:") && text.contains(cause), "{text}");
            assert!(channels(&node).failures()[0].cause.contains(cause));
        }

        let warnings = log.lines(WARNING);
        assert!(warnings.len() == 1 && warnings[0].contains(cause), "{claims}: {warnings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn ordinary_tokens_cookies_and_clock_skew_cause_no_rejection_or_warning() {
    let log = Log::begin();
    let node = chat(rules()).local().await.unwrap();
    let now = now_s(&node);
    for claims in [
        json!({}),
        json!({"exp": now + 70}),
        json!({"iat": now, "exp": now + 60}),
        json!({"iat": now + 10, "exp": now + 70}),
    ] {
        assert_eq!(subscribe(&node, &claims).await.err(), None, "{claims}");
    }

    let ahead = json!({"iat": now + 300, "exp": now + 360});
    for rules in [rules().leeway(Duration::from_secs(400)), rules().removal_lasts(Duration::ZERO)] {
        let node = chat(rules).local().await.unwrap();
        assert_eq!(subscribe(&node, &ahead).await.err(), None);
    }
    assert_eq!(log.lines(WARNING), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_removed_members_token_never_works_again_but_a_newer_one_does() {
    for skew_s in [-9, 0, 9] {
        let node = chat(rules()).local().await.unwrap();
        let issue = || {
            let now = now_s(&node).saturating_add_signed(skew_s);
            json!({"iat": now, "exp": now + 60})
        };
        let old = issue();
        let _ann = subscribe(&node, &old).await.unwrap();
        assert_eq!(channels(&node).remove("chat:pond", "ann").await.unwrap().count, 1);

        // This continues past the end of the token, of its leeway and of the removal.
        for step in 1..=30 {
            pause(3.0).await;
            assert!(subscribe(&node, &old).await.is_err(), "skew {skew_s}, step {step}");
            if step == 10 {
                assert_eq!(subscribe(&node, &issue()).await.err(), None, "skew {skew_s}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_removal_denies_an_unused_token_from_an_issuer_whose_clock_is_ahead() {
    for skew_s in [0, 5, 10] {
        let node = chat(rules()).local().await.unwrap();
        let issue = || json!({"iat": now_s(&node) + skew_s});
        let _ann = subscribe(&node, &issue()).await.unwrap();

        pause(20.0).await;
        let unused = issue();
        pause(2.0).await;
        channels(&node).remove("chat:pond", "ann").await.unwrap();
        pause(1.5).await;

        let rejection = subscribe(&node, &unused).await.err();
        assert!(rejection.is_some_and(|text| text.starts_with("removed:")), "skew {skew_s}");
        assert_eq!(subscribe(&node, &issue()).await.err(), None, "skew {skew_s}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrected_issuer_clock_stops_delaying_new_tokens() {
    let node = chat(rules()).local().await.unwrap();
    drop(subscribe(&node, &json!({"iat": now_s(&node) + 3})).await.unwrap());

    pause(3_000.0).await;
    channels(&node).remove("chat:pond", "ann").await.unwrap();
    pause(1.5).await;

    assert_eq!(subscribe(&node, &json!({"iat": now_s(&node)})).await.err(), None);
}
