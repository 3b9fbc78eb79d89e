//! Logins that expire, and kicks with their codes.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use dunlin_client::ClientBuilder;
use dunlin_wire::PacketKind;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::script::Gate;

fn with_tokens(builder: ClientBuilder) -> ClientBuilder {
    let count = AtomicU32::new(1);
    builder.user_with(move || std::future::ready(Ok(json!(count.fetch_add(1, Ordering::Relaxed)))))
}

fn expired() -> Value {
    json!({ "code": "expired", "reason": "the login has expired" })
}

fn ended(kick: &Value) -> Value {
    json!({ "code": 410, "sys": { "resume": { "outcome": "ended", "reason": "kicked", "kick": kick } } })
}

#[tokio::test(start_paused = true)]
async fn login_is_renewed_with_fresh_data_until_it_is_extended_or_rejected() {
    let (mut gate, _client) = Gate::connect(with_tokens).await;
    assert!(gate.hello["sys"]["caps"].as_array().unwrap().contains(&json!("renew/1")));
    let renewal = |user: u32| json!({ "sys": { "caps": ["user/1", "user/2"] }, "user": user });
    let began = Instant::now();
    gate.push("$login.expires", json!({ "in_ms": 16_000 })).await;
    let call = gate.respond(json!({})).await;
    assert_eq!((call.route.as_str(), call.body), ("$login.refresh", renewal(2)));
    assert_eq!(began.elapsed(), Duration::from_secs(8));
    gate.reject(503, "busy").await;
    assert_eq!(gate.respond(json!({})).await.body, renewal(4));
    gate.push("$login.expires", json!({ "in_ms": null })).await;
    assert!(gate.call().await.is_none());
    gate.push("$login.expires", json!({ "in_ms": 16_000 })).await;
    gate.reject(403, "banned").await;
    assert!(gate.call().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn client_that_can_get_a_token_logs_in_again_after_its_login_has_expired() {
    let (mut gate, client) = Gate::connect(with_tokens).await;
    gate.send(PacketKind::Kick, expired()).await;
    gate.welcome(json!({})).await;
    assert_eq!((&gate.hello["user"], gate.hello["sys"].get("resume")), (&json!(2), None));
    gate.cut().await;
    gate.accept(ended(&expired())).await;
    gate.welcome(json!({})).await;
    let (response, _) = tokio::join!(client.request::<_, u32>("Game.score", &()), gate.respond(json!(7)));
    assert_eq!((response.unwrap(), client.kick_code()), (7, None));
}
