//! Calls of a client while it continues its session on another connection.

use std::time::Duration;

use dunlin_client::{RequestError, State};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::script::Gate;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn requests_that_were_given_up_are_not_sent_again() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let late = client.request_timeout::<_, ()>("Shop.late", &(), SECOND).await;
    assert!(matches!(late, Err(RequestError::TimedOut { .. })), "{late:?}");
    client.notify("Shop.note", &()).await.unwrap();
    timeout(SECOND, client.request::<_, ()>("Shop.cancelled", &())).await.unwrap_err();
    let serving = async {
        sleep(SECOND).await;
        gate.cut().await;
        gate.welcome(json!({ "outcome": "resumed", "received": 0 })).await;
        assert_eq!(gate.call().await.unwrap().route, "Shop.note");
        assert_eq!(gate.call().await.unwrap().route, "Shop.awaited");
        // The packets that were left out have no numbers.
        gate.cut().await;
        gate.welcome(json!({ "outcome": "resumed", "received": 1 })).await;
        assert_eq!(gate.answer(json!(7)).await.route, "Shop.awaited");
    };
    let (answer, ()) = tokio::join!(client.request::<_, u32>("Shop.awaited", &()), serving);
    assert_eq!(answer.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn notification_waits_while_the_session_may_continue() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    gate.cut().await;
    sleep(SECOND).await;
    assert!(matches!(client.state(), State::Reconnecting { .. }));
    client.notify("Game.move", &3).await.unwrap();
    gate.welcome(json!({ "outcome": "resumed" })).await;
    assert_eq!(gate.call().await.unwrap().body, 3);
}

#[tokio::test(start_paused = true)]
async fn empty_object_is_the_unit_value_and_no_other() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let (unit, _) = tokio::join!(client.request::<_, ()>("Game.pass", &()), gate.answer(json!({})));
    unit.unwrap();
    let (number, _) =
        tokio::join!(client.request::<_, Option<u32>>("Game.pass", &()), gate.answer(json!({})));
    assert!(matches!(number, Err(RequestError::Deserialize { .. })), "{number:?}");
}
