//! The response to an entering call, plus the broadcasts after it, give a client the same state as all other
//! members.

use std::net::SocketAddr;
use std::time::Duration;

use dunlin::{App, Event, Msg, Result, Room, service};
use dunlin_wire::PacketKind;
use serde::{Deserialize, Serialize};

use crate::support::{Wire, serve};

/// A sum that every member keeps.
#[derive(Default)]
pub(crate) struct Sum {
    sum: u64,
}

#[derive(Serialize, Deserialize, Event)]
#[event("onAdd")]
struct Added {
    sum: u64,
}

#[service(room, ephemeral)]
impl Sum {
    /// Entering changes the sum right after the response.
    #[request(enter)]
    async fn enter(&mut self, room: Room, Msg(key): Msg<String>) -> Result<u64> {
        room.later(Duration::ZERO, "Sum.add", &key)?;
        Ok(self.sum)
    }

    #[notify(to)]
    async fn add(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<()> {
        self.sum += 1;
        room.broadcast(&Added { sum: self.sum })?;
        Ok(())
    }
}

fn message(id: Option<u8>, route: &str, body: &str) -> Vec<u8> {
    let mut message = id.map_or_else(|| vec![2], |id| vec![0, id]);
    message.push(u8::try_from(route.len()).unwrap());
    message.extend_from_slice(route.as_bytes());
    message.extend_from_slice(body.as_bytes());
    message
}

/// Enters the room and follows the sum: the response comes first, and no later addition is missing.
async fn follow(addr: SocketAddr, room: &str) {
    let mut client = Wire::tcp(addr).await;
    client.shake_hands("{}").await;
    client.send_message(&message(Some(1), "Sum.enter", room)).await;
    let mut known = None;
    for _ in 0..20 {
        let (kind, body) = client.recv().await.expect("the server goes on");
        if kind != PacketKind::Data {
            continue;
        }
        let body = String::from_utf8_lossy(&body).into_owned();
        let number: String = body.chars().filter(char::is_ascii_digit).collect();
        let number: u64 = number.parse().unwrap();
        match known {
            None => assert!(!body.contains("onAdd"), "a broadcast came before the answer: {body}"),
            Some(known) => assert_eq!(number, known + 1, "additions are missing"),
        }
        known = Some(number);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broadcasts_follow_the_response_to_the_call_that_entered() {
    let (node, addr) = serve(App::for_tests().rooms::<Sum>()).await;
    each_member_follows_the_sum(addr, 100).await;
    node.stop().await;
}

/// Clients enter a room whose sum changes all the time.
pub(crate) async fn each_member_follows_the_sum(addr: SocketAddr, rounds: usize) {
    let room = "\"pond\"";
    let mut first = Wire::tcp(addr).await;
    first.shake_hands("{}").await;
    first.request(1, "Sum.enter", room.as_bytes()).await;
    let adding = tokio::spawn(async move {
        let add = message(None, "Sum.add", room);
        loop {
            for _ in 0..10 {
                first.send_message(&add).await;
            }
            // Read its own pushes, so that it doesn't count as a slow client.
            for _ in 0..10 {
                first.recv().await;
            }
        }
    });
    for _ in 0..rounds {
        tokio::join!(follow(addr, room), follow(addr, room));
    }
    adding.abort();
}
