//! HTTP API operations, and socket calls that don't target a subscribed channel.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::internal::reach::{Client, Kick, RESPONSE_TIMEOUT, Reach, SessionFilter, SessionList};
use dunlin::{CallOptions, Cluster, Error, Groups, Json, Msg, Result, Session, SessionId, State, service};
use dunlin_channels::{Channels, Item};
use futures_util::future::{join, join_all};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::message::{SOCKET_LEN_MAX, sender};
use super::name::{self, Kind, UserPrefixes};
use super::{Account, HISTORY_AGE, PusherLimits, permission};

/// Maximum number of channels or sessions in a listing.
const LISTED_MAX: usize = 10_000;

/// Names a ban in error messages.
const TERMINATE: &str = "terminate all of the user's connections";

/// The service of one application.
pub(super) struct Operations(pub(super) Arc<Account>);

#[derive(Deserialize)]
#[serde(expecting = "an object with the `name`, `data` and `channel` of an event")]
struct Trigger {
    name: String,
    data: Option<Box<RawValue>>,
    channel: Option<String>,
    #[serde(default)]
    channels: Vec<String>,
    socket_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with a `batch` of events")]
struct Batch {
    batch: Vec<Trigger>,
}

#[service(name = "$pusher", serializer = Json)]
impl Operations {
    #[request(internal)]
    async fn events(&self, channels: Channels, Msg(trigger): Msg<Trigger>) -> Result<()> {
        publish(&self.0, &channels, vec![trigger]).await
    }

    #[request(internal)]
    async fn batch_events(&self, channels: Channels, Msg(Batch { batch }): Msg<Batch>) -> Result<()> {
        publish(&self.0, &channels, batch).await
    }

    #[request(internal)]
    async fn channels(
        &self,
        channels: Channels,
        cluster: Cluster,
        Msg((prefix, info)): Msg<(String, String)>,
    ) -> Result<Value> {
        // The other two are accepted but not reported: listings only include occupied channels.
        check_attributes(&info, &["user_count", "subscription_count", "occupied"])?;
        let counts_users = counts_users(&info, &prefix)?;

        let mut occupied = occupied_here(&self.0, &channels, &prefix);
        let others: Vec<BTreeMap<String, usize>> =
            ask_others(&cluster, &self.0.route("occupied"), json!(prefix).to_string()).await?;
        occupied.extend(others.into_iter().flatten());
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
        Ok(occupied_here(&self.0, &channels, &prefix))
    }

    #[request(internal)]
    async fn connections(&self, cluster: Cluster) -> Result<Value> {
        let others: Vec<usize> = ask_others(&cluster, &self.0.route("connections_here"), "{}".into()).await?;
        let count =
            others.into_iter().fold(self.0.connections.load(Ordering::Relaxed), usize::saturating_add);
        Ok(json!({ "connections": count }))
    }

    #[request(internal)]
    async fn connections_here(&self) -> Result<usize> {
        Ok(self.0.connections.load(Ordering::Relaxed))
    }

    /// Whether this gate accepts a ticket that a channel's node cannot verify.
    #[request(internal)]
    async fn vouch(&self, Msg((key, session, ticket)): Msg<(String, SessionId, String)>) -> Result<bool> {
        Ok(key == self.0.key && permission::is_ticket(&self.0, session, &ticket))
    }

    #[request(internal)]
    async fn channel(&self, channels: Channels, Msg((name, info)): Msg<(String, String)>) -> Result<Value> {
        check_attributes(&info, &["occupied", "user_count", "subscription_count", "cache"])?;
        let counts_users = counts_users(&info, &name)?;
        let channel = self.0.channel_of(&name)?;

        let page = channels.members(&channel, None).await?;
        let mut response = json!({ "occupied": page.sessions > 0 });
        if counts_users {
            response["user_count"] = page.count.into();
        }
        if asks_for(&info, "subscription_count") {
            response["subscription_count"] = page.sessions.into();
        }

        if asks_for(&info, "cache") {
            if !name::is_cache(&name) {
                return Err(Error::bad_request("only cache channels have the attribute `cache`"));
            }
            response["cache"] = cached(&channels, &channel).await?;
        }
        Ok(response)
    }

    #[request(internal)]
    async fn users(&self, channels: Channels, Msg(name): Msg<String>) -> Result<Value> {
        check_presence(&name)?;
        let channel = self.0.channel_of(&name)?;
        let mut users = Vec::new();
        let mut after = None;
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
    async fn terminate(
        &self,
        reach: Reach,
        State(taken): State<UserPrefixes>,
        Msg(user): Msg<String>,
    ) -> Result<()> {
        let uid = self.0.uid_of(user, &taken);
        let filter = SessionFilter::Group(group_of(&uid));
        let kick_group = async {
            let listed = reach.sessions(&SessionList { filter, after: 0, limit: LISTED_MAX }).await?;
            let kicks = join_all(listed.response.keys().map(|id| kick(&reach, Client::Session(*id)))).await;
            listed.complete(TERMINATE)?;
            kicks.into_iter().collect()
        };

        // One failure must not cancel the kicks that can succeed.
        let (of_user, of_group) = join(kick(&reach, Client::User(uid)), kick_group).await;
        of_user.and(of_group)
    }

    /// Lets `terminate` find a presence user's connection, even if that is bound to another user.
    #[request(internal)]
    async fn name_member(
        &self,
        session: Session,
        groups: Groups,
        State(taken): State<UserPrefixes>,
        Msg(user): Msg<String>,
    ) -> Result<()> {
        let uid = self.0.uid_of(user, &taken);
        let group = group_of(&uid);
        if session.bind(uid).await.is_ok() { Ok(()) } else { Ok(groups.group(&group).add(&session)?) }
    }

    #[request(internal)]
    async fn sign_in(
        &self,
        session: Session,
        State(taken): State<UserPrefixes>,
        Msg(user): Msg<String>,
    ) -> Result<()> {
        Ok(session.bind(self.0.uid_of(user, &taken)).await?)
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

/// The group of connections that are in presence as this user, but aren't bound to it.
fn group_of(uid: &str) -> String {
    format!("$pusher:{uid}")
}

async fn kick(reach: &Reach, client: Client) -> Result<()> {
    let reason = "the application has ended the connections of the user".to_owned();
    reach.kick(&Kick { client, reason }).await?.complete(TERMINATE).map(drop)
}

/// The responses of all other nodes that have the application.
async fn ask_others<T: DeserializeOwned>(cluster: &Cluster, route: &str, body: String) -> Result<Vec<T>> {
    let options = CallOptions::default().timeout(RESPONSE_TIMEOUT);
    let no_response =
        |cause: Error| Error::unavailable("a node that hosts channels is not responding").with_cause(cause);
    let mut responses = Vec::new();
    for node in cluster.call_others_raw(route, body, &options).await? {
        let response = serde_json::from_slice(&node.answer.map_err(no_response)?);
        responses.push(response.map_err(|cause| Error::internal("internal error").with_cause(cause))?);
    }
    Ok(responses)
}

/// The data of a cache channel's last event, and the seconds until it expires; `null` without one.
async fn cached(channels: &Channels, channel: &str) -> Result<Value> {
    let Some(last) = channels.history(channel, None, 1).await?.items.pop() else { return Ok(Value::Null) };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let ttl = HISTORY_AGE.saturating_sub(now.saturating_sub(Duration::from_micros(last.position.time_us)));
    let body = last.item.body.as_bytes();
    let data: String = serde_json::from_slice(body).unwrap_or_else(|_| String::from_utf8_lossy(body).into());
    Ok(json!({ "data": data, "ttl": ttl.as_secs() }))
}

/// Validates all events, then publishes them, preserving per-channel order.
async fn publish(account: &Account, channels: &Channels, triggers: Vec<Trigger>) -> Result<()> {
    let count: usize = triggers.iter().map(|trigger| trigger.channels.len().max(1)).sum();
    let count_max = account.limits.events_per_request_max;
    if count > count_max {
        return Err(Error::bad_request(format!(
            "a request can contain at most {count_max} events or channels"
        )));
    }

    let mut items = BTreeMap::<String, Vec<Item>>::new();
    for mut trigger in triggers {
        let mut names = std::mem::take(&mut trigger.channels);
        if names.is_empty() {
            names.extend(trigger.channel.take());
        }
        if names.is_empty() {
            return Err(Error::bad_request("an event needs `channel` or `channels`"));
        }

        names.sort_unstable();
        names.dedup();
        let item = trigger.into_item(&account.limits)?;
        for name in names {
            items.entry(account.channel_of(&name)?).or_default().push(item.clone());
        }
    }

    let publish = async |(channel, items): (String, Vec<Item>)| {
        let is_cache = channel.split_once(':').is_some_and(|(_, key)| name::is_cache(key));
        for item in items {
            // Most events target users who are offline.
            if is_cache || account.opens_channels {
                channels.publish_item(&channel, item).await?;
            } else {
                channels.publish_if_open(&channel, item).await?;
            }
        }
        Ok(())
    };
    join_all(items.into_iter().map(publish)).await.into_iter().collect()
}

impl Trigger {
    fn into_item(self, limits: &PusherLimits) -> Result<Item> {
        let Self { name, data, socket_id, .. } = self;
        let data = data.ok_or_else(|| Error::bad_request("an event needs `data`"))?;
        let mut item = limits.item(name, data)?;
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let is_socket = |id: &str| {
            id.len() <= SOCKET_LEN_MAX
                && id.split_once('.').is_some_and(|(a, b)| is_number(a) && is_number(b))
        };
        item.from = match socket_id.as_deref() {
            None | Some("") => None,
            Some(id) if is_socket(id) => Some(sender(id, None)),
            Some(_) => return Err(Error::bad_request("socket_id must be two numbers joined by a dot")),
        };
        Ok(item)
    }
}

/// This node's occupied channels and their user counts, capped at one more than the listing limit.
fn occupied_here(account: &Account, channels: &Channels, prefix: &str) -> BTreeMap<String, usize> {
    let is_meant = |channel: &str| account.name_of(channel).is_some_and(|name| name.starts_with(prefix));
    let occupied = channels.occupied_here(&is_meant, LISTED_MAX + 1);
    occupied
        .iter()
        .filter_map(|(channel, users)| Some((account.name_of(channel)?.to_owned(), *users)))
        .collect()
}

fn check_attributes(info: &str, known: &[&str]) -> Result<()> {
    if info.split(',').map(str::trim).all(|asked| asked.is_empty() || known.contains(&asked)) {
        return Ok(());
    }
    Err(Error::bad_request(format!("unsupported attribute in `info`: use {}", known.join(", "))))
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
