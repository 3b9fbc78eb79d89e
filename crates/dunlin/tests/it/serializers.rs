//! Timers, server-side calls, typed clients and errors work whatever format the clients use.

mod formats;

use std::time::Duration;

use dunlin::serializer::SerializerKind;
use dunlin::{
    App, CallError, ClientConfig, ClientSys, Deferred, Error, Event, Json, Msg, Proto, Protobuf, Raw, Result,
    Room, RoomEnded, State, TestCluster, Uid, service,
};
use prost::Message;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use self::formats::{Inverted, Postcard};
use crate::support::Journal;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq, Message, Event)]
#[event("onNote", protobuf)]
pub(crate) struct Note {
    #[prost(uint32, tag = "1")]
    code: u32,
    #[prost(string, tag = "2")]
    text: String,
}

fn note(text: &str) -> Proto<Note> {
    Proto(Note { code: 0, text: text.to_owned() })
}

#[derive(Default, Serialize, Deserialize)]
struct Desk {}

#[service(room, client)]
impl Desk {
    #[request(enter = text)]
    async fn sit(&mut self, Proto(_key): Proto<Note>) -> Result<()> {
        Ok(())
    }

    #[request(internal, open)]
    async fn wind(&mut self, room: Room) -> Result<()> {
        room.later(MINUTE, "Desk.ring", &())?;
        room.set_timer("a", 2 * MINUTE, "Desk.count", &("serde", 7_u32))?;
        room.set_deadline("b", 3 * MINUTE, "Desk.say", &note("proto"))?;
        room.set_turn_deadline("c", 4 * MINUTE, "Desk.shout", &Raw("raw".into()))
    }

    #[notify(internal)]
    async fn ring(&mut self, State(journal): State<Journal>) {
        journal.note("unit");
    }

    #[request(internal)]
    async fn count(&mut self, State(journal): State<Journal>, Msg(pair): Msg<(String, u32)>) -> Result<u32> {
        journal.note(format!("{} {}", pair.0, pair.1));
        Ok(pair.1 + 1)
    }

    #[request]
    async fn say(
        &mut self,
        room: Room,
        journal: State<Journal>,
        message: Proto<Note>,
    ) -> Result<Proto<Note>> {
        journal.note(&message.0.text);
        room.broadcast(&message.0)?;
        Ok(message)
    }

    #[request(internal)]
    async fn shout(&mut self, State(journal): State<Journal>, Raw(body): Raw) -> Result<Raw> {
        journal.note(String::from_utf8_lossy(&body));
        Ok(Raw(body))
    }

    #[request(internal, open, deferred)]
    async fn describe(&mut self) -> Result<Deferred<Value>> {
        Ok(Deferred::ready(json!({ "seats": 4 })))
    }

    #[left]
    async fn left(&mut self, State(journal): State<Journal>, uid: Option<Uid>) {
        journal.note(format!("{:?} left", uid.as_deref()));
    }

    #[left]
    async fn user_left(&mut self, State(journal): State<Journal>, Uid(uid): Uid) {
        journal.note(format!("bye, {uid}"));
    }
}

struct Plain;

#[service(client, serializer = Json)]
impl Plain {
    #[request]
    async fn double(&self, Msg(number): Msg<u32>) -> Result<u32> {
        Ok(2 * number)
    }
}

struct Secret;

#[service(client, serializer = Inverted)]
impl Secret {
    #[request]
    async fn double(&self, Msg(number): Msg<u32>) -> Result<u32> {
        Ok(2 * number)
    }
}

#[derive(Default)]
struct Mixed;

#[service(room, ephemeral, json_fallback)]
impl Mixed {
    #[request(enter = text)]
    async fn sit(&mut self, Proto(_key): Proto<Note>) -> Result<()> {
        Ok(())
    }

    #[request(deferred)]
    async fn seats(&mut self) -> Result<Deferred<u32>> {
        Ok(Deferred::ready(4))
    }
}

fn backend(format: &SerializerKind, journal: &Journal) -> App {
    let app = App::for_tests().serializer(format.clone()).state(journal.clone());
    app.rooms::<Desk>().rooms::<Mixed>().service(Plain).service(Secret)
}

#[tokio::test(start_paused = true)]
async fn timers_carry_every_kind_of_payload_to_the_next_host() {
    let unchanged = formats::all().map(|format| (format.clone(), format));
    let upgraded = [
        (Json.into(), Protobuf.into()),
        (Postcard { is_self_describing: true }.into(), Postcard { is_self_describing: false }.into()),
    ];
    for (before, after) in unchanged.into_iter().chain(upgraded) {
        let journal = Journal::default();
        let mut cluster = TestCluster::new();
        cluster.start("old", backend(&before, &journal)).await.unwrap();
        DeskClient::wind(&cluster.node("old").rooms().room("a")).await.unwrap();

        cluster.start("new", backend(&after, &journal)).await.unwrap();
        cluster.stop("old").await;
        sleep(5 * MINUTE).await;
        assert_eq!(journal.entries(), ["unit", "serde 7", "proto", "raw"], "{before:?} to {after:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn stored_timer_payloads_are_read_under_protobuf_and_postcard() {
    let postcard = Postcard { is_self_describing: false };
    let cases: [(SerializerKind, &str, &str, &str); 3] = [
        (Protobuf.into(), "Desk.say", "\x12\x05proto", "proto"),
        (Protobuf.into(), "Desk.count", r#"["serde",7]"#, "serde 7"),
        (postcard.into(), "Desk.count", r#"["$dunlin/2",["serde",7]]"#, "serde 7"),
    ];
    for (format, route, stored, expected) in cases {
        let journal = Journal::default();
        let node = backend(&format, &journal).local().await.unwrap();
        DeskClient::describe(&node.rooms().room("a")).await.unwrap();

        // `Raw` puts the bytes into the schedule unchanged, as loading a room does.
        let room = node.open_rooms().remove(0);
        room.set_deadline("a", MINUTE, route, &Raw(stored.into())).unwrap();
        sleep(2 * MINUTE).await;

        assert_eq!(journal.entries(), [expected], "{route} under {format:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_use_the_format_of_their_route_even_from_a_node_without_it() {
    for format in formats::all() {
        let mut nodes = TestCluster::new();
        nodes.start("backend", backend(&format, &Journal::default())).await.unwrap();
        nodes.start("gate", App::for_tests().serializer(format.clone())).await.unwrap();
        for name in ["backend", "gate"] {
            let case = format!("{format:?} from the {name}");
            let desk = nodes.node(name).rooms().room("a");
            assert_eq!(DeskClient::describe(&desk).await.expect(&case), json!({ "seats": 4 }));
            assert_eq!(DeskClient::count(&desk, &("n".to_owned(), 1)).await.expect(&case), 2);
            assert_eq!(DeskClient::say(&desk, &note("hi")).await.expect(&case), note("hi"));
            assert_eq!(DeskClient::shout(&desk, &Raw("ho".into())).await.expect(&case).0, "ho");
            DeskClient::ring(&desk).await.expect(&case);

            let cluster = nodes.node(name).cluster();
            assert_eq!(PlainClient::double(&cluster, &2).await.expect(&case), 4);
            assert_eq!(SecretClient::double(&cluster, &3).await.expect(&case), 6);
            let mut all = cluster.call_all::<u32>("Plain.double", &4).await.expect(&case);
            assert_eq!(all.remove(0).answer.expect(&case), 8);
            assert_eq!(cluster.call::<u32>("No.route", &1).await.unwrap_err().code(), 404, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_test_client_reads_responses_and_events_in_every_format() {
    for format in formats::all() {
        let node = backend(&format, &Journal::default()).local().await.unwrap();
        let client = node.connect_with(ClientConfig::default()).await.unwrap();
        assert_eq!(client.request("Plain.double", 2).await, Ok(4), "{format:?}");
        client.request::<()>("Desk.sit", note("a")).await.unwrap();
        assert_eq!(client.request("Desk.say", note("hi")).await, Ok(note("hi")), "{format:?}");
        assert_eq!(client.expect().await, Ok(note("hi")), "{format:?}");

        node.open_rooms()[0].end();
        client.expect::<RoomEnded>().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_json_fallback_changes_only_serde_routes_under_protobuf() {
    let cases: [(SerializerKind, &[u8], &[u8]); 2] =
        [(Protobuf.into(), b"", b"4"), (Postcard { is_self_describing: false }.into(), b"", &[4])];
    for (format, unit, seats) in cases {
        let app = backend(&format, &Journal::default());
        let client = app.connect().await.unwrap();
        assert_eq!(client.request::<Raw>("Mixed.sit", note("a")).await.unwrap().0, unit);
        assert_eq!(client.request_raw("Mixed.seats", "").await.unwrap(), seats);
    }
}

#[tokio::test(start_paused = true)]
async fn under_protobuf_a_deadline_must_match_its_handler() {
    let node = backend(&Protobuf.into(), &Journal::default()).local().await.unwrap();
    DeskClient::describe(&node.rooms().room("a")).await.unwrap();
    let room = node.open_rooms().remove(0);
    assert!(room.set_deadline("a", MINUTE, "Desk.say", &json!({ "text": "hi" })).is_err());
    assert!(room.set_deadline("a", MINUTE, "Desk.count", &note("hi")).is_err());
    assert!(room.set_deadline("a", MINUTE, "Desk.say", &()).is_ok());
}

#[tokio::test(start_paused = true)]
async fn nano_clients_receive_the_error_bytes_and_the_test_client_reads_the_error() {
    for format in formats::all() {
        let app = || {
            let encode = |error: &Error| Note { code: error.code(), text: String::new() }.encode_to_vec();
            App::for_tests().serializer(format.clone()).error_bytes(encode)
        };
        let fail = async || -> Result<()> {
            Err(Error::conflict("é".repeat(100)).with_details(json!({ "reason": "full" })))
        };
        let mut nodes = TestCluster::new();
        nodes.start("backend", app().route("A.fail", fail)).await.unwrap();
        nodes.start("gate", app()).await.unwrap();

        for name in ["backend", "gate"] {
            let config = ClientConfig { sys: ClientSys::default(), ..ClientConfig::default() };
            let nano = nodes.node(name).connect_with(config).await.unwrap();
            for (route, code) in [("A.fail", 409), ("A.nope", 404)] {
                let response: Proto<Note> = nano.request(route, ()).await.unwrap();
                assert_eq!(response.0.code, code, "{format:?} on the {name}");
            }

            let client = nodes.connect(name).await.unwrap();
            let details = (format.name() != "postcard").then(|| json!({ "reason": "full" }));
            let error = CallError::Server { code: 409, message: "é".repeat(100), details };
            assert_eq!(client.request::<()>("A.fail", ()).await, Err(error), "{format:?} on the {name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nano_clients_receive_no_error_that_they_could_take_for_a_success() {
    for format in formats::all() {
        let app = || App::for_tests().serializer(format.clone());
        let fail = async || -> Result<()> { Err(Error::conflict("sold out")) };
        let echo = |Raw(body): Raw| async move { Ok(Raw(body)) };
        let mut nodes = TestCluster::new();
        nodes.start("backend", app().route("A.fail", fail).route("A.echo", echo)).await.unwrap();
        nodes.start("gate", app()).await.unwrap();
        let has_field_names = matches!(format.name(), "json" | "inverted");

        for name in ["backend", "gate"] {
            let case = format!("{format:?} on the {name}");
            let config = ClientConfig { sys: ClientSys::default(), ..ClientConfig::default() };
            let nano = nodes.node(name).connect_with(config).await.unwrap();
            for route in ["A.fail", "A.nope"] {
                let response = nano.request::<Raw>(route, ()).await;
                assert_eq!(response.is_ok(), has_field_names, "{case}");
            }
            assert_eq!(nano.request_raw("A.echo", "on").await.expect(&case), "on");

            let client = nodes.connect(name).await.unwrap();
            let failed = client.request::<()>("A.fail", ()).await;
            assert!(matches!(failed, Err(CallError::Server { code: 409, .. })), "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_knows_its_members_by_user_id_and_sends_them_raw_bytes() {
    let journal = Journal::default();
    let node = backend(&Protobuf.into(), &journal).local().await.unwrap();
    let ann = node.connect_with(ClientConfig::default()).await.unwrap();
    ann.request::<()>("Desk.sit", note("a")).await.unwrap();
    let room = node.open_rooms().remove(0);
    let session = room.members().remove(0);
    session.bind("ann").await.unwrap();
    let guest = node.connect_with(ClientConfig::default()).await.unwrap();
    guest.request::<()>("Desk.sit", note("a")).await.unwrap();

    let found: Vec<_> = room.members_of_uid("ann").iter().map(dunlin::Session::id).collect();
    assert_eq!(found, [session.id()]);

    room.multicast_raw("onNote", note("users").0.encode_to_vec(), |member| member.uid().is_some()).unwrap();
    room.broadcast_raw("onNote", note("all").0.encode_to_vec()).unwrap();
    assert_eq!(ann.expect().await, Ok(note("users")));
    for client in [ann, guest] {
        assert_eq!(client.expect().await, Ok(note("all")));
        client.close().await;
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(journal.entries(), ["Some(\"ann\") left", "bye, ann", "None left"]);
}

struct Blobs;

#[service(client)]
impl Blobs {
    #[request]
    async fn size(&self, Raw(blob): Raw) -> Result<usize> {
        Ok(blob.len())
    }
}

impl BlobsClient {
    async fn size(cluster: &dunlin::Cluster, blob: &'static str) -> Result<usize> {
        cluster.call("Blobs.size", &Raw(blob.into())).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_handwritten_stub_for_a_raw_handler_takes_priority() {
    let app = App::for_tests().service(Blobs);
    let node = app.local().await.unwrap();
    assert_eq!(BlobsClient::size(&node.cluster(), "abc").await.unwrap(), 3);
}

/// Zero-sized, like `()`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Status {
    Ready,
}

struct Probe;

#[service]
impl Probe {
    #[request(internal)]
    async fn status(&self) -> Result<Status> {
        Ok(Status::Ready)
    }
}

#[tokio::test(start_paused = true)]
async fn an_internal_route_can_return_an_enum_with_one_variant() {
    for format in formats::all() {
        let node = App::for_tests().serializer(format.clone()).service(Probe).local().await.unwrap();

        let status = node.cluster().call::<Status>("Probe.status", &()).await;
        assert_eq!(status.unwrap(), Status::Ready, "{format:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_protobuf_event_of_a_json_application_is_not_escaped_for_a_nano_client() {
    let app = App::for_tests().route("Bird.sing", |session: dunlin::Session| async move {
        session.push(&note("🐦").0)?;
        session.push(&note("🐦"))?;
        Ok(())
    });
    let node = app.local().await.unwrap();
    let config = ClientConfig { sys: ClientSys::default(), ..ClientConfig::default() };
    let client = node.connect_with(config).await.unwrap();

    client.request::<()>("Bird.sing", ()).await.unwrap();
    for _ in 0..2 {
        assert_eq!(client.try_push().unwrap().body, note("🐦").0.encode_to_vec());
    }
}
