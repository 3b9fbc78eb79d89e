//! A room owner whose record is missing so briefly that the owner list doesn't change.

use std::time::Duration;

use dunlin::{App, Msg, Result, Room, TestCluster, service};
use tokio::time::sleep;

#[derive(Default)]
struct Table;

#[service(room, ephemeral)]
impl Table {
    #[request(enter)]
    async fn sit(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn close(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_room_opens_again_that_has_ended_while_the_record_of_its_owner_was_missing() {
    // One of these moments is just before the owner renews its record, and announces itself again.
    for delay_ms in (0..1_800).step_by(100) {
        let mut cluster = TestCluster::new();
        for name in ["host", "owner"] {
            cluster.start(name, App::for_tests().rooms::<Table>()).await.unwrap();
        }
        sleep(Duration::from_secs(2)).await;
        let mut clients = Vec::new();
        for key in (0..12).map(|key| key.to_string()) {
            let client = cluster.connect("host").await.unwrap();
            client.request::<()>("Table.sit", &key).await.unwrap();
            clients.push((client, key));
        }
        sleep(Duration::from_millis(delay_ms)).await;
        cluster.expire("owner").await.unwrap();
        sleep(Duration::from_millis(1)).await;
        for (client, _) in &clients {
            client.request::<()>("Table.close", ()).await.unwrap();
        }
        sleep(Duration::from_secs(5)).await;
        for (client, key) in &clients {
            let sat = client.request::<()>("Table.sit", key).await;
            assert!(sat.is_ok(), "room {key} after {delay_ms} ms: {sat:?}");
        }
    }
}
