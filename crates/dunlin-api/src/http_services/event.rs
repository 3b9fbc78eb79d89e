//! Events that a web application sends to clients with its reply.
//!
//! Invariants: an event that can't be sent doesn't affect the others, unless it targets a channel; a session
//! that is addressed in several ways receives the event once.
//!
//! If an event combines `group` with users, a gate that takes over a second to list those users' sessions may
//! deliver it twice. An event is dropped and logged if its name exceeds 255 bytes, its `session` is not an
//! ID, or it is for the caller and exceeds the packet size.
//!
//! Events are sent in batches, so a reply can contain more than fit in a client's send queue. Those of a
//! login reply must fit, because they wait for the handshake to finish.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin::internal::reach::{Push, Reach, Recipients, SessionFilter, SessionList};
use dunlin::{Error, PushError, Session};
use dunlin_channels::{Body, Channels, Item};
use dunlin_wire::ROUTE_LEN_MAX;
use futures_util::future::try_join_all;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::sleep;

use crate::base64::{Base64, payload};
use crate::lenient;

/// How many of a reply's events are queued at once. Even a small send queue holds that many.
const BURST: usize = 128;
/// Delay after each burst, which lets shards write to their clients.
const BURST_PAUSE: Duration = Duration::from_millis(1);

/// An event and its recipients, which default to the calling session.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Event {
    #[serde(rename = "event")]
    name: String,
    body: Option<Box<RawValue>>,
    /// Replaces `body` for clients with a non-JSON serializer.
    body_base64: Option<Base64>,
    /// All members of this group.
    #[serde(default)]
    group: Field,
    /// All sessions of this user.
    #[serde(default)]
    user: Field,
    /// All sessions of these users.
    #[serde(default, deserialize_with = "lenient::optional_ids")]
    users: Option<Vec<String>>,
    /// One session.
    #[serde(default)]
    session: Field,
    #[serde(default, deserialize_with = "lenient::or_default")]
    except_caller: bool,
    /// The channel to publish to, instead of any other recipients.
    #[serde(default)]
    channel: Field,
    /// Additional channels to publish to.
    #[serde(default, deserialize_with = "lenient::optional_ids")]
    channels: Option<Vec<String>>,
    /// ID of the item in each channel.
    #[serde(default)]
    id: Field,
    /// The user who authored the item.
    #[serde(default)]
    author: Field,
    /// Makes the event ephemeral: only current subscribers receive it, and it isn't stored in history.
    #[serde(default, deserialize_with = "lenient::or_default")]
    passing: bool,
}

/// The raw value of a field that holds one name or ID.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Option<lenient::Id>")]
enum Field {
    #[default]
    Unset,
    Empty,
    Named(String),
}

impl Field {
    const fn is_named(&self) -> bool {
        matches!(self, Self::Named(_))
    }

    fn into_name(self) -> Option<String> {
        if let Self::Named(name) = self { Some(name) } else { None }
    }
}

impl From<Option<lenient::Id>> for Field {
    fn from(id: Option<lenient::Id>) -> Self {
        match id.map(String::from) {
            None => Self::Unset,
            Some(name) if name.is_empty() => Self::Empty,
            Some(name) => Self::Named(name),
        }
    }
}

/// Why an event cannot be sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EventError {
    #[error("`event` is longer than {ROUTE_LEN_MAX} bytes")]
    Name,
    #[error("`session` is not a valid session ID")]
    Session,
    #[error(transparent)]
    TooLong(PushError),
    #[error("cannot reach the clients")]
    Clients(#[from] Error),
    #[error(transparent)]
    Channel(Error),
}

impl Event {
    /// Checks that the fields are consistent.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        match self.is_for_channels() {
            true if self.names_clients() || self.except_caller => {
                Err("`channel` sends to all subscribers, so it cannot be combined with another recipient or \
                 `except_caller`")
            }
            true if self.passing && (self.id.is_named() || self.author.is_named()) => {
                Err("a passing (ephemeral) event cannot have an `id` or `author`, because it is not stored")
            }
            false if self.id.is_named() => Err("`id` needs a `channel`"),
            false if self.has_fields_of_item() => Err("`author` and `passing` need a `channel`"),
            _ => Ok(()),
        }
    }

    /// Prevents the event from defaulting to the caller if its recipient is empty rather than unset.
    pub(crate) fn resolve_empty(&mut self) {
        if self.names_clients() || self.is_for_channels() {
            return;
        }
        let texts = [&self.group, &self.user, &self.session, &self.channel];
        let has_empty_list = self.users.is_some() || self.channels.is_some();
        self.except_caller |= texts.contains(&&Field::Empty) || has_empty_list;
    }

    /// An empty channel list doesn't count as unset if a field specific to channel items is present.
    fn is_for_channels(&self) -> bool {
        self.channel.is_named()
            || self.channels.as_ref().is_some_and(|names| !names.is_empty() || self.has_fields_of_item())
    }

    const fn has_fields_of_item(&self) -> bool {
        self.id.is_named() || self.author.is_named() || self.passing
    }

    fn names_clients(&self) -> bool {
        [&self.group, &self.user, &self.session].into_iter().any(Field::is_named)
            || self.users.as_ref().is_some_and(|users| !users.is_empty())
    }

    /// Sends events in order, calling `failed` with the index of each one that can't be sent. On return, they
    /// have been published to their channels, queued for local clients, and dispatched to other nodes.
    ///
    /// # Errors
    ///
    /// Returns the error of the first event that a channel rejected. Later events aren't sent.
    pub(crate) async fn send_all(
        events: Vec<Self>,
        caller: &Session,
        failed: impl Fn(usize, &EventError),
    ) -> Result<(), Error> {
        for (index, event) in events.into_iter().enumerate() {
            if index > 0 && index.is_multiple_of(BURST) {
                // This call's shard can't write while the call runs, so even a fast client's queue would fill
                // up.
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
        let is_for_channels = self.is_for_channels();
        let Self { name, body, body_base64, group, user, users, session, except_caller, .. } = self;
        let [group, user, session] = [group, user, session].map(Field::into_name);
        let body_base64 = lenient::body_base64(body.as_deref(), body_base64);
        let body = body.unwrap_or_else(|| RawValue::NULL.to_owned());

        if is_for_channels {
            let mut item =
                Item::new(name, body_base64.map_or(Body::Json(body), |Base64(bytes)| Body::Bytes(bytes)));
            item.id = self.id.into_name();
            item.author = self.author.into_name();
            let names: BTreeSet<String> =
                self.channels.into_iter().flatten().chain(self.channel.into_name()).collect();
            return publish(caller, &names, item, self.passing).await.map_err(EventError::Channel);
        }

        if name.len() > ROUTE_LEN_MAX {
            return Err(EventError::Name);
        }
        let session: Option<u64> =
            session.map(|id| id.parse()).transpose().map_err(|_| EventError::Session)?;
        let users = Vec::from_iter(users.into_iter().flatten().chain(user).collect::<BTreeSet<_>>());
        if group.is_none() && users.is_empty() && session.is_none() {
            if except_caller {
                return Ok(());
            }
            return match caller.push_raw(&name, payload(&body, body_base64.as_ref())) {
                Err(error @ PushError::TooLong { .. }) => Err(EventError::TooLong(error)),
                // A full queue is handled by the session's policy and counted in metrics.
                _ => Ok(()),
            };
        }

        let reach: Reach = caller.extract()?;
        let of_users = if group.is_some() { sessions_of(&reach, &users).await? } else { Vec::new() };
        let body = payload(&body, body_base64.as_ref());
        let push = |to, except: &BTreeSet<u64>| {
            reach.push_without_waiting(Push::raw(name.clone(), body.clone(), to, except.clone()));
        };

        // Each push excludes the sessions that previous ones covered.
        let mut except = BTreeSet::new();
        if except_caller {
            except.extend([caller.id().get(), caller.shared_id().get()]);
        }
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

/// Publishes an item to all channels, even if one fails. Returns the first error.
async fn publish(
    caller: &Session,
    names: &BTreeSet<String>,
    item: Item,
    is_passing: bool,
) -> Result<(), Error> {
    let channels: Channels = caller.extract()?;
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    if is_passing {
        channels.pass_to_all(&names, item).await.into_iter().collect()
    } else {
        channels.publish_to_all(&names, item).await.into_iter().try_for_each(|position| position.map(drop))
    }
}

/// These users' session IDs on all gates that respond.
async fn sessions_of(reach: &Reach, uids: &[String]) -> Result<Vec<u64>, Error> {
    let listing = uids.iter().map(|uid| async move {
        let list = SessionList { filter: SessionFilter::User(uid.clone()), after: 0, limit: usize::MAX };
        reach.sessions(&list).await
    });
    Ok(try_join_all(listing).await?.into_iter().flat_map(|listed| listed.response.into_keys()).collect())
}
