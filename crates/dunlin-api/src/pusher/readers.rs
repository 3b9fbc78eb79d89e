//! Authorizes subscriptions over other protocols. Such a *reader* tracks its own position, so it has no mark
//! and consumes no bookmark or trace.
//!
//! Signatures do not expire, so a reader's socket ID does: it is `0EXPIRY.STAMP`. No real ID starts with a
//! zero and another digit. Only a node can compute the stamp, or a user could collect signatures for future
//! IDs before losing access. A reader gets an ID in the rejection of a subscription without a valid one.

use dunlin::{Error, Result};
use dunlin_channels::Grant;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Account;
use super::message::member_of;
use super::name::{self, HASHED, Kind};
use super::permission::verify_channel;

/// How long a socket ID is valid for subscribing, in seconds.
const SOCKET_TIME_S: u64 = 300;

/// The `data` of a subscription: the response of the authorization route, and the ID that it has signed.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Signed {
    socket_id: String,
    auth: Option<String>,
    channel_data: Option<String>,
}

/// Returns one stamp per secret. Everything applications sign contains a colon, line feed or brace, so their
/// signatures can't reveal a stamp.
fn stamps(account: &Account, expiry_s: u64) -> Vec<u64> {
    account.secrets.stamps(format!("socket ID of readers until {expiry_s}").as_bytes())
}

fn new_socket(account: &Account, now_s: u64) -> String {
    let expiry_s = now_s + SOCKET_TIME_S;
    format!("0{expiry_s}.{}", stamps(account, expiry_s).first().copied().unwrap_or_default())
}

fn is_valid_socket(account: &Account, socket: &str, now_s: u64) -> bool {
    let parts = socket.strip_prefix('0').and_then(|rest| rest.split_once('.'));
    let numbers = parts.and_then(|(expiry, stamp)| expiry.parse().ok().zip(stamp.parse().ok()));
    numbers.is_some_and(|(expiry_s, stamp): (u64, u64)| {
        now_s < expiry_s && stamps(account, expiry_s).contains(&stamp)
    })
}

/// Checks a subscription to `key` in the application's namespace with or without presence.
pub(super) fn check(
    account: &Account,
    (key, has_presence): (&str, bool),
    data: Value,
    now_s: u64,
) -> Result<Grant> {
    let kind = name::split(key).0;
    if matches!(kind, Kind::Encrypted | Kind::User) || key.contains(HASHED) {
        return Err(Error::forbidden(
            "only Pusher clients can read encrypted channels, user channels, and channels with `~` in \
             their name",
        ));
    }
    if has_presence != (kind == Kind::Presence) {
        let channel = account.channel_of(key)?;
        return Err(Error::bad_request(format!("wrong namespace: subscribe to {channel}")));
    }
    if kind == Kind::Public {
        return Ok(Grant::for_adapter(None, None, None));
    }

    let Signed { socket_id, auth, channel_data } = serde_json::from_value(data).unwrap_or_default();
    if !is_valid_socket(account, &socket_id, now_s) {
        // Not 401, which clients retry with the same data when they subscribe again.
        let error = Error::forbidden("missing or expired socket ID: authorize the one in the details");
        return Err(error.with_details(json!({ "socket_id": new_socket(account, now_s) })));
    }

    let channel_data = channel_data.as_deref().filter(|data| !data.is_empty());
    verify_channel(account, &socket_id, auth.as_deref(), key, channel_data)?;
    if !has_presence {
        return Ok(Grant::for_adapter(None, None, None));
    }
    let member = member_of(channel_data.unwrap_or("{}"), "user_id")?;
    Ok(Grant::for_adapter(Some(&member.id), None, None).info(member.info))
}
