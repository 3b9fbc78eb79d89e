//! Subscription authorization. The gate verifies the client's signature. The channel only verifies that the
//! session belongs to this adapter, using a *ticket* that the gate signs and clients never see. Without it, a
//! client of another protocol could read any channel and choose its own mark. `readers.rs` authorizes those
//! clients.
//!
//! Only the gate needs to know a ticket's secret. A node that lacks it, for example during rotation, asks the
//! gate.

use std::borrow::Cow;
use std::sync::Arc;

use dunlin::internal::reach::RESPONSE_TIMEOUT;
use dunlin::{CallOptions, Cluster, Error, Result, Session, SessionId};
use dunlin_channels::{ChannelRules, Channels, Grant};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Account, name, readers};

/// The `data` of a subscription.
#[derive(Serialize, Deserialize)]
pub(super) struct Vouched<'a> {
    pub(super) ticket: String,
    pub(super) socket: Cow<'a, str>,
    /// `None` without bookmarks.
    pub(super) mark: Option<u64>,
    /// Whether the client is known to have had no previous connection.
    pub(super) is_new_client: bool,
    pub(super) member: Option<Cow<'a, Member>>,
    /// The channel's name, if it differs from the key.
    pub(super) alias: Option<Cow<'a, str>>,
}

/// A user as presence lists it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) info: Value,
}

/// The text that a ticket signs. Everything applications sign contains a colon, line feed or brace, so their
/// signatures can't serve as tickets.
fn ticket_text(session: SessionId) -> String {
    format!("ticket of the session {session}")
}

pub(super) fn ticket(account: &Account, session: SessionId) -> String {
    account.secrets.sign(ticket_text(session).as_bytes())
}

pub(super) fn is_ticket(account: &Account, session: SessionId, ticket: &str) -> bool {
    account.secrets.verify(ticket_text(session).as_bytes(), ticket)
}

/// Checks the `auth` for a text that follows the socket ID.
pub(super) fn verify(account: &Account, socket: &str, auth: Option<&str>, signed: &str) -> Result<()> {
    let signature = auth.and_then(|auth| auth.strip_prefix(&account.key)?.strip_prefix(':'));
    let signature = signature.ok_or_else(|| Error::unauthenticated("expected `auth` as KEY:SIGNATURE"))?;
    if account.secrets.verify([socket, signed].join(":").as_bytes(), signature) {
        return Ok(());
    }
    Err(Error::unauthenticated(
        "invalid signature: it was made for another socket, channel or data, or with another secret",
    ))
}

/// Checks the `auth` for a channel and its `channel_data`.
pub(super) fn verify_channel(
    account: &Account,
    socket: &str,
    auth: Option<&str>,
    name: &str,
    data: Option<&str>,
) -> Result<()> {
    // Otherwise, a name containing a colon could reuse the signature of another name plus its data.
    if name.contains(":{") {
        return Err(Error::bad_request("a signed channel's name must not contain `:{`"));
    }
    // And the signature of `private-team:7` would open `private-team`, with the data `7`.
    if data.is_some_and(|data| !data.starts_with('{')) {
        return Err(Error::bad_request("`channel_data` must be a JSON object"));
    }
    verify(account, socket, auth, &data.map_or_else(|| name.to_owned(), |data| [name, data].join(":")))
}

/// The rules of the application's namespace with or without presence.
pub(super) fn rules(account: Arc<Account>, has_presence: bool) -> ChannelRules {
    let check = move |session: Session, key: String, data: Value| {
        check(account.clone(), session, (key, has_presence), data)
    };
    ChannelRules::allow(check).for_adapter(name::is_cache)
}

fn forbidden() -> Error {
    Error::forbidden("only Pusher clients can subscribe to this channel")
}

/// Fails unless the gate of the session confirms the ticket.
async fn ask_gate(account: &Account, session: &Session, ticket: &str) -> Result<()> {
    let gate = session.gate().ok_or_else(forbidden)?;
    let cluster = session.extract::<Cluster>()?;
    let route = account.route("vouch");
    let body = json!([account.key, session.id(), ticket]).to_string();
    let options = CallOptions::default().timeout(RESPONSE_TIMEOUT);
    match cluster.call_node_raw(gate, &route, body, &options).await {
        Ok(response) if *response == *b"true" => Ok(()),
        // The gate retries after a 503. One without this application lacks the route, and signs no tickets.
        Err(error) if error.code() != Error::NOT_FOUND => {
            Err(Error::unavailable("cannot reach the gate to verify the subscription").with_cause(error))
        }
        _ => Err(forbidden()),
    }
}

async fn check(
    account: Arc<Account>,
    session: Session,
    (key, has_presence): (String, bool),
    data: Value,
) -> Result<Grant> {
    if account.has_readers && data.get("ticket").is_none() {
        let now_s = session.extract::<Channels>()?.now_us()? / 1_000_000;
        return readers::check(&account, (key.as_str(), has_presence), data, now_s);
    }

    let Ok(Vouched { ticket, socket, mark, is_new_client, member, alias }) = serde_json::from_value(data)
    else {
        return Err(forbidden());
    };
    if !is_ticket(&account, session.id(), &ticket) {
        Box::pin(ask_gate(&account, &session, &ticket)).await?;
    }

    let user = member.as_ref().map(|member| &*member.id);
    let client = mark.map(|mark| (mark, &*socket));
    let grant = Grant::for_adapter(user, client, alias.as_deref()).takes_bookmark(!is_new_client);
    match member {
        Some(member) => Ok(grant.info(member.into_owned().info)),
        None => Ok(grant),
    }
}
