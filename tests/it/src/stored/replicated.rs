//! The directories of a `dunlin-replicated` group.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin_replicated::{Entry, Group, StateMachine};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::fixtures::REPLICATED;
use super::support::PATIENCE;

/// Every command with its index and its time.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Journal(Vec<(String, u64, SystemTime)>);

impl StateMachine for Journal {
    type Command = String;
    /// The number of lines.
    type Output = usize;

    fn apply(&mut self, line: String, entry: Entry) -> usize {
        self.0.push((line, entry.index, entry.time));
        self.0.len()
    }
}

#[tokio::test]
async fn a_killed_replicated_group_keeps_its_snapshots_and_the_commands_after_them() {
    for fixture in REPLICATED.fixtures() {
        let dir = fixture.unpack("replicated");
        let rows: Vec<(String, u64, u64)> =
            serde_json::from_slice(&std::fs::read(dir.join("expected.json")).unwrap()).unwrap();
        let expected: Vec<_> = rows
            .into_iter()
            .map(|(line, index, time_ns)| (line, index, UNIX_EPOCH + Duration::from_nanos(time_ns)))
            .collect();

        let urls = [1, 2, 3].map(|id| (id, format!("http://{}", dunlin_test_ports::reserve().unwrap())));
        let members = join_all(urls.iter().map(async |(id, url)| {
            let builder =
                Group::<Journal>::builder(*id, url, dir.join(id.to_string())).founders(urls.clone());
            let builder = builder.moved().plain_text().tick(Duration::from_millis(30));
            builder.start().await.unwrap().with_timeout(PATIENCE)
        }))
        .await;

        for member in &members {
            assert_eq!(member.read(|journal| journal.0.clone()).await.unwrap(), expected);
        }
        assert_eq!(members[0].propose("new".to_owned()).await.unwrap(), expected.len() + 1);
        join_all(members.iter().map(Group::stop)).await;
    }
}
