//! Documents as frameworks write them.

use serde_json::{Map, Value};

use super::*;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Fields {
    #[serde(deserialize_with = "id")]
    user: Option<String>,
    #[serde(deserialize_with = "ids")]
    join: Vec<String>,
    #[serde(deserialize_with = "text")]
    kick: Option<String>,
    #[serde(deserialize_with = "object")]
    set: Map<String, Value>,
    #[serde(deserialize_with = "list")]
    push: Vec<Self>,
    #[serde(deserialize_with = "or_default")]
    is_quiet: bool,
    body: Option<Box<RawValue>>,
}

fn read(document: &str) -> Fields {
    parse(document.as_bytes()).unwrap()
}

fn rejection(document: &str) -> ParseError {
    parse::<Fields>(document.as_bytes()).unwrap_err()
}

#[test]
fn text_from_windows_is_read_and_malformed_text_is_rejected() {
    let document = r#"{"kick":"für"}"#;
    let utf16: Vec<u8> = format!("\u{feff}{document}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(format!("{:?}", parse::<Fields>(&utf16).unwrap()), format!("{:?}", read(document)));
    assert!(parse::<Fields>(b"{\"kick\":\"f\xfcr\"}").is_err());
}

#[test]
fn null_and_empty_values_are_unset() {
    for document in [
        "",
        " \r\n",
        "null",
        "[]",
        "\u{feff}{}",
        "\u{feff}",
        r#"{"user":null,"join":null,"kick":null,"set":null,"push":null,"is_quiet":null,"body":null}"#,
        r#"{"user":"","join":[],"kick":"","set":[],"push":{},"is_quiet":false}"#,
        r#"{"join":[null,""],"set":"","push":""}"#,
    ] {
        assert_eq!(format!("{:?}", read(document)), format!("{:?}", Fields::default()), "{document}");
    }
}

#[test]
fn whole_numbers_are_ids_and_a_list_has_each_id_once() {
    let fields = read(r#"{"user":18446744073709551615,"join":[17,"b","17",17.0,-3,0]}"#);
    assert_eq!(fields.user.unwrap(), "18446744073709551615");
    assert_eq!(fields.join, ["17", "b", "-3", "0"]);
}

#[test]
fn numbers_that_may_be_rounded_are_not_ids() {
    for number in ["1.5", "18446744073709551616", "9007199254740993.0"] {
        assert_eq!(rejection(&format!(r#"{{"user":{number}}}"#)).field(), Some("user"), "{number}");
    }
}

#[test]
fn payloads_keep_their_text() {
    let fields = read(r#"{"push":[{"body":{"b": 1.10, "a":[]}}]}"#);
    assert_eq!(fields.push[0].body.as_ref().unwrap().get(), r#"{"b": 1.10, "a":[]}"#);
}

#[test]
fn errors_name_the_field() {
    for (document, field) in [
        (r#"{"user":true}"#, Some("user")),
        (r#"{"join":"lobby"}"#, Some("join")),
        (r#"{"set":[1]}"#, Some("set")),
        (r#"{"members":[]}"#, Some("members")),
        (r#"{"push":[{},{"join":["a",{}]}]}"#, Some("push[1].join[1]")),
        (r#"["ann"]"#, None),
        ("<br />Warning", None),
        ("{} {}", None),
        (r#"{"user":"#, None),
    ] {
        assert_eq!(rejection(document).field(), field, "{document}");
    }
    let text = rejection(r#"{"user":true}"#).to_string();
    assert!(text.starts_with("field `user`: ") && text.contains("expected a string or an integer"), "{text}");
}

#[test]
fn empty_bytes_are_a_payload_unless_there_is_a_body() {
    let body = RawValue::from_string("1".to_owned()).unwrap();
    let (empty, bytes) = (Some(Base64::default()), Some(Base64("a".into())));
    assert_eq!(body_base64(Some(&body), empty.clone()), None);
    assert_eq!(body_base64(Some(&body), bytes.clone()), bytes);
    assert_eq!(body_base64(Some(RawValue::NULL), empty.clone()), empty);
    assert_eq!(body_base64(None, empty.clone()), empty);
}
