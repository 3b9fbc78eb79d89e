//! The API document of an application: which types it finds, and how it names them.

use std::collections::BTreeMap;

use dunlin::service::{Call, Extract, Needs};
use dunlin::{
    ApiError, App, ClientConfig, Error, Event, Msg, Raw, Result, RouteOptions, Session, SessionId, service,
};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

fn document(app: &App) -> Value {
    app.api_document().unwrap().json
}

fn names(document: &Value) -> Vec<&str> {
    document["$defs"].as_object().unwrap().keys().map(String::as_str).collect()
}

/// A service whose type `Join` has these fields.
macro_rules! joining {
    ($module:ident, $name:literal, $($field:ident: $ty:ty),*) => {
        mod $module {
            use super::*;

            #[derive(Serialize, Deserialize, JsonSchema)]
            pub(super) struct Join { $($field: $ty),* }

            #[derive(Serialize, Deserialize, JsonSchema)]
            pub(super) struct Wrapper { join: Join }

            pub(super) struct Service;

            #[service(name = $name)]
            impl Service {
                #[request]
                async fn join(&self, Msg(wrapper): Msg<Wrapper>) -> Result<Join> {
                    Ok(wrapper.join)
                }
            }
        }
    };
}

joining!(chat, "Chat", room: String);
joining!(chat_again, "Talk", room: String);
joining!(game, "Game", seat: u8);
joining!(lax, "Lax", note: Option<String>);

#[test]
fn different_types_with_one_name_get_the_names_of_their_services_in_any_order() {
    let one = document(&App::for_tests().service(chat::Service).service(game::Service));
    let other = document(&App::for_tests().service(game::Service).service(chat::Service));
    assert_eq!(one.to_string(), other.to_string());
    // The wrappers differ only in the types that they refer to.
    assert_eq!(names(&one), ["ChatJoin", "ChatWrapper", "GameJoin", "GameWrapper"]);
    assert_eq!(one["$defs"]["GameWrapper"]["properties"]["join"], json!({ "$ref": "#/$defs/GameJoin" }));
    assert_eq!(one["routes"]["Chat.join"]["out"], json!({ "$ref": "#/$defs/ChatJoin" }));
}

#[test]
fn equal_types_with_one_name_are_one() {
    assert_eq!(
        names(&document(&App::for_tests().service(chat::Service).service(chat_again::Service))),
        ["Join", "Wrapper"]
    );
}

#[test]
fn an_option_may_be_left_out_of_a_payload_and_is_always_in_a_response() {
    let document = document(&App::for_tests().service(lax::Service));
    assert_eq!(names(&document), ["Join", "JoinInput", "Wrapper"]);
    assert_eq!(document["$defs"]["Join"]["required"], json!(["note"]));
    assert_eq!(document["$defs"]["JoinInput"].get("required"), None);
}

#[derive(Serialize, Deserialize, Event)]
#[event("onPlain")]
struct Plain;

#[derive(Serialize, Deserialize)]
struct Untyped(u8);

#[derive(Default)]
struct Loose;

#[service(room, ephemeral, events(Plain))]
impl Loose {
    #[synced]
    fn part(&self) -> Untyped {
        Untyped(1)
    }

    #[request(create)]
    async fn call(&mut self, Msg(value): Msg<Untyped>) -> Result<Vec<Untyped>> {
        Ok(vec![value])
    }

    #[request]
    async fn hidden(&mut self) -> Result<impl Serialize + use<>> {
        Ok(1)
    }

    #[request]
    async fn raw(&mut self, Raw(bytes): Raw) -> Result<Raw> {
        Ok(Raw(bytes))
    }

    #[request(internal)]
    async fn internal(&mut self, Msg(_value): Msg<Untyped>) -> Result<()> {
        Ok(())
    }
}

#[test]
fn types_without_a_schema_compile_and_are_listed() {
    let document = App::for_tests().rooms::<Loose>().api_document().unwrap();
    let routes = &document.json["routes"];
    assert_eq!(
        routes.as_object().unwrap().keys().collect::<Vec<_>>(),
        ["Loose.call", "Loose.hidden", "Loose.raw"]
    );
    assert_eq!((routes["Loose.call"].get("in"), routes["Loose.call"].get("out")), (None, None));
    assert_eq!((&routes["Loose.raw"]["in"], &routes["Loose.raw"]["out"]), (&json!(true), &json!(true)));
    assert_eq!(document.json["rooms"], json!({ "Loose": { "many": false, "parts": { "part": true } } }));
    assert_eq!(document.json["events"], json!({ "onPlain": true }));
    let expected = [
        ("the answer of Loose.call", "alloc::vec::Vec<it::document::Untyped>"),
        ("the answer of Loose.hidden", "impl Trait"),
        ("the event onPlain", "it::document::Plain"),
        ("the part part of Loose", "it::document::Untyped"),
        ("the payload of Loose.call", "it::document::Untyped"),
    ];
    assert_eq!(document.untyped, BTreeMap::from(expected.map(|(place, name)| (place.to_owned(), name))));
}

#[derive(ApiError)]
enum BuyError {
    /// The purse is
    /// too light.
    ///
    /// Only the first paragraph is sent.
    #[code(1001)]
    Poor { missing: u32, r#type: &'static str },
    #[code(1002)]
    Owned(SessionId),
    #[code(1003)]
    Closed,
}

/// An extractor that reads the payload.
struct Checked<T>(T);

impl<T: DeserializeOwned + JsonSchema + Send> Extract for Checked<T> {
    const READS_BODY: bool = true;

    fn extract(call: &mut Call) -> Result<Self> {
        Msg::extract(call).map(|Msg(value)| Self(value))
    }

    fn needs(needs: &mut Needs) {
        Msg::<T>::needs(needs);
        needs.types().payload::<T>();
    }
}

struct Shop;

#[service]
impl Shop {
    #[request]
    async fn buy(&self, Checked(item): Checked<u8>) -> Result<(), BuyError> {
        Err(match item {
            0 => BuyError::Poor { missing: 3, r#type: "gold" },
            1 => BuyError::Owned(SessionId::from(7)),
            _ => BuyError::Closed,
        })
    }

    #[request(errors = BuyError)]
    async fn sell(&self, _session: Session, item: Result<Msg<bool>>) -> Result<bool> {
        Ok(item?.0)
    }
}

#[tokio::test]
async fn an_api_error_reaches_the_client_with_code_message_and_details() {
    let app = App::for_tests().service(Shop);
    let client = app.connect().await.unwrap();
    let expected = [
        (1001, "The purse is too light.", Some(json!({ "missing": 3, "type": "gold" }))),
        (1002, "Owned", Some(json!("7"))),
        (1003, "Closed", None),
    ];
    for (item, expected) in expected.into_iter().enumerate() {
        let error = client.request::<()>("Shop.buy", item).await.unwrap_err();
        let dunlin::CallError::Server { code, message, details } = error else { panic!("{error}") };
        assert_eq!((code, &*message, details), expected);
    }
}

#[test]
fn errors_come_from_the_return_type_or_from_an_option() {
    let options = RouteOptions::default().schema::<(), String>().errors::<BuyError>();
    let app = App::for_tests()
        .service(Shop)
        .route_with("Shop.name", options, async || Err::<String, _>(Error::from(BuyError::Closed)));
    let routes = &document(&app)["routes"];
    let errors = &routes["Shop.buy"]["errors"];
    assert_eq!(errors["1001"]["details"]["required"], json!(["missing", "type"]));
    assert_eq!(errors["1002"], json!({ "name": "Owned", "docs": "", "details": { "type": "string" } }));
    assert_eq!(errors["1003"], json!({ "name": "Closed", "docs": "" }));
    assert_eq!((&routes["Shop.sell"]["errors"], &routes["Shop.name"]["errors"]), (errors, errors));

    assert_eq!(routes["Shop.buy"]["in"]["format"], "uint8");
    assert_eq!(
        routes["Shop.buy"]["out"],
        json!({ "type": "object", "properties": {} }),
        "`()` is sent as `{{}}`"
    );
    assert_eq!(routes["Shop.sell"]["in"], json!({ "type": "boolean" }));
    assert_eq!(routes["Shop.name"]["in"], json!({ "type": "null" }));
}

#[test]
fn an_event_with_two_types_can_be_either() {
    #[derive(Serialize, JsonSchema, Event)]
    #[event("onChange")]
    struct Named(String);
    #[derive(Serialize, JsonSchema, Event)]
    #[event("onChange")]
    struct Counted(u8);

    let document = document(&App::for_tests().event::<Named>().event::<Counted>().event::<Named>());
    let expected = json!({ "anyOf": [{ "$ref": "#/$defs/Counted" }, { "$ref": "#/$defs/Named" }] });
    assert_eq!(document["events"]["onChange"], expected);
}

#[tokio::test]
async fn new_clients_are_counted_by_their_document() {
    let recorder = DebuggingRecorder::new();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let app = App::for_tests().api_id("0a0a0a0a");
    for api in [Some(json!("0a0a0a0a")), Some(json!("0b0b0b0b")), Some(json!(7)), None] {
        let mut config = ClientConfig::default();
        config.sys.other.extend(api.map(|api| ("api".to_owned(), api)));
        app.connect_with(config).await.unwrap();
    }
    let metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
    let counts = metrics.filter(|(key, ..)| key.key().name() == "dunlin_client_api_total");
    let counts =
        counts.map(|(key, _, _, count)| (key.key().labels().next().unwrap().value().to_owned(), count));
    let expected = [("current", 1), ("none", 1), ("other", 2)];
    assert_eq!(
        counts.collect::<BTreeMap<_, _>>(),
        expected.map(|(api, count)| (api.to_owned(), DebugValue::Counter(count))).into()
    );
}
