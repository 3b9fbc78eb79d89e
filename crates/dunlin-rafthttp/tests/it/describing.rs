//! Asks members for their descriptions.

use bytes::Bytes;
use dunlin_rafthttp::raftpb::Message;
use dunlin_rafthttp::{ClusterId, GroupId, MemberId, ProcessError, Raft, SnapshotStatus, Transport};
use tokio::net::TcpListener;

use crate::members::Member;

struct Described;

impl Raft for Described {
    async fn process(&self, _message: Message) -> Result<(), ProcessError> {
        Ok(())
    }

    fn is_id_removed(&self, _id: MemberId) -> bool {
        false
    }

    fn report_unreachable(&self, _id: MemberId) {}

    fn report_snapshot(&self, _id: MemberId, _status: SnapshotStatus) {}

    fn describe_member(&self) -> Option<Bytes> {
        Some("here".into())
    }
}

/// Starts member 2 in group 2 of a cluster, and returns it with its URL.
async fn described(cluster: u64) -> (Transport, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let builder = Transport::builder(MemberId(2), ClusterId(cluster)).group(GroupId::new(2));
    let transport = builder.plain_text().start(Described).unwrap();
    let serving = transport.clone();
    tokio::spawn(async move { serving.serve(listener, std::future::pending()).await });
    (transport, url)
}

#[tokio::test]
async fn a_member_describes_itself_to_another_group_without_taking_it_for_a_caller() {
    let asking = Member::start_with(1, |builder| {
        builder.group(GroupId::new(1)).urls(["http://127.0.0.1:2380"]).unwrap()
    })
    .await;
    let (asked, url) = described(0x1000).await;
    let client = asking.transport.member_client(MemberId(2), [url.as_str()]).unwrap();
    assert_eq!(client.describe().await.unwrap().unwrap(), "here");
    assert_eq!((asked.remotes(), asked.received_from()), (vec![], vec![]));
}

#[tokio::test]
async fn another_cluster_gets_no_description_and_a_plain_raft_has_none() {
    let (asking, plain) = (Member::start(1).await, Member::start(2).await);
    let client = asking.transport.member_client(MemberId(2), [plain.url.as_str()]).unwrap();
    assert_eq!(client.describe().await.unwrap(), None);

    let (_foreign, url) = described(7).await;
    let client = asking.transport.member_client(MemberId(2), [url.as_str()]).unwrap();
    assert_eq!(client.describe().await.unwrap_err().to_string(), "the peer belongs to another cluster");
}

#[tokio::test]
async fn a_client_fails_over_to_the_next_url_and_stays_there() {
    let asking = Member::start(1).await;
    let (_asked, url) = described(0x1000).await;
    let dead = format!("http://{}", dunlin_test_ports::reserve().unwrap());
    let client = asking.transport.member_client(MemberId(2), [dead.as_str(), url.as_str()]).unwrap();
    // The URLs are sorted, so the first attempt may use either.
    client.describe().await.ok();
    for _ in 0..3 {
        assert!(client.describe().await.unwrap().is_some());
    }
}
