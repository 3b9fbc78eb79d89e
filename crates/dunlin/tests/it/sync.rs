//! Synchronized state of rooms: what each member sees, and when.

#[cfg(feature = "cluster")]
mod cluster;
mod failures;
mod flow;
mod inputs;
mod lobby;
mod members;
mod parts;
mod presence;
mod returns;
mod timers;
mod viewer;

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{App, Event, Msg, Result, Resume, Room, RoomEnded, Session, SessionId, service};
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::viewer::{Viewer, pause};
use crate::rooms::{because, rejection};

/// A card game of teams.
#[derive(Default, Serialize, Deserialize)]
struct Table {
    board: Board,
    hands: BTreeMap<SessionId, Vec<String>>,
    teams: BTreeMap<SessionId, u8>,
    plans: BTreeMap<u8, BTreeMap<String, u32>>,
}

#[derive(Default, Serialize, Deserialize)]
struct Board {
    round: u32,
    cards: Vec<String>,
}

#[derive(Serialize, Event)]
#[event("onAtOnce")]
struct AtOnce(String);

#[derive(Serialize, Event)]
#[event("onAfter")]
struct After;

#[service(room, in_memory)]
impl Table {
    #[request(enter)]
    async fn join(&mut self, room: Room, Msg(_table): Msg<String>) -> Result<()> {
        room.set_listed(true);
        Ok(())
    }

    #[request]
    async fn advance(&mut self) -> Result<u32> {
        self.board.round += 1;
        Ok(self.board.round)
    }

    #[request]
    async fn draw(&mut self, session: Session, Msg(card): Msg<String>) -> Result<()> {
        self.hands.entry(session.id()).or_default().push(card);
        Ok(())
    }

    /// Moves the hand to the board.
    #[request]
    async fn play(&mut self, session: Session) -> Result<()> {
        self.board.cards.extend(self.hands.remove(&session.id()).unwrap_or_default());
        Ok(())
    }

    #[request]
    async fn side(&mut self, session: Session, Msg(team): Msg<u8>) -> Result<()> {
        self.teams.insert(session.id(), team);
        Ok(())
    }

    #[request]
    async fn plot(&mut self, session: Session, Msg(place): Msg<String>) -> Result<()> {
        self.plans.entry(self.team_of(&session)).or_default().insert(place, 1);
        Ok(())
    }

    #[request]
    async fn shout(&mut self, room: Room, Msg(len): Msg<usize>) -> Result<()> {
        self.board.round += 1;
        room.broadcast_after_sync(&After)?;
        room.broadcast(&AtOnce("x".repeat(len)))?;
        Ok(())
    }

    #[request]
    async fn win(&mut self, room: Room) -> Result<()> {
        self.board.round = 99;
        room.broadcast_after_sync(&After)?;
        room.end();
        Ok(())
    }

    #[request]
    async fn quit(&mut self, room: Room, session: Session) -> Result<()> {
        room.remove_after_sync(&session);
        self.board.round += 1;
        Ok(())
    }

    #[synced]
    fn board(&self) -> &Board {
        &self.board
    }

    #[synced]
    fn hand(&self, session: &Session) -> Option<&Vec<String>> {
        self.hands.get(&session.id())
    }

    #[synced(by = team_of)]
    fn plan(&self, team: &u8) -> Option<&BTreeMap<String, u32>> {
        self.plans.get(team)
    }

    fn team_of(&self, session: &Session) -> u8 {
        self.teams.get(&session.id()).copied().unwrap_or_default()
    }
}

fn resumable(app: App) -> App {
    app.configure(|gate| gate.resume = Some(Resume::default()))
}

fn tables() -> App {
    resumable(App::for_tests().rooms::<Table>())
}

/// Two members of one table, which have their snapshots.
async fn ann_and_bob(app: &App) -> (Viewer, Viewer) {
    let node = app.local().await.unwrap();
    (Viewer::enter(&node, "Table", "pond").await, Viewer::enter(&node, "Table", "pond").await)
}

#[tokio::test(start_paused = true)]
async fn a_member_gets_no_byte_for_changes_that_it_does_not_see() {
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    ann.act("side", 1).await;
    ann.act("draw", "ace").await;
    ann.act("plot", "bridge").await;
    pause(20_000).await;
    let board = json!({ "round": 0, "cards": [] });
    assert_eq!(ann.value(), json!({ "board": board, "hand": ["ace"], "plan": { "bridge": 1 } }));
    assert_eq!(bob.value(), json!({ "board": board, "hand": null, "plan": null }));
    assert_eq!(bob.take_kinds(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_key_removes_what_the_member_may_no_longer_see() {
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    ann.act("plot", "bridge").await;
    assert_eq!(bob.value()["plan"], json!({ "bridge": 1 }));
    bob.act("side", 1).await;
    bob.act("plot", "ford").await;
    bob.take_kinds();
    ann.act("plot", "tower").await;
    assert_eq!((bob.value()["plan"].clone(), bob.take_kinds()), (json!({ "ford": 1 }), vec![]));
    bob.act("side", 0).await;
    assert_eq!(bob.value()["plan"], json!({ "bridge": 1, "tower": 1 }));
}

#[tokio::test(start_paused = true)]
async fn all_changed_parts_of_a_round_come_in_one_push() {
    let app = tables();
    let (ann, _bob) = ann_and_bob(&app).await;
    ann.act("draw", "ace").await;
    ann.take_kinds();
    ann.act("play", ()).await;
    assert_eq!(ann.take_kinds(), ["patch"]);
    assert_eq!((&ann.value()["board"]["cards"], &ann.value()["hand"]), (&json!(["ace"]), &json!(null)));
}

#[tokio::test(start_paused = true)]
async fn calls_cause_one_round_in_fifty_milliseconds_at_most() {
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    for _ in 0..100 {
        ann.call("advance", ()).await;
        pause(5).await;
    }
    pause(100).await;
    let times = bob.take_times();
    assert!(times.len() >= 10 && times.windows(2).all(|pair| pair[1] - pair[0] >= 50), "{times:?}");
    assert_eq!(bob.round(), 100);
}

#[tokio::test(start_paused = true)]
async fn an_event_after_the_round_follows_its_patch_and_reaches_members_that_do_not_sync() {
    let app = tables();
    let plain = app.connect().await.unwrap();
    plain.request::<()>("Table.join", "pond").await.unwrap();
    plain.request::<()>("Table.shout", 0).await.unwrap();
    let (ann, _bob) = ann_and_bob(&app).await;
    ann.act("shout", 0).await;
    assert_eq!(ann.take_kinds(), ["onAtOnce", "patch", "onAfter"]);
    let routes: Vec<_> = std::iter::from_fn(|| plain.try_push()).map(|push| push.route).collect();
    assert_eq!(routes, ["onAtOnce", "onAfter", "onAtOnce", "onAfter"]);
}

#[tokio::test(start_paused = true)]
async fn members_get_the_last_state_before_the_end_of_their_room() {
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    ann.call("advance", ()).await;
    ann.act("win", ()).await;
    assert_eq!(bob.take_kinds(), ["patch", "snapshot", "onAfter", RoomEnded::ROUTE]);
    assert_eq!(bob.round(), 99);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_left_gets_no_patch_until_it_asks_again() {
    let app = tables();
    let (ann, bob) = ann_and_bob(&app).await;
    ann.act("quit", ()).await;
    assert_eq!(ann.take_kinds(), ["patch", "$room.left"]);
    ann.act("join", "pond").await;
    bob.act("advance", ()).await;
    assert_eq!((ann.round(), bob.round()), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn only_members_may_ask_for_the_state() {
    let app = tables();
    let (_ann, _bob) = ann_and_bob(&app).await;
    let eve = app.connect().await.unwrap();
    for body in ["", "{}", "null", r#"{"room":"pond"}"#] {
        let error = eve.request_raw("Table.$sync", body).await.unwrap_err();
        assert_eq!(rejection(&error), because(409, "not_in_room"), "{body}");
    }
    assert_eq!(rejection(&eve.request_raw("Table.$sync", "[1").await.unwrap_err()).0, 400);
    eve.notify_raw("Table.$ack", r#"{"time":1}"#).await.unwrap();
    pause(10_000).await;
    assert_eq!(eve.try_push(), None);
}

/// The same service without parts.
#[derive(Default)]
struct PlainTable;

#[service(room, ephemeral, name = "Table")]
impl PlainTable {
    #[request(enter)]
    async fn join(&mut self, Msg(_table): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn shout(&mut self, room: Room, Msg(len): Msg<usize>) -> Result<()> {
        room.broadcast(&AtOnce("x".repeat(len)))?;
        room.broadcast_after_sync(&After)?;
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_ask_gets_the_same_bytes_as_from_a_room_without_parts() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let mut received = Vec::new();
    for (app, has_parts) in
        [(App::for_tests().rooms::<Table>(), true), (App::for_tests().rooms::<PlainTable>(), false)]
    {
        let app = app.dictionary([("Table.join", 1), ("onAfter", 2)]);
        let node = app.local().await.unwrap();
        let _other = if has_parts { Some(Viewer::enter(&node, "Table", "pond").await) } else { None };
        let (mut stream, mut bytes) = (node.connect_stream().unwrap(), Vec::new());
        let packets: [&[u8]; 4] = [
            b"\x01\0\0\x02{}",
            &dunlin_wire::ACK_PACKET,
            b"\x04\0\0\x13\0\x01\x0aTable.join\"pond\"",
            b"\x04\0\0\x0f\0\x02\x0bTable.shout3",
        ];
        for packet in packets {
            stream.write_all(packet).await.unwrap();
            let reading = async { while stream.read_buf(&mut bytes).await.unwrap() > 0 {} };
            tokio::time::timeout(Duration::from_secs(2), reading).await.unwrap_err();
        }
        let mut text = bytes.escape_ascii().to_string();
        // The handshake's timestamp can differ.
        let time = text.find("servertime").unwrap();
        text.replace_range(time..time + text[time..].find(',').unwrap(), "");
        received.push(text);
        assert!(node.routes().iter().all(|route| !route.name.contains('$')));
    }
    assert!(received[0].contains("onAtOnce"), "{}", received[0]);
    assert_eq!(received[0], received[1]);
}

#[tokio::test(start_paused = true)]
async fn push_filters_do_not_see_patches() {
    let app = tables().push_filter(|_: &Session, _: &str, _: &mut bytes::Bytes| false);
    let (ann, _bob) = ann_and_bob(&app).await;
    ann.act("shout", 0).await;
    assert_eq!((ann.take_kinds(), ann.round()), (vec!["patch".to_owned()], 1));
}
