//! Broadcasts to all nodes in an application that has a login layer.

use std::time::Duration;

use dunlin::service::from_fn;
use dunlin::{App, Event, Groups, Session, TestCluster};
use dunlin_reach::{Clients, reachable};
use serde::Serialize;

use crate::bridge::rig::Log;
use crate::variants::logged_in;

#[derive(Serialize, Event)]
#[event("onNews")]
struct News(u32);

#[tokio::test(start_paused = true)]
async fn a_broadcast_bypasses_a_login_layer() {
    let log = Log::begin();
    let mut cluster = TestCluster::new();
    for name in ["a", "b"] {
        let app = reachable(App::for_tests()).layer(from_fn(logged_in));
        let app = app.route("Login.in", |session: Session, groups: Groups| async move {
            session.bind("ann").await?;
            Ok(groups.group("news").add(&session)?)
        });
        cluster.start(name, app).await.unwrap();
    }
    let ann = cluster.connect("a").await.unwrap();
    ann.request::<()>("Login.in", ()).await.unwrap();

    cluster.node("b").extract::<Clients>().unwrap().broadcast("news", &News(1)).unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;

    assert!(ann.try_push().is_some());
    assert_eq!(log.lines("rejected a broadcast"), [""; 0]);
}
