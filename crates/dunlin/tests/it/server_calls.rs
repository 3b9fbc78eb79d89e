//! The server's own calls, which have no client.

use dunlin::service::from_fn;
use dunlin::{App, Groups, Session};

use crate::variants::logged_in;

#[tokio::test(start_paused = true)]
async fn a_server_call_skips_the_layers() {
    let app = App::for_tests().layer(from_fn(logged_in)).route("Chat.ping", || async { Ok("pong") });
    let node = app.local().await.unwrap();

    assert_eq!(node.cluster().call::<String>("Chat.ping", &()).await.unwrap(), "pong");
}

#[tokio::test(start_paused = true)]
async fn a_server_call_can_neither_log_in_nor_join_a_group() {
    let app = App::for_tests().route("Me.try", |session: Session, groups: Groups| async move {
        Ok([session.bind("ann").await.is_ok(), groups.group("news").add(&session).is_ok()])
    });
    let node = app.local().await.unwrap();

    let outcomes: [bool; 2] = node.cluster().call("Me.try", &()).await.unwrap();
    assert_eq!(outcomes, [false; 2]);
}
