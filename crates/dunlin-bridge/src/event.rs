//! Events that a web application sends to clients with its reply.
//!
//! Invariants: an event that cannot be sent has no effect on others, unless it is for a channel; a session that an event names in several ways gets
//! it once.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin::{Error, PushError, Session};
use dunlin_channels::{Body, Channels, Item};
use dunlin_reach::{Base64, Clients, Push, Recipients, SessionFilter, SessionList, lenient, payload};
use dunlin_wire::ROUTE_LEN_MAX;
use futures_util::future::try_join_all;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::sleep;

/// Events of a reply that are queued at once: an eighth of the default send queue.
const BURST: usize = 128;
/// Pause after each burst, in which shards write to their clients.
const BURST_PAUSE: Duration = Duration::from_millis(1);

/// An event and its receivers. Without any it is for the session of the call.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Event {
    #[serde(rename = "event")]
    name: String,
    body: Option<Box<RawValue>>,
    /// Payload in place of `body`, for clients whose serializer is not JSON.
    body_base64: Option<Base64>,
    /// All members of this group.
    #[serde(default, deserialize_with = "lenient::id")]
    group: Option<String>,
    /// All sessions of this user.
    #[serde(default, deserialize_with = "lenient::id")]
    user: Option<String>,
    /// All sessions of these users.
    #[serde(default, deserialize_with = "lenient::ids")]
    users: Vec<String>,
    /// One session.
    #[serde(default, deserialize_with = "lenient::id")]
    session: Option<String>,
    #[serde(default, deserialize_with = "lenient::or_default")]
    except_caller: bool,
    /// The channel to which it is published, in place of all other receivers.
    #[serde(default, deserialize_with = "lenient::text")]
    channel: Option<String>,
    /// ID of the item in that channel.
    #[serde(default, deserialize_with = "lenient::id")]
    id: Option<String>,
}

/// Why an event cannot be sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EventError {
    #[error("`event` is longer than {ROUTE_LEN_MAX} bytes")]
    Name,
    #[error("`session` is not the id of a session")]
    Session,
    #[error(transparent)]
    TooLong(PushError),
    #[error("cannot reach the clients")]
    Clients(#[from] Error),
    #[error(transparent)]
    Channel(Error),
}

impl Event {
    /// Checks that the fields fit each other.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let has_receiver =
            self.group.is_some() || self.user.is_some() || !self.users.is_empty() || self.session.is_some();
        match self.channel {
            Some(_) if has_receiver || self.except_caller => Err(
                "with `channel` it is for all subscribers, and can have no other receiver or `except_caller`",
            ),
            None if self.id.is_some() => Err("`id` needs a `channel`"),
            _ => Ok(()),
        }
    }

    /// Sends events in their order, and calls `failed` with the position of each that cannot be sent. They are in their channels, queued for clients of
    /// this node, and on their way to other nodes, when this returns.
    ///
    /// # Errors
    ///
    /// That of the first event that its channel did not take. Later events are not sent.
    pub(crate) async fn send_all(
        events: Vec<Self>,
        caller: &Session,
        failed: impl Fn(usize, &EventError),
    ) -> Result<(), Error> {
        for (index, event) in events.into_iter().enumerate() {
            if index > 0 && index.is_multiple_of(BURST) {
                // The shard that runs this call writes nothing meanwhile, so even a fast client would have a full queue.
                sleep(BURST_PAUSE).await;
            }
            if let Err(error) = event.send(caller).await {
                failed(index, &error);
                if let EventError::Channel(error) = error {
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    async fn send(self, caller: &Session) -> Result<(), EventError> {
        let Self { name, body, body_base64, group, user, users, session, except_caller, channel, id } = self;
        let body_base64 = lenient::body_base64(body.as_deref(), body_base64);
        let body = body.unwrap_or_else(|| RawValue::NULL.to_owned());
        if let Some(channel) = channel {
            let mut item =
                Item::new(name, body_base64.map_or(Body::Json(body), |Base64(bytes)| Body::Bytes(bytes)));
            item.id = id;
            let channels: Channels = caller.extract().map_err(EventError::Channel)?;
            return channels.publish_item(&channel, item).await.map(drop).map_err(EventError::Channel);
        }
        if name.len() > ROUTE_LEN_MAX {
            return Err(EventError::Name);
        }
        let session: Option<u64> =
            session.map(|id| id.parse()).transpose().map_err(|_| EventError::Session)?;
        let users = Vec::from_iter(users.into_iter().chain(user).collect::<BTreeSet<_>>());
        if group.is_none() && users.is_empty() && session.is_none() {
            if except_caller {
                return Ok(());
            }
            return match caller.push_raw(&name, payload(&body, body_base64.as_ref())) {
                Err(error @ PushError::TooLong { .. }) => Err(EventError::TooLong(error)),
                // A full queue is the session's own affair: its policy decides, and metrics count it.
                _ => Ok(()),
            };
        }
        let clients: Clients = caller.extract()?;
        let of_users = if group.is_some() { sessions_of(&clients, &users).await? } else { Vec::new() };
        let push = |to, except: &BTreeSet<u64>| {
            let (event, body, body_base64) = (name.clone(), body.clone(), body_base64.clone());
            clients.push_without_waiting(Push { event, body, body_base64, to, except: except.clone() });
        };
        // Each push leaves out the sessions of those before it.
        let mut except: BTreeSet<u64> = except_caller.then_some(caller.id().get()).into_iter().collect();
        if let Some(id) = session {
            push(Recipients::Session(id), &except);
            except.insert(id);
        }
        if !users.is_empty() {
            push(Recipients::Users(users), &except);
            except.extend(of_users);
        }
        if let Some(group) = group {
            push(Recipients::Group(group), &except);
        }
        Ok(())
    }
}

/// The IDs of the sessions of these users on all gates that answer.
async fn sessions_of(clients: &Clients, uids: &[String]) -> Result<Vec<u64>, Error> {
    let listing = uids.iter().map(|uid| async move {
        let list = SessionList { filter: SessionFilter::User(uid.clone()), after: 0, limit: usize::MAX };
        clients.sessions(&list).await
    });
    Ok(try_join_all(listing).await?.into_iter().flat_map(|listed| listed.answer.into_keys()).collect())
}
