//! The operations of the HTTP API, and the calls of sockets that are for no channel of theirs.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{CallOptions, Cluster, Error, Json, Msg, Result, Session, Timers, service};
use dunlin_channels::{Body, Channels, ITEM_LEN_MAX, Item, LABEL_LEN_MAX};
use dunlin_reach::{ANSWER_TIMEOUT, Client, Clients, Kick};
use futures_util::future::join_all;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::message::sender;
use super::name::{self, Kind, channel_of};

/// Channels of one event, and events of one batch.
const EVENTS_MAX: usize = 100;
/// Channels in a list.
const LISTED_MAX: usize = 10_000;
/// Length of a socket ID that the application names.
const SOCKET_LEN_MAX: usize = 64;
/// Interval in which a node checks whether it was outside of the cluster.
const ABSENCE_CHECK: Duration = Duration::from_secs(1);

pub(super) struct Operations;

#[derive(Deserialize)]
struct Trigger {
    name: String,
    data: Option<Box<RawValue>>,
    channel: Option<String>,
    #[serde(default)]
    channels: Vec<String>,
    socket_id: Option<String>,
}

#[derive(Deserialize)]
struct Batch {
    batch: Vec<Trigger>,
}

#[service(name = "$pusher", serializer = Json)]
impl Operations {
    /// While a node is outside of the cluster, the others find none of its channels, and drop their events.
    #[after_init]
    async fn watch_for_absence(&self, channels: Channels, cluster: Cluster, timers: Timers) -> Result<()> {
        let mut present_at = None;
        timers.every(ABSENCE_CHECK, move || {
            let now = Instant::now();
            // Until the node is back, it cannot know whether it was missed.
            let is_back = !cluster.may_have_been_absent(now);
            if is_back && present_at.replace(now).is_some_and(|at| cluster.may_have_been_absent(at)) {
                let channels = channels.end_occupied_here();
                tracing::warn!(
                    channels,
                    "the node was outside of the cluster, so its channels of Pusher's protocol start anew"
                );
            }
            async {}
        })?;
        Ok(())
    }

    #[request(internal)]
    async fn events(&self, channels: Channels, Msg(trigger): Msg<Trigger>) -> Result<()> {
        publish(&channels, vec![trigger]).await
    }

    #[request(internal)]
    async fn batch_events(&self, channels: Channels, Msg(Batch { batch }): Msg<Batch>) -> Result<()> {
        publish(&channels, batch).await
    }

    #[request(internal)]
    async fn channels(
        &self,
        channels: Channels,
        cluster: Cluster,
        Msg((prefix, info)): Msg<(String, String)>,
    ) -> Result<Value> {
        let counts_users = counts_users(&info, &prefix)?;
        let (mut occupied, options) =
            (occupied_here(&channels, &prefix), CallOptions::default().timeout(ANSWER_TIMEOUT));
        for node in cluster.call_others_raw("$pusher.occupied", json!(prefix).to_string(), &options).await? {
            let unanswered =
                |cause| Error::unavailable("a node with channels does not answer").with_cause(cause);
            let others = serde_json::from_slice::<BTreeMap<_, _>>(&node.answer.map_err(unanswered)?);
            occupied.extend(others.map_err(|cause| Error::internal("internal error").with_cause(cause))?);
        }
        if occupied.len() > LISTED_MAX {
            let message =
                format!("more than {LISTED_MAX} channels are occupied: use a longer filter_by_prefix");
            return Err(Error::new(413, message));
        }
        let entry =
            |(name, users)| (name, if counts_users { json!({ "user_count": users }) } else { json!({}) });
        Ok(json!({ "channels": occupied.into_iter().map(entry).collect::<Map<_, _>>() }))
    }

    #[request(internal)]
    async fn occupied(
        &self,
        channels: Channels,
        Msg(prefix): Msg<String>,
    ) -> Result<BTreeMap<String, usize>> {
        Ok(occupied_here(&channels, &prefix))
    }

    #[request(internal)]
    async fn channel(&self, channels: Channels, Msg((name, info)): Msg<(String, String)>) -> Result<Value> {
        let counts_users = counts_users(&info, &name)?;
        let page = channels.members(&channel_of(&name)?, None).await?;
        let mut answer = json!({ "occupied": page.sessions > 0 });
        if counts_users {
            answer["user_count"] = page.count.into();
        }
        if asks_for(&info, "subscription_count") {
            answer["subscription_count"] = page.sessions.into();
        }
        Ok(answer)
    }

    #[request(internal)]
    async fn users(&self, channels: Channels, Msg(name): Msg<String>) -> Result<Value> {
        check_presence(&name)?;
        let (channel, mut users, mut after) = (channel_of(&name)?, Vec::new(), None);
        loop {
            let page = channels.members(&channel, after.as_deref()).await?;
            users.extend(page.members.into_keys().map(|id| json!({ "id": id })));
            after = page.next;
            if after.is_none() {
                return Ok(json!({ "users": users }));
            }
        }
    }

    #[request(internal)]
    async fn terminate(&self, clients: Clients, Msg(user): Msg<String>) -> Result<()> {
        let reason = "the application has ended the connections of the user".to_owned();
        // A gate that does not answer gets the kick when it is back.
        clients.kick(&Kick { client: Client::User(user), reason }).await.map(drop)
    }

    #[request(internal)]
    async fn sign_in(&self, session: Session, Msg(user): Msg<String>) -> Result<()> {
        Ok(session.bind(user).await?)
    }

    #[request(internal)]
    async fn client_event(
        &self,
        channels: Channels,
        Msg((channel, item)): Msg<(String, Item)>,
    ) -> Result<()> {
        channels.pass_item(&channel, item).await
    }
}

/// Publishes the events after all are checked. Those of one channel keep their order.
async fn publish(channels: &Channels, triggers: Vec<Trigger>) -> Result<()> {
    let count: usize = triggers.iter().map(|trigger| trigger.channels.len().max(1)).sum();
    if count > EVENTS_MAX {
        return Err(Error::bad_request(format!("a request has at most {EVENTS_MAX} events or channels")));
    }
    let mut items = BTreeMap::<String, Vec<Item>>::new();
    for mut trigger in triggers {
        let mut names = std::mem::take(&mut trigger.channels);
        names.extend(trigger.channel.take().filter(|_| names.is_empty()));
        if names.is_empty() {
            return Err(Error::bad_request("an event needs `channel` or `channels`"));
        }
        names.sort_unstable();
        names.dedup();
        let item = trigger.into_item()?;
        for name in names {
            items.entry(channel_of(&name)?).or_default().push(item.clone());
        }
    }
    let publish = async |(channel, items): (String, Vec<Item>)| {
        let is_cache = channel.split_once(':').is_some_and(|(_, key)| name::is_cache(key));
        for item in items {
            // Most events are for users who are not there.
            if is_cache {
                channels.publish_item(&channel, item).await.map(drop)
            } else {
                channels.publish_if_open(&channel, item).await
            }?;
        }
        Ok(())
    };
    join_all(items.into_iter().map(publish)).await.into_iter().collect()
}

impl Trigger {
    fn into_item(self) -> Result<Item> {
        let Self { name, data, socket_id, .. } = self;
        if !(1..=LABEL_LEN_MAX).contains(&name.len()) || name.contains(|sign: char| sign.is_ascii_control()) {
            let message =
                format!("the name of an event has 1 to {LABEL_LEN_MAX} bytes, and no control characters");
            return Err(Error::bad_request(message));
        }
        let data = data.ok_or_else(|| Error::bad_request("an event needs `data`"))?;
        if data.get().len() > ITEM_LEN_MAX {
            let message =
                format!("the data of an event has {} bytes, and may have {ITEM_LEN_MAX}", data.get().len());
            return Err(Error::new(413, message));
        }
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let is_socket = |id: &str| {
            id.len() <= SOCKET_LEN_MAX
                && id.split_once('.').is_some_and(|(a, b)| is_number(a) && is_number(b))
        };
        let mut item = Item::new(name, Body::Json(data));
        item.from = match socket_id.as_deref() {
            None | Some("") => None,
            Some(id) if is_socket(id) => Some(sender(id, None)),
            Some(_) => return Err(Error::bad_request("a socket_id is two numbers with a dot")),
        };
        Ok(item)
    }
}

/// The occupied channels of this node with their numbers of users: one more than a list may have at most.
fn occupied_here(channels: &Channels, prefix: &str) -> BTreeMap<String, usize> {
    let is_meant = |channel: &str| name::name_of(channel).is_some_and(|name| name.starts_with(prefix));
    let occupied = channels.occupied_here(&is_meant, LISTED_MAX + 1);
    occupied
        .iter()
        .filter_map(|(channel, users)| Some((name::name_of(channel)?.to_owned(), *users)))
        .collect()
}

fn asks_for(info: &str, attribute: &str) -> bool {
    info.split(',').any(|asked| asked.trim() == attribute)
}

fn counts_users(info: &str, name: &str) -> Result<bool> {
    let is_asked = asks_for(info, "user_count");
    if is_asked { check_presence(name).map(|()| true) } else { Ok(false) }
}

fn check_presence(name: &str) -> Result<()> {
    if name::split(name).0 == Kind::Presence {
        return Ok(());
    }
    Err(Error::bad_request("only channels whose names begin with `presence-` have users"))
}
