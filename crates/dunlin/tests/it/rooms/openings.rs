//! Who pays for opening a room, and what calls to a missing room cost the store.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use dunlin::{
    App, Error, Listen, LocalClient, Msg, Result, Room, RoomStore, RoomStoreError, RoomToken, SaveId, service,
};
use dunlin_client::Client;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use super::matches::{gate, logged_in, wait};
use super::stored::Shelf;
use super::{because, rejected};

const ROUND_TRIP: Duration = Duration::from_millis(100);

#[derive(Default, Serialize, Deserialize)]
struct Pond {}

#[service(room, saved = "1s")]
impl Pond {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(enter)]
    async fn knock(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        sleep(ROUND_TRIP).await;
        Err(Error::forbidden("not here"))
    }

    #[request]
    async fn drain(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }

    #[request(join)]
    async fn visit(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

fn ponds(shelf: &Shelf) -> App {
    gate().rooms::<Pond>().room_store(shelf.clone())
}

async fn user(app: &App, name: &str) -> LocalClient {
    logged_in(app.connect().await.unwrap(), name).await
}

async fn enters(client: &LocalClient, key: &str) -> bool {
    client.request::<()>("Pond.enter", key).await.is_ok()
}

/// Returns a shelf with the pond `old`.
async fn stocked_shelf() -> Shelf {
    let shelf = Shelf::default();
    let app = ponds(&shelf);
    assert!(enters(&user(&app, "ann").await, "old").await);
    app.local().await.unwrap().stop().await;
    shelf
}

#[tokio::test(start_paused = true)]
async fn reconnecting_does_not_reset_the_limit() {
    let app = ponds(&Shelf::default());
    for key in 0..10 {
        assert!(enters(&user(&app, "ann").await, &key.to_string()).await);
    }

    let ann = user(&app, "ann").await;
    assert!(!enters(&ann, "one more").await);
    assert!(enters(&user(&app, "bob").await, "Bob's").await);
    assert!(enters(&ann, "Bob's").await, "an open room costs nothing");

    wait(60).await;
    assert!(enters(&ann, "a minute later").await);
}

/// Connects through a proxy that reports `address`.
async fn guest_at(gate: SocketAddr, address: &'static str) -> Client {
    let builder = Client::builder("tcp://gate:1").dial_with(move || async move {
        let mut stream = TcpStream::connect(gate).await?;
        stream.set_nodelay(true)?;
        stream.write_all(format!("PROXY TCP4 {address} 127.0.0.1 1 1\r\n").as_bytes()).await?;
        Ok(stream)
    });
    builder.connect().await.unwrap()
}

#[tokio::test]
async fn an_address_holds_only_so_many_rooms_until_one_ends() {
    let app = ponds(&stocked_shelf().await).configure(|gate| gate.rooms_per_address_max = Some(3));
    let node = app.listen(Listen::plain("127.0.0.1:0").proxy_protocol(["127.0.0.1"])).start().await.unwrap();
    let enters = async |address, key: &str| {
        let client = guest_at(node.addrs()[0], address).await;
        client.request::<_, ()>("Pond.enter", key).await.is_ok().then_some(client)
    };

    let mut players = vec![enters("203.0.113.8", "a neighbor's").await.unwrap()];
    for key in ["a neighbor's", "one", "two", "two", "three"] {
        players.push(enters("203.0.113.7", key).await.unwrap());
    }
    assert!(enters("203.0.113.7", "four").await.is_none());
    assert!(enters("203.0.113.8", "elsewhere").await.is_some());
    assert!(enters("203.0.113.7", "one").await.is_some(), "an open room costs nothing");

    players[2].request::<_, ()>("Pond.drain", &()).await.unwrap();
    // This waits for the room's end, and then opens it again.
    let _neighbor = enters("203.0.113.8", "one").await.unwrap();
    players.push(enters("203.0.113.7", "four").await.unwrap());

    assert!(enters("203.0.113.7", "five").await.is_none());
    assert!(enters("203.0.113.7", "old").await.is_some(), "a stored room always loads");
    node.abort();
}

#[tokio::test]
async fn an_address_has_a_limit_that_spares_first_rooms_stored_rooms_and_proxies() {
    let app = ponds(&stocked_shelf().await).configure(|gate| gate.rooms_per_minute_max = 2);
    let node = app.listen(Listen::plain("127.0.0.1:0").proxy_protocol(["127.0.0.1"])).start().await.unwrap();
    let gate = node.addrs()[0];
    let guest = async |address| guest_at(gate, address).await;
    let enters = async |client: &Client, key: &str| client.request::<_, ()>("Pond.enter", key).await.is_ok();

    for number in 0..31 {
        let client = guest("203.0.113.7").await;
        assert_eq!(enters(&client, &format!("first {number}")).await, number < 30);
        assert_eq!(enters(&client, &format!("second {number}")).await, number < 10);
    }
    let neighbor = guest("203.0.113.7").await;
    assert!(enters(&neighbor, "first 29").await && enters(&neighbor, "old").await);
    assert!(enters(&guest("203.0.113.8").await, "elsewhere").await);

    for number in 0..41 {
        assert!(enters(&guest("10.0.0.1").await, &format!("proxied {number}")).await);
    }
    node.abort();
}

#[tokio::test(start_paused = true)]
async fn calls_to_a_missing_room_share_their_queries_and_delay_no_other_call() {
    let shelf = Shelf::default();
    let app = ponds(&shelf);
    let ann = user(&app, "ann").await;
    let bob = user(&app, "bob").await;
    let names: Vec<_> = (0..100).map(|number| format!("visitor {number}")).collect();
    let visitors = join_all(names.iter().map(|name| user(&app, name))).await;
    shelf.lock().lookup_time = Some(ROUND_TRIP);

    let began = Instant::now();
    let visiting = async {
        sleep(ROUND_TRIP / 4).await;
        join_all(visitors.iter().map(|visitor| rejected(visitor, "Pond.visit", "pond"))).await
    };
    let entering = async {
        sleep(ROUND_TRIP / 2).await;
        assert!(enters(&bob, "pond").await);
        began.elapsed()
    };
    let (_, visits, time_to_enter) = tokio::join!(rejected(&ann, "Pond.knock", "pond"), visiting, entering);

    assert!(time_to_enter < ROUND_TRIP * 2, "{time_to_enter:?}");
    assert_eq!(visits, vec![because(404, "no_room"); 100]);
    assert_eq!(shelf.lock().lookups, 2);
}

#[tokio::test(start_paused = true)]
async fn a_query_that_is_older_than_a_call_does_not_deny_its_room() {
    let shelf = stocked_shelf().await;
    let saved = std::mem::take(&mut shelf.lock().rooms);
    let app = ponds(&shelf);
    let ann = user(&app, "ann").await;
    let bob = user(&app, "bob").await;
    shelf.lock().lookup_time = Some(ROUND_TRIP);

    let later = async {
        sleep(ROUND_TRIP / 2).await;
        shelf.lock().rooms = saved;
        bob.request::<()>("Pond.visit", "old").await.unwrap();
    };
    assert_eq!(tokio::join!(rejected(&ann, "Pond.visit", "old"), later).0, because(404, "no_room"));
}

#[tokio::test(start_paused = true)]
async fn a_session_can_poll_a_missing_room_but_not_flood_the_store() {
    let app = ponds(&Shelf::default());
    let ann = user(&app, "ann").await;
    for _ in 0..150 {
        assert_eq!(rejected(&ann, "Pond.visit", "polled").await, because(404, "no_room"));
        wait(1).await;
    }

    for _ in 0..60 {
        assert_eq!(rejected(&ann, "Pond.visit", "flooded").await, because(404, "no_room"));
    }
    assert_eq!(rejected(&ann, "Pond.visit", "flooded").await, because(429, "rooms"));
    assert!(enters(&ann, "flooded").await);
}

/// An empty database that is still being migrated.
struct NewDatabase {
    ready_at: Instant,
}

impl RoomStore for NewDatabase {
    async fn check_health(&self, _: &str, _: Option<&str>) -> Result<(), RoomStoreError> {
        if Instant::now() < self.ready_at { Err(RoomStoreError::failed("no such table")) } else { Ok(()) }
    }

    async fn load(&self, service: &str, _: &str, _: RoomToken) -> Result<Option<Bytes>, RoomStoreError> {
        self.check_health(service, None).await.map(|()| None)
    }

    async fn save_in_order(
        &self,
        service: &str,
        _: &str,
        _: SaveId,
        _: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        self.check_health(service, None).await
    }

    async fn contains(&self, service: &str, _: &str) -> Result<bool, RoomStoreError> {
        self.check_health(service, None).await.map(|()| false)
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_server_waits_for_its_store_but_not_forever() {
    for (outage_ms, start_s) in [(4_500, 5), (60_000, 10)] {
        let began = Instant::now();
        let store = NewDatabase { ready_at: began + Duration::from_millis(outage_ms) };
        let app = gate().rooms::<Pond>().room_store(store);

        let ann = user(&app, "ann").await;
        assert_eq!(began.elapsed().as_secs(), start_s);
        assert_eq!(enters(&ann, "pond").await, outage_ms < start_s * 1_000);
    }
}
