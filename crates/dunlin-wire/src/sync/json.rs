//! JSON for payloads, responses and events that supports the same map keys as synchronized state.
//!
//! `serde_json` rejects tuple and struct keys, and can't read numeric keys inside a tagged enum. These
//! functions try `serde_json` first, so other values pay no extra cost.

use std::fmt;

use serde::de::{DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Error, Value};

use super::deserialize::{Tree, is_json_key, read_tree};
use super::encoded::Encoded;
use super::format::tag;
use super::layout::{self, HEADER_LEN, RECORD, after};
use super::state::Node;
use crate::parse_json;

/// Like `serde_json::to_vec`, but a key that is a tuple, a struct or a variant with fields is encoded as a
/// string containing its JSON.
///
/// ```
/// let board = std::collections::HashMap::from([((1, -2), "wall")]);
/// assert_eq!(dunlin_wire::sync::to_json(&board).unwrap(), br#"{"[1,-2]":"wall"}"#);
/// ```
///
/// # Errors
/// The value's `Serialize` failed, a key is `null`, or a value with such keys exceeds the limits for a part.
pub fn to_json<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, Error> {
    serde_json::to_vec(value).or_else(|error| serde_json::to_vec(&Layout(with_keys(value, error)?.bytes())))
}

/// Like `serde_json::to_value`, with the keys of [`to_json`].
///
/// # Errors
/// Same as [`to_json`].
pub fn to_json_value<T: Serialize + ?Sized>(value: &T) -> Result<Value, Error> {
    serde_json::to_value(value)
        .or_else(|error| serde_json::to_value(Layout(with_keys(value, error)?.bytes())))
}

/// Encodes a value that `serde_json` rejected with `error`. When serializing, it only reports syntax errors
/// for keys.
fn with_keys<T: Serialize + ?Sized>(value: &T, error: Error) -> Result<Encoded, Error> {
    if error.is_syntax() { Encoded::new(value, None).map_err(Error::custom) } else { Err(error) }
}

/// Like `serde_json::from_slice`, with the keys of [`to_json`].
///
/// # Errors
/// The text is not JSON, or does not have the shape of `T`.
pub fn from_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(json).or_else(|error| reread_json(json, error, |tree| T::deserialize(tree)))
}

/// The second half of [`from_json`]: reads `json` with `read`, after `serde_json` has failed with `error`.
///
/// # Errors
/// Returns `error`, unless a map key may have caused it. In that case, returns the error from `read`.
pub fn reread_json<T>(
    json: &[u8],
    error: Error,
    read: impl Fn(Tree<'_>) -> Result<T, Error>,
) -> Result<T, Error> {
    read_tree(&parse_if_keyed(json, error)?, read)
}

fn parse_if_keyed(json: &[u8], error: Error) -> Result<Node, Error> {
    if error.is_data()
        && let Ok(node) = parse_json(json)
        && has_json_key(&node)
    {
        return Ok(node);
    }
    Err(error)
}

fn has_json_key(node: &Node) -> bool {
    if let Node::List(children) = node {
        return children.iter().any(has_json_key);
    }
    let Node::Object(entries) = node else { return false };
    entries.iter().any(|(key, value)| is_json_key(key) || has_json_key(value))
}

/// The first value in a slice in the `layout` format.
pub(super) struct Layout<'a>(pub(super) &'a [u8]);

impl Serialize for Layout<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let value = layout::first(self.0);
        if let Some(int) = layout::int(value) {
            return serializer.serialize_i64(int);
        }
        match *value {
            [kind @ (tag::FALSE | tag::TRUE)] => serializer.serialize_bool(kind == tag::TRUE),
            [tag::UINT, ..] => serializer.serialize_u64(layout::operand(value).0),
            [tag::F32, a, b, c, d] => serializer.serialize_f32(f32::from_le_bytes([a, b, c, d])),
            [tag::F64, ref bytes @ ..] => bytes.try_into().ok().map(f64::from_le_bytes).serialize(serializer),
            [tag::TEXT, ..] => serializer.serialize_str(&String::from_utf8_lossy(layout::text(value))),
            [tag::LIST, ..] => serializer.collect_seq(layout::values(after(value, HEADER_LEN)).map(Layout)),
            [tag::OBJECT | RECORD, ..] => serializer.collect_map(
                layout::entries(after(value, HEADER_LEN))
                    .map(|entry| (Layout(entry), Layout(after(entry, layout::value_len(entry))))),
            ),
            _ => serializer.serialize_unit(),
        }
    }
}

/// Keeps duplicate keys, unlike `serde_json::Value`, so that a struct still rejects a duplicate field.
impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_bool<E>(self, is_true: bool) -> Result<Node, E> {
        Ok(Node::Bool(is_true))
    }

    fn visit_i64<E>(self, int: i64) -> Result<Node, E> {
        Ok(Node::Int(int))
    }

    fn visit_u64<E>(self, uint: u64) -> Result<Node, E> {
        Ok(Node::Uint(uint))
    }

    fn visit_f64<E>(self, float: f64) -> Result<Node, E> {
        Ok(Node::F64(float.to_bits()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Node, E> {
        Ok(Node::Text(text.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Node, A::Error> {
        std::iter::from_fn(|| list.next_element::<Node>().transpose())
            .collect::<Result<_, _>>()
            .map(Node::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
        let entries = std::iter::from_fn(|| map.next_entry::<String, Node>().transpose());
        let entries = entries.map(|entry| entry.map(|(key, value)| (key.into(), value)));
        entries.collect::<Result<_, _>>().map(Node::Object)
    }
}
