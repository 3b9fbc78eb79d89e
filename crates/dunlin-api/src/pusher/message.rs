//! The messages on a socket: JSON with `event`, `channel` and `data`.

use std::borrow::Cow;

use dunlin::{Error, Result};
use dunlin_wire::parse_json;
use dunlin_wire::ws::encode_text;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::permission::Member;
use crate::adapter::pushes::{ERASED, Item, MemberChange};

/// Maximum user ID length, the same as for logins.
const USER_LEN_MAX: usize = 256;
/// Maximum length of a socket ID supplied by the application or a client.
pub(super) const SOCKET_LEN_MAX: usize = 64;

/// A client message.
#[derive(Deserialize)]
pub(super) struct Incoming<'a> {
    #[serde(borrow)]
    pub(super) event: Cow<'a, str>,
    pub(super) channel: Option<String>,
    pub(super) data: Option<&'a RawValue>,
}

/// The data of `pusher:subscribe` and `pusher:unsubscribe`.
#[derive(Deserialize)]
pub(super) struct Subscribe {
    pub(super) channel: String,
    pub(super) auth: Option<String>,
    pub(super) channel_data: Option<String>,
}

/// The data of `pusher:signin`.
#[derive(Deserialize)]
pub(super) struct SignIn {
    pub(super) auth: String,
    pub(super) user_data: String,
}

/// The data of `dunlin:track`.
#[derive(Deserialize)]
pub(super) struct Track {
    /// The socket ID of the client's previous connection.
    pub(super) previous: Option<Box<str>>,
}

impl Incoming<'_> {
    /// Parses the data, which some clients send as a JSON-encoded string.
    pub(super) fn data<T: DeserializeOwned>(&self) -> Result<T> {
        let json = self.data.map_or("null", RawValue::get);
        let inner = parse_json::<String>(json.as_bytes()).ok();
        let data = parse_json(inner.as_deref().unwrap_or(json).as_bytes());
        data.map_err(|error| Error::bad_request(format!("malformed data in {}: {error}", self.event)))
    }
}

/// Reads a user from the JSON that the application has signed. `id_field` may be text or a number.
pub(super) fn member_of(json: &str, id_field: &str) -> Result<Member> {
    let mut fields: serde_json::Map<String, Value> = parse_json(json.as_bytes()).map_err(|error| {
        Error::bad_request(format!("the user's data is not a valid JSON object: {error}"))
    })?;
    let id = match fields.remove(id_field) {
        Some(Value::String(id)) => id,
        Some(Value::Number(id)) => id.to_string(),
        _ => String::new(),
    };
    if !(1..=USER_LEN_MAX).contains(&id.len()) {
        let message = format!("expected JSON with a `{id_field}` of 1 to {USER_LEN_MAX} bytes for the user");
        return Err(Error::bad_request(message));
    }
    Ok(Member { id, info: fields.remove("user_info").unwrap_or_default() })
}

/// Builds an item's `from` field from the excluded socket and the sending user.
pub(super) fn sender(socket: &str, user: Option<&str>) -> String {
    user.map_or_else(|| socket.to_owned(), |user| [socket, user].join(" "))
}

/// The reverse of [`sender`].
pub(super) fn sender_of(item: &Item) -> (Option<&str>, Option<&str>) {
    let from = item.from.as_deref();
    from.and_then(|from| from.split_once(' '))
        .map_or((from, None), |(socket, user)| (Some(socket), Some(user)))
}

/// A server message. Its data is a string, usually containing JSON.
#[derive(Serialize)]
struct Outgoing<'a> {
    event: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    channel: Option<&'a str>,
    data: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_id: Option<&'a str>,
}

fn write_json(message: &impl Serialize, out: &mut Vec<u8>) {
    encode_text(out, &serde_json::to_string(message).unwrap_or_default(), None);
}

pub(super) fn write(event: &str, channel: Option<&str>, data: &Value, out: &mut Vec<u8>) {
    write_json(&Outgoing { event, channel, data: &data.to_string(), user_id: None }, out);
}

/// Appends `pusher:error`, whose data is an object. With a channel, that channel's handlers receive it too.
pub(super) fn write_error(channel: Option<&str>, code: Option<u32>, message: &str, out: &mut Vec<u8>) {
    let mut error = json!({ "event": "pusher:error" });
    if let Some(channel) = channel {
        error["channel"] = channel.into();
    }
    error["data"] = json!({ "code": code, "message": message });
    write_json(&error, out);
}

pub(super) fn write_subscription_error(name: &str, error: &Error, out: &mut Vec<u8>) {
    let kind = if error.code() == Error::UNAUTHENTICATED { "AuthError" } else { "SubscriptionError" };
    let data = json!({ "type": kind, "error": error.message(), "status": error.code() });
    write("pusher:subscription_error", Some(name), &data, out);
}

/// Appends a subscription confirmation, with each user's info by ID. `continues` is the position a tracking
/// client must have reached to have missed nothing.
pub(super) fn write_succeeded(
    name: &str,
    members: Option<&RawValue>,
    continues: Option<String>,
    out: &mut Vec<u8>,
) {
    let hash = members.and_then(|members| parse_json::<serde_json::Map<_, _>>(members.get().as_bytes()).ok());
    let presence = |hash: serde_json::Map<_, _>| json!({ "presence": { "ids": hash.keys().collect::<Vec<_>>(), "count": hash.len(), "hash": hash } });
    let mut data = hash.map_or_else(|| json!({}), presence);
    if let Some(position) = continues {
        data["continues"] = position.into();
    }
    write("pusher_internal:subscription_succeeded", Some(name), &data, out);
}

/// A position as tracking clients see it. They only compare it for equality.
pub(super) fn position(epoch: u64, number: u64) -> String {
    format!("{epoch:x}-{number}")
}

/// The frame that tells a tracking client its position. Libraries hide internal events from listeners.
pub(super) fn encode_position(name: &str, epoch: u64, number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    write("pusher_internal:position", Some(name), &json!({ "position": position(epoch, number) }), &mut out);
    out
}

/// Encodes the frame for an item or client event. Empty for an erasure.
pub(super) fn encode_item(name: &str, item: &Item) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(event) = item.event.as_deref()
        && event != ERASED
    {
        write_json(
            &Outgoing { event, channel: Some(name), data: &item.text(), user_id: sender_of(item).1 },
            &mut out,
        );
    }
    out
}

pub(super) fn encode_member(name: &str, change: &MemberChange) -> Vec<u8> {
    let (event, data) = if change.has_left {
        ("pusher_internal:member_removed", json!({ "user_id": change.uid }))
    } else {
        ("pusher_internal:member_added", json!({ "user_id": change.uid, "user_info": change.info }))
    };
    let mut out = Vec::new();
    write(event, Some(name), &data, &mut out);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_whose_name_is_cut_within_an_emoji_is_read() {
        let member = member_of(r#"{"user_id":7,"user_info":"hi\ud83d"}"#, "user_id").unwrap();
        assert_eq!(member.info, "hi\u{fffd}");
    }
}
