//! [`RoomOrder`]: how a service declares that its calls are ordered per room, and how they name their room.
//!
//! The declaration is plain data, so a gate that doesn't host the service can read it from the host's node
//! record (`cluster/rooms/orders.rs`). Read next: `strand.rs`, then `call_order.rs`.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use dunlin_wire::sync::SYNC_METHOD;
use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer as _, Serialize};
use serde_json::Value;

/// Orders a session's calls to a room service per room, so that a slow room doesn't delay the other rooms.
/// Pass it to [`RoomMount::order_per_room`](super::RoomMount::order_per_room).
///
/// Such a call waits for the session's previous calls to the same room, and for those to ordinary routes,
/// because one of them may be a login. Other calls don't wait for it, unless it [`writes`](Self::writes).
///
/// Payloads must be JSON, and each route that clients call must name its room. All nodes that host the
/// service must declare the same order.
///
/// ```
/// use dunlin::service::RoomOrder;
///
/// let order = RoomOrder::by_field("board").enters(&["open"]).leaves(&["close"]).writes(&["draw"]);
/// # drop(order);
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[must_use]
pub struct RoomOrder {
    #[serde(skip)]
    pub(crate) service: String,
    field: String,
    enters: Vec<String>,
    leaves: Vec<String>,
    writes: Vec<String>,
    pushes: Option<Pushes>,
    logout_push: Option<String>,
}

/// The arguments of [`RoomOrder::pushes`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Pushes {
    route_prefix: String,
    field: String,
    key_prefix: String,
}

/// What a call does in its room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallRole {
    Enter,
    Leave,
    Write,
    Other,
}

impl RoomOrder {
    /// Reads the room's key from this string or integer field of each payload. Make it the first field of
    /// your payload types, because serde also accepts a struct as an array. The node logs a warning if a
    /// client enters a room whose key isn't in this field.
    pub fn by_field(field: &str) -> Self {
        Self { field: field.to_owned(), ..Self::default() }
    }

    /// Lists the methods with which a client enters a room; you must list all of them. If the user logs out
    /// while one runs, the call fails and the session leaves the room again.
    pub fn enters(self, methods: &[&str]) -> Self {
        Self { enters: owned(methods), ..self }
    }

    /// Lists the methods with which a client leaves a room.
    pub fn leaves(self, methods: &[&str]) -> Self {
        Self { leaves: owned(methods), ..self }
    }

    /// Lists the methods that change a room. The session's later writes and calls to ordinary routes wait up
    /// to 250 ms for such a call, so that a logout doesn't overtake it.
    pub fn writes(self, methods: &[&str]) -> Self {
        Self { writes: owned(methods), ..self }
    }

    /// Declares how pushes name their room: the route starts with `route_prefix`, and the string `field` is
    /// `key_prefix` followed by the key. No other service's pushes may match this.
    ///
    /// A room's pushes then follow the response that enters it, and the gate drops those that arrive from
    /// another node after a logout. Other pushes are delivered at once.
    pub fn pushes(self, route_prefix: &str, field: &str, key_prefix: &str) -> Self {
        let [route_prefix, field, key_prefix] = [route_prefix, field, key_prefix].map(str::to_owned);
        Self { pushes: Some(Pushes { route_prefix, field, key_prefix }), ..self }
    }

    /// Sets the push that tells a client that a logout has removed it
    /// from a room. Its body is the one field that you declare with [`pushes`](Self::pushes).
    pub fn logout_push(self, route: &str) -> Self {
        Self { logout_push: Some(route.to_owned()), ..self }
    }

    /// Binds the declaration to its service.
    pub(crate) fn for_service(self, service: &str) -> Arc<Self> {
        Arc::new(Self { service: service.to_owned(), ..self })
    }

    /// Returns why the declaration can't work for a service with these methods.
    pub(super) fn problem(&self, has_method: impl Fn(&str) -> bool) -> Option<String> {
        if self.field.is_empty() {
            return Some("has no field: begin with `RoomOrder::by_field(..)`".to_owned());
        }
        if self.logout_push.is_some() && self.pushes.is_none() {
            return Some("has a `logout_push`, which needs `.pushes(..)`".to_owned());
        }
        let mut listed = self.enters.iter().chain(&self.leaves).chain(&self.writes);
        listed.find(|method| !has_method(method)).map(|method| format!("lists the unknown method `{method}`"))
    }

    /// Returns a call's role and the key of its room.
    pub(super) fn read_call(&self, route: &str, body: &[u8]) -> (CallRole, Option<String>) {
        let (_, method) = route.rsplit_once('.').unwrap_or_default();
        let lists = [
            (&self.enters, CallRole::Enter),
            (&self.leaves, CallRole::Leave),
            (&self.writes, CallRole::Write),
        ];
        let listed = lists.into_iter().find(|(methods, _)| methods.iter().any(|name| name == method));
        let field = if method == SYNC_METHOD { "room" } else { self.field.as_str() };
        (listed.map_or(CallRole::Other, |(_, role)| role), read_field(body, field))
    }

    /// Whether a client leaves a room with this route.
    pub(crate) fn is_leave(&self, route: &str) -> bool {
        route.rsplit_once('.').is_some_and(|(_, method)| self.leaves.iter().any(|name| name == method))
    }

    /// Returns the declared field if it doesn't hold `key`, which the handler read from the same payload.
    pub(crate) fn wrong_field(&self, body: &[u8], key: &str) -> Option<&str> {
        if read_field(body, &self.field).as_deref() == Some(key) { None } else { Some(self.field.as_str()) }
    }

    /// Returns the service and key of the room that sent a push, if it belongs to one of these services.
    pub(crate) fn room_of_push<'a>(
        orders: impl Iterator<Item = &'a Arc<Self>>,
        route: &str,
        body: &[u8],
    ) -> Option<(&'a str, String)> {
        // Services that share their pushes also share the field, so the body is read only once.
        let mut field = None;
        let mut value = None;
        for order in orders {
            let Some(pushes) = &order.pushes else { continue };
            if !route.starts_with(&pushes.route_prefix) {
                continue;
            }

            if field.replace(&pushes.field) != Some(&pushes.field) {
                value = read_field(body, &pushes.field);
            }
            if let Some(key) = value.as_deref().and_then(|value| value.strip_prefix(&pushes.key_prefix)) {
                return Some((order.service.as_str(), key.to_owned()));
            }
        }
        None
    }

    /// Returns the route and body of the push that reports a logout from a room.
    pub(crate) fn logout_push_for(&self, key: &str) -> Option<(&str, String)> {
        let (route, Pushes { field, key_prefix, .. }) =
            self.logout_push.as_ref().zip(self.pushes.as_ref())?;
        let body = serde_json::json!({ field.as_str(): format!("{key_prefix}{key}") });
        Some((route.as_str(), body.to_string()))
    }
}

fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().copied().map(str::to_owned).collect()
}

/// Reads a key from one field of a JSON object, or the first element of an array, and nothing after it.
fn read_field(body: &[u8], name: &str) -> Option<String> {
    let mut value = None;
    // Stopping early makes the parser report the unread rest as an error.
    serde_json::Deserializer::from_slice(body).deserialize_any(FieldReader { name, value: &mut value }).ok();
    value
}

struct FieldReader<'a> {
    name: &'a str,
    value: &'a mut Option<String>,
}

/// A field's name, which is borrowed unless it contains escapes.
#[derive(Deserialize)]
struct FieldName<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> Visitor<'de> for FieldReader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(FieldName(name)) = map.next_key()? {
            if name == self.name {
                return map.next_value().map(|value| *self.value = key_of(value));
            }
            map.next_value::<IgnoredAny>()?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        seq.next_element().map(|first| *self.value = first.and_then(key_of))
    }
}

fn key_of(field: Value) -> Option<String> {
    match field {
        Value::String(key) => Some(key),
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        _ => None,
    }
}
