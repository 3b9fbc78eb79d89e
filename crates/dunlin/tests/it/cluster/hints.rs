//! A node sends a room call straight to the node that handled the previous one.

use std::time::Duration;

use dunlin::{App, Msg, Result, Room, TestCluster, service};
use tokio::time::sleep;

#[derive(Default)]
struct Counter(u32);

#[service(room, ephemeral)]
impl Counter {
    #[request(enter)]
    async fn add(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.0 += 1;
        Ok(self.0)
    }

    #[request(to)]
    async fn close(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<()> {
        room.end();
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn all_nodes_reach_the_one_room_of_a_key_when_rooms_end_and_open_on_other_nodes() {
    let (mut cluster, names) = (TestCluster::new(), ["a", "b", "c"]);
    for name in names {
        cluster.start(name, App::for_tests().rooms::<Counter>()).await.unwrap();
    }
    let keys: Vec<String> = (0..20).map(|number| number.to_string()).collect();
    let mut hosts = Vec::new();
    for round in 0..3 {
        let mut keys = keys.clone();
        keys.rotate_left(round);
        for key in &keys {
            for (count, name) in (1..=6).zip(names.iter().cycle().skip(round)) {
                let room = cluster.node(name).rooms().room(key.as_str());
                assert_eq!(room.call::<u32>("Counter.add", key).await.unwrap(), count);
            }
        }
        let mut own: Vec<_> =
            cluster.node("a").open_rooms().iter().map(|room| room.key().to_owned()).collect();
        own.sort();
        hosts.push(own);
        for key in &keys {
            cluster.node("a").rooms().call::<()>("Counter.close", key).await.unwrap();
        }
        sleep(Duration::from_millis(100)).await;
    }
    assert!(hosts.windows(2).any(|pair| pair[0] != pair[1]), "no room has changed its node");
}
