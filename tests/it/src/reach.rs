//! Broadcasts to all nodes in an application that has a login layer.

use std::time::Duration;

use dunlin::service::from_fn;
use dunlin::{App, Event, Groups, Session, TestCluster};
use serde::Serialize;

use crate::variants::logged_in;

#[derive(Serialize, Event)]
#[event("onNews")]
struct News(u32);

#[tokio::test(start_paused = true)]
async fn a_broadcast_bypasses_a_login_layer() {
    let mut cluster = TestCluster::new();
    for name in ["a", "b"] {
        let app = App::for_tests().layer(from_fn(logged_in));
        let app = app.route("Login.in", |session: Session, groups: Groups| async move {
            session.bind("ann").await?;
            Ok(groups.group("news").add(&session)?)
        });
        cluster.start(name, app).await.unwrap();
    }
    let ann = cluster.connect("a").await.unwrap();
    ann.request::<()>("Login.in", ()).await.unwrap();

    cluster.node("b").groups().group("news").broadcast(&News(1)).unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;

    assert!(ann.try_push().is_some());
}
