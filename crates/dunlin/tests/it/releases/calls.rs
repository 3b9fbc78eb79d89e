//! The server's own calls, which were like a client's before the defaults of 0.1.5.

use dunlin::Defaults::V0_1_5;
use dunlin::service::from_fn;
use dunlin::{Groups, Session};

use crate::variants::{Release, logged_in};

#[tokio::test(start_paused = true)]
async fn a_server_call_passes_the_layers_before_0_1_5() {
    for release in Release::all() {
        let app = release.app().layer(from_fn(logged_in)).route("Chat.ping", || async { Ok(()) });
        let node = app.local().await.unwrap();

        let code = node.cluster().call::<()>("Chat.ping", &()).await.err().map(|error| error.code());
        assert_eq!(code, release.predates(V0_1_5).then_some(401));
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_call_logs_in_and_joins_groups_before_0_1_5() {
    for release in Release::all() {
        let app = release.app().route("Me.try", |session: Session, groups: Groups| async move {
            Ok([session.bind("ann").await.is_ok(), groups.group("news").add(&session).is_ok()])
        });
        let node = app.local().await.unwrap();

        let outcomes: [bool; 2] = node.cluster().call("Me.try", &()).await.unwrap();
        assert_eq!(outcomes, [release.predates(V0_1_5); 2]);
    }
}
