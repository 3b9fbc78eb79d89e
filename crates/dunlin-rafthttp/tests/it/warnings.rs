//! The transport tells an application what it has forgotten, without flooding the log.

use dunlin_rafthttp::MemberId;
use dunlin_rafthttp::raftpb::MessageType;
use tempfile::NamedTempFile;
use tokio::time::timeout;
use tracing::subscriber::NoSubscriber;

use crate::members::{Call, Member, PATIENCE, message};

#[tokio::test]
async fn missing_urls_and_peers_are_logged_with_their_fix() {
    // With a single dispatcher, another test's thread could cache an event as disabled for all threads.
    let _second = tracing::Dispatch::new(NoSubscriber::new());
    let log = NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish();
    let _guard = tracing::subscriber::set_default(subscriber);
    let count = |text| std::fs::read_to_string(log.path()).unwrap().matches(text).count();

    let mut one = Member::start(1).await;
    let three = Member::start(3).await;
    let two = Member::start_with(2, |builder| builder.urls([three.url.as_str()]).unwrap()).await;
    assert_eq!(count("advertises no URLs"), 2);

    let heartbeats = |count| vec![message(MessageType::Heartbeat); count];
    one.transport.send(heartbeats(10));
    assert_eq!(count("call `Transport::add_peer`"), 0);
    one.transport.send(heartbeats(200));
    assert!((1..50).contains(&count("call `Transport::add_peer`")));

    // Member 2 is in a group, but has missed the addition of member 1.
    two.transport.add_peer(MemberId(3), [three.url.as_str()]).unwrap();
    one.transport.add_peer(MemberId(2), [two.url.as_str()]).unwrap();
    for _ in 0..50 {
        one.transport.send(heartbeats(1));
        assert_eq!(
            timeout(PATIENCE, one.received.recv()).await.unwrap(),
            Some(Call::Unreachable(MemberId(2)))
        );
    }
    assert!((1..50).contains(&count("a new member must advertise its URLs")));
}
