//! Who may subscribe. The gate verifies the signature of a client, and the channel only that its session is
//! one of this entrance: by a *ticket*, which the gate signs and no client sees. A client of another protocol
//! could otherwise read the history of a channel, and choose its own mark.

use std::borrow::Cow;
use std::sync::Arc;

use dunlin::{Error, Result, Session, SessionId};
use dunlin_channels::{ChannelRules, Grant};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Account, name};

/// The `data` of a subscription.
#[derive(Serialize, Deserialize)]
pub(super) struct Vouched<'a> {
    pub(super) ticket: String,
    pub(super) socket: Cow<'a, str>,
    /// `None` without bookmarks.
    pub(super) mark: Option<u64>,
    pub(super) member: Option<Cow<'a, Member>>,
    /// The name of the channel, unless that is its key.
    pub(super) alias: Option<Cow<'a, str>>,
}

/// A user as presence lists it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) info: Value,
}

/// What a ticket signs. All that applications sign has a colon, a line feed or a brace, so none makes a
/// ticket.
fn ticket_text(session: SessionId) -> String {
    format!("ticket of the session {session}")
}

pub(super) fn ticket(account: &Account, session: SessionId) -> String {
    account.secrets.sign(ticket_text(session).as_bytes())
}

pub(super) fn rules(account: Arc<Account>) -> ChannelRules {
    let check = move |session: Session, _, data| std::future::ready(check(&account, &session, data));
    ChannelRules::allow(check).for_entrance(name::is_cache)
}

fn check(account: &Account, session: &Session, data: Value) -> Result<Grant> {
    let is_valid =
        |vouched: &Vouched<'_>| account.secrets.verify(ticket_text(session.id()).as_bytes(), &vouched.ticket);
    let Some(Vouched { socket, mark, member, alias, .. }) =
        serde_json::from_value(data).ok().filter(is_valid)
    else {
        return Err(Error::forbidden("only for clients of Pusher's protocol, on nodes with the same secret"));
    };
    let (user, client) = (member.as_ref().map(|member| &*member.id), mark.map(|mark| (mark, &*socket)));
    let grant = Grant::for_entrance(user, client, alias.as_deref());
    Ok(member.into_iter().fold(grant, |grant, member| grant.info(member.into_owned().info)))
}
