//! What a user's test gets from `App::new` without any setting: no delay in a shutdown, and no CPU limit.

use std::time::Duration;

use dunlin::{App, Node};
use tokio::time::Instant;

const TWO_SECONDS: Duration = Duration::from_secs(2);

async fn time_to_stop(app: App) -> Duration {
    let node = app.local().await.unwrap();
    let began = Instant::now();
    assert!(node.stop().await.is_clean);
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_node_without_listeners_stops_at_once_unless_its_delay_is_set() {
    let unset = App::new().configure(|gate| gate.shards = 1);
    assert_eq!(unset.gate_config().stop_delay, Some(TWO_SECONDS));
    assert_eq!(time_to_stop(unset).await, Duration::ZERO);

    let set = App::new().configure(|gate| gate.stop_delay = Some(TWO_SECONDS));
    assert!(time_to_stop(set.configure(|gate| gate.shards = 1)).await >= TWO_SECONDS);
}

#[tokio::test]
async fn a_node_on_port_0_closes_its_port_without_a_delay() {
    let node = App::new().listen("127.0.0.1:0").start().await.unwrap();
    let addr = node.addrs()[0];
    let mut stopping = Box::pin(node.stop());
    assert!(futures_util::poll!(&mut stopping).is_pending());

    // A delay would only end if the shutdown were polled again.
    crate::support::eventually("the port is closed", || std::net::TcpStream::connect(addr).is_err()).await;
    assert!(stopping.await.is_clean);
}

#[derive(Default)]
struct Table;

#[dunlin::service(room, ephemeral)]
impl Table {
    #[request(internal, open)]
    async fn open(&mut self) -> dunlin::Result<()> {
        Ok(())
    }
}

async fn open(node: &Node, key: &str) -> Result<(), u32> {
    node.rooms().room(key).call("Table.open", &()).await.map_err(|error| error.code())
}

/// Returns the result of opening a room on a node whose samples show that it needs twice its CPU.
async fn open_while_busy(app: App) -> Result<(), u32> {
    let node = app.rooms::<Table>().listen("127.0.0.1:0").start().await.unwrap();
    // A node with fewer rooms is never full for lack of CPU.
    for key in 0..4 {
        open(&node, &key.to_string()).await.unwrap();
    }

    for _ in 0..100 {
        node.simulate_ticks(Duration::from_millis(250), 2.0);
    }
    open(&node, "one more").await
}

#[tokio::test]
async fn a_busy_node_on_loopback_port_0_rejects_rooms_only_if_it_declares_its_cores() {
    assert_eq!(open_while_busy(App::new()).await, Ok(()));
    assert_eq!(open_while_busy(App::new().configure(|gate| gate.cores = Some(64.0))).await, Err(529));
}
