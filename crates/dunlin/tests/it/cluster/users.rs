//! Users on other gates.

use dunlin::{App, TestCluster};

use crate::users::{Whisper, chat};

#[tokio::test(start_paused = true)]
async fn a_backend_reaches_the_users_whose_calls_it_has_handled() {
    let mut cluster = TestCluster::new();
    cluster.start("back", chat()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let (ann, bob) = (cluster.connect("gate").await.unwrap(), cluster.connect("gate").await.unwrap());
    ann.request::<()>("Chat.join", &"ann").await.unwrap();
    assert_eq!(bob.request::<usize>("Chat.whisper", &("ann", "hi")).await.unwrap(), 1);
    assert_eq!(ann.expect::<Whisper>().await.unwrap().text, "hi");
}
