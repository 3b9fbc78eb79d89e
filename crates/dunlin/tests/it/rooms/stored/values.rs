//! Values that JSON can't represent survive a round trip, and an unreadable one doesn't replace the last
//! save.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{App, CallError, LocalClient, Msg, Result, Room, Session, service};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Ledger, stop};
use crate::logs::Lines;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Race {
    best: f32,
    lap: Option<f64>,
    cells: BTreeMap<(i32, i32), u8>,
    notes: Value,
    scores: Option<Scores>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    visits: BTreeMap<String, u8>,
    /// It cannot be read once it is set.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "reject")]
    one_way: Option<u8>,
}

/// In format 1 serde cannot read these keys.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Scores {
    ByNumber(BTreeMap<u32, u32>),
}

fn reject<'de, D: serde::Deserializer<'de>>(_: D) -> Result<Option<u8>, D::Error> {
    Err(serde::de::Error::custom("it is only written"))
}

/// A response that the service's client cannot deserialize.
#[derive(Serialize)]
struct Shown(String);

#[service(room, client, saved = "1s")]
impl Race {
    #[request(enter)]
    async fn show(&mut self, Msg(_key): Msg<String>) -> Result<Shown> {
        Ok(Shown(format!("{:?} {:?} {:?} {:?}", self.best, self.lap, self.cells, self.scores)))
    }

    #[request]
    async fn spoil(&mut self, room: Room, Msg(best): Msg<f64>) -> Result<()> {
        (self.best, self.lap) = (best as f32, Some(f64::NAN));
        self.cells.insert((1, -2), 3);
        room.set_info(&(f64::NEG_INFINITY, &self.cells))?;
        room.later(Duration::from_secs(60), "Race.lap", &Some(f64::INFINITY))
    }

    #[request]
    async fn lap(&mut self, Msg(lap): Msg<Option<f64>>) -> Result<()> {
        self.lap = lap;
        Ok(())
    }

    /// Wraps the notes in arrays, and returns their depth.
    #[request]
    async fn nest(&mut self, Msg(levels): Msg<usize>) -> Result<usize> {
        self.notes = (0..levels).fold(self.notes.take(), |inner, _| Value::Array(vec![inner]));
        Ok(std::iter::successors(self.notes.get(0), |inner| inner.get(0)).count())
    }

    #[request(internal, open)]
    async fn score(&mut self, Msg(score): Msg<u32>) -> Result<()> {
        self.scores = Some(Scores::ByNumber([(7, score)].into()));
        Ok(())
    }

    #[request]
    async fn visit(&mut self, Msg(name): Msg<String>) -> Result<u8> {
        let visits = self.visits.entry(name).or_default();
        *visits += 1;
        Ok(*visits)
    }

    #[request]
    async fn jam(&mut self) -> Result<()> {
        (self.best, self.one_way) = (9.0, Some(1));
        Ok(())
    }
}

const SPOILED: &str = "inf Some(NaN) {(1, -2): 3} None";

fn races(ledger: &Ledger) -> App {
    App::for_tests().rooms::<Race>().room_store(ledger.clone())
}

async fn show(client: &LocalClient) -> String {
    client.request("Race.show", "pond").await.unwrap()
}

async fn code(client: &LocalClient, route: &str, body: Value) -> u32 {
    let Err(CallError::Server { code, .. }) = client.request::<()>(route, body).await else {
        panic!("it is not refused")
    };
    code
}

/// A new application, and a member of the room.
async fn open(ledger: &Ledger) -> (App, LocalClient) {
    let app = races(ledger);
    let client = app.connect().await.unwrap();
    show(&client).await;
    (app, client)
}

#[tokio::test(start_paused = true)]
async fn floats_and_keys_come_back_in_the_value_the_list_and_a_scheduled_call() {
    let ledger = Ledger::default();
    let (app, ann) = open(&ledger).await;
    ann.request::<()>("Race.spoil", 1e39).await.unwrap();
    stop(app).await;
    let (app, ann) = open(&ledger).await;
    assert_eq!(show(&ann).await, SPOILED);
    sleep(Duration::from_secs(61)).await;
    assert_eq!(show(&ann).await, SPOILED.replace("NaN", "inf"));
    let rooms = app.local().await.unwrap().rooms();
    let listed = rooms.list::<(f64, BTreeMap<(i32, i32), u8>)>("Race").page(None, 9).await.unwrap();
    assert_eq!(listed[0].info, (f64::NEG_INFINITY, [((1, -2), 3)].into()));
    let forged = json!(["$dunlin/2", ["$float", "NaN"]]);
    assert_eq!(code(&ann, "Race.lap", forged).await, 400);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_serde_json_reserves_comes_back() {
    let ledger = Ledger::default();
    for count in 1..=2 {
        let (app, ann) = open(&ledger).await;
        assert_eq!(ann.request::<u8>("Race.visit", "$serde_json::private::RawValue").await.unwrap(), count);
        stop(app).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deep_value_comes_back_and_one_that_is_too_deep_keeps_the_last_save() {
    let (ledger, mut depth) = (Ledger::default(), 0);
    for (levels, is_saved) in [(126, true), (1_900, true), (100, false), (0, true)] {
        let (app, ann) = open(&ledger).await;
        assert_eq!(ann.request::<usize>("Race.nest", levels).await.unwrap(), depth + levels);
        depth += if is_saved { levels } else { 0 };
        stop(app).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_that_its_type_cannot_read_keeps_the_last_save_and_the_log_names_the_field() {
    let (ledger, (lines, _guard)) = (Ledger::default(), Lines::caught());
    let (app, ann) = open(&ledger).await;
    sleep(Duration::from_secs(2)).await;
    ann.request::<()>("Race.jam", ()).await.unwrap();
    stop(app).await;
    let cause = "cannot deserialize its own output: field `one_way`: it is only written";
    assert!(lines.with("cannot serialize a room").iter().any(|line| line.contains(cause)));
    assert_eq!(show(&open(&ledger).await.1).await, "0.0 None {} None");
    assert!(ledger.text("pond").unwrap().starts_with(r#"{"value":{"best":0.0,"#), "it has format 1");
}

#[tokio::test(start_paused = true)]
async fn a_service_opens_a_room_by_calling_a_route_with_open() {
    let ledger = Ledger::default();
    let app = races(&ledger);
    let room = app.local().await.unwrap().rooms().room("pond");
    assert_eq!(RaceClient::jam(&room).await.unwrap_err().code(), 404);
    RaceClient::score(&room, &5).await.unwrap();
    stop(app).await;
    let (_app, ann) = open(&ledger).await;
    assert_eq!(show(&ann).await, "0.0 None {} Some(ByNumber({7: 5}))");
    assert_eq!(code(&ann, "Race.score", json!(6)).await, 404);
}

#[tokio::test(start_paused = true)]
async fn rooms_of_both_formats_open_also_with_a_float_that_was_stored_as_null() {
    let (ledger, (lines, _guard)) = (Ledger::default(), Lines::caught());
    let first = r#"{"value":{"best":null,"lap":1.5,"cells":{},"notes":null,"scores":null},"members":[],"members_max":9,"tick_waits":[],"scheduled":[]}"#;
    let second = r#"["$dunlin/2",{"value":{"best":["$float","inf"],"lap":["$float","NaN"],"cells":["$map",[1,-2],3],"notes":["$array","$5"],
        "scores":null},"members":[],"members_max":9,"tick_waits":[],"scheduled":[]}]"#;
    for (text, shown) in [(first, "NaN Some(1.5) {} None"), (second, SPOILED)] {
        ledger.set_text("pond", text);
        let (app, ann) = open(&ledger).await;
        assert_eq!(show(&ann).await, shown);
        stop(app).await;
    }
    assert!(matches!(&*lines.with("stored as null"), [line] if line.contains(r#"{"best"}"#)));
}

#[tokio::test(start_paused = true)]
async fn a_shared_value_comes_back_as_it_was_and_is_plain_json_for_other_programs() {
    let share = |session: Session| async move {
        let value = (Some(f64::INFINITY), BTreeMap::from([((1, 2), 3)]));
        session.share("best", &value)?;
        assert_eq!(session.shared("best"), Some(value));
        let written = session.serialize_shared_values(serde_json::value::Serializer).unwrap();
        Ok((session.shared_values(), written))
    };
    let app = App::for_tests().route("Race.share", share);
    let plain = json!({ "best": [null, { "[1,2]": 3 }] });
    assert_eq!(
        app.connect().await.unwrap().request::<Value>("Race.share", ()).await.unwrap(),
        json!([plain, plain])
    );
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn such_a_room_is_opened_from_another_node_and_moves() {
    let (ledger, mut cluster) = (Ledger::default(), dunlin::TestCluster::new());
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("one", races(&ledger)).await.unwrap();
    RaceClient::score(&cluster.node("gate").rooms().room("pond"), &5).await.unwrap();
    let ann = cluster.connect("gate").await.unwrap();
    show(&ann).await;
    ann.request::<()>("Race.spoil", 1e39).await.unwrap();
    cluster.start("two", races(&ledger)).await.unwrap();
    cluster.stop("one").await;
    assert_eq!(ann.request::<usize>("Race.nest", 0).await.unwrap(), 0, "it is still a member");
    assert_eq!(show(&ann).await, SPOILED.replace("None", "Some(ByNumber({7: 5}))"));
}
