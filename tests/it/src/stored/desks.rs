//! Past timelines, and timers under protobuf and under a serializer that isn't self-describing.

use std::time::Duration;

use dunlin::serializer::SerializerKind;
use dunlin::{Msg, Proto, Protobuf, Raw, Result, RoomOpened, Serializer, service};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::fixtures::DESKS;
use super::support::{gate, login};

#[derive(Clone, PartialEq, prost::Message)]
struct Note {
    #[prost(string, tag = "1")]
    text: String,
}

#[derive(Default, Serialize, Deserialize)]
struct Desk {
    rung: Vec<String>,
}

#[service(room, saved = "1s", rejoin = "60m")]
impl Desk {
    #[request(enter = text)]
    async fn sit(&mut self, Proto(_key): Proto<Note>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn rung(&mut self) -> Result<Proto<Note>> {
        Ok(Proto(Note { text: self.rung.join(", ") }))
    }

    #[notify(internal)]
    async fn ring(&mut self) {
        self.rung.push("unit".to_owned());
    }

    #[notify(internal)]
    async fn count(&mut self, Msg((word, number)): Msg<(String, u32)>) {
        self.rung.push(format!("{word} {number}"));
    }

    #[notify(internal)]
    async fn say(&mut self, Proto(note): Proto<Note>) {
        self.rung.push(note.text);
    }

    #[notify(internal)]
    async fn shout(&mut self, Raw(body): Raw) {
        self.rung.push(String::from_utf8_lossy(&body).into_owned());
    }
}

/// JSON in reverse. It claims to need types, as bincode does, so its timers are stored in dunlin's own form.
struct Backward;

impl Serializer for Backward {
    fn name(&self) -> &'static str {
        "backward"
    }

    fn is_self_describing(&self) -> bool {
        false
    }

    fn serialize(
        &self,
        value: &dyn erased_serde::Serialize,
        out: &mut Vec<u8>,
    ) -> Result<(), erased_serde::Error> {
        out.extend(serde_json::to_vec(value).unwrap().iter().rev());
        Ok(())
    }

    fn deserialize(
        &self,
        payload: &[u8],
        read: &mut dyn FnMut(&mut dyn erased_serde::Deserializer<'_>) -> Result<(), erased_serde::Error>,
    ) -> Result<(), erased_serde::Error> {
        let json: Vec<u8> = payload.iter().rev().copied().collect();
        read(&mut <dyn erased_serde::Deserializer<'_>>::erase(&mut serde_json::Deserializer::from_slice(
            &json,
        )))
    }
}

#[tokio::test(start_paused = true)]
async fn the_rooms_of_each_release_keep_their_timelines_and_their_timers_under_other_serializers() {
    let serializers: [(_, SerializerKind); 2] =
        [("protobuf", Protobuf.into()), ("backward", Backward.into())];
    for fixture in DESKS.fixtures() {
        for (name, serializer) in &serializers {
            let timelines: [String; 3] =
                serde_json::from_value(fixture.json(&format!("desks/{name}.json"))).unwrap();
            let app = gate().serializer(serializer.clone()).rooms::<Desk>();

            let check = async |node: &_| {
                let ann = login(node, "ann").await;
                ann.notify_raw("$member.stay", r#"{"id":1,"route":"Desk.sit"}"#).await.unwrap();
                ann.request::<()>("Desk.sit", Proto(Note { text: "pond".to_owned() })).await.unwrap();
                let opened: RoomOpened = ann.expect().await.unwrap();
                let [first, second, third] = timelines.map(|id| opened.kept[&id]);
                assert!(first < second && second < third && third == opened.time, "{name}: {opened:?}");

                sleep(Duration::from_secs(300)).await;
                let Proto(rung): Proto<Note> = ann.request("Desk.rung", ()).await.unwrap();
                assert_eq!(rung.text, "unit, serde 7, proto, raw", "{name}");
            };
            fixture.with_store(&format!("desks/{name}"), app, check).await;
        }
    }
}
