//! A user without a token, who was removed from a tenant and is invited back.

use std::time::Duration;

use dunlin::{Admitted, App, Claims, ClientConfig, LocalClient, TestCluster};
use dunlin_channels::{ChannelRules, WithChannels as _};
use serde_json::{Value, json};

use crate::channels::support::{channels, pause};

async fn may_subscribe(client: &LocalClient) -> bool {
    client.request::<Value>("$channel:org.subscribe", json!({ "key": "acme/issues" })).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn only_a_later_login_that_names_the_tenant_lifts_a_removal() {
    let gate = App::for_tests().validate(|session, handshake| async move {
        let values = handshake.user.as_object().unwrap();
        session.bind("ann").await?;
        session.share_all(values).unwrap();
        session.set(Claims::from(values.clone()));
        Ok(Admitted::new())
    });
    let rules = ChannelRules::matching(&["org:{attributes.orgs}/*"]).unwrap();
    let host = App::for_tests().channels("org", rules.removal_lasts(Duration::from_secs(3_600)));

    let mut cluster = TestCluster::new();
    cluster.start("host", host).await.unwrap();
    cluster.start("gate", gate).await.unwrap();
    cluster.settle().await;
    let connect = |user| cluster.node("gate").connect_with(ClientConfig { user, ..ClientConfig::default() });

    let ann = connect(json!({ "orgs": ["acme"], "theme": "dark" })).await.unwrap();
    assert!(may_subscribe(&ann).await);
    pause(1.0).await;
    channels(cluster.node("host")).remove("org:acme/*", "ann").await.unwrap();
    pause(60.0).await;
    assert!(!may_subscribe(&ann).await);

    // The first reply omits the attribute, so the session keeps the old one.
    for (user, expected) in [(json!({}), false), (json!({ "orgs": ["acme"] }), true)] {
        ann.request::<Value>("$login.refresh", json!({ "user": user })).await.unwrap();
        assert_eq!(may_subscribe(&ann).await, expected);
    }
    assert!(may_subscribe(&connect(json!({ "orgs": ["acme"] })).await.unwrap()).await);

    let undated_token = connect(json!({ "orgs": ["acme"], "exp": 1 })).await.unwrap();
    assert!(!may_subscribe(&undated_token).await);
}
