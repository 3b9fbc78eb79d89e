//! A channel with history and presence, and the service that publishes to it and removes a user.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, Error, Event, Msg, Result, Session, service};
use dunlin_channels::{
    ChannelEvent, ChannelRules, Channels, Grant, HistoryStore as _, Item, Position, WithChannels as _,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::bug::Bug;
use crate::observation::Observation;
use crate::plan::Plan;
use crate::reader::READER;
use crate::store::{Histories, Store};
use crate::{tokens, trace};

pub(crate) const CHANNEL: &str = "chat:pond";

/// Time for which presence lists a user without a session. It is short, so that it hides no absence during a deployment.
pub(crate) const LINGER: Duration = Duration::from_secs(1);

/// The users without permission, as in a database that all nodes read.
pub(crate) type Bans = Arc<Mutex<BTreeSet<String>>>;

/// The body of an item. Its number is unique in a run.
#[derive(Serialize, Deserialize, Event)]
#[event("onLine")]
pub(crate) struct Line(pub(crate) u64);

impl Line {
    fn item(&self) -> Result<Item> {
        let item = Item::of(self)?;
        Ok(if Bug::IdIgnored.is_planted() { item } else { item.id(self.0.to_string()) })
    }
}

struct Chat {
    bans: Bans,
    database: Histories,
}

#[service]
impl Chat {
    #[request]
    async fn say(&self, channels: Channels, Msg(line): Msg<Line>) -> Result<Position> {
        channels.publish_item(CHANNEL, line.item()?).await
    }

    /// Writes to the store as another program does, so the channel gets the item only by reading it.
    #[request]
    async fn insert(&self, Msg(line): Msg<Line>) -> Result<Position> {
        let appended = self.database.append(CHANNEL, &line.item()?).await;
        Ok(appended.map_err(|error| Error::unavailable(error.to_string()))?.position)
    }

    #[request]
    async fn position(&self, channels: Channels) -> Result<Position> {
        channels.position(CHANNEL).await
    }

    #[request]
    async fn ban(&self, channels: Channels, Msg(uid): Msg<String>) -> Result<usize> {
        if !Bug::PermissionNotChecked.is_planted() {
            self.bans.lock().insert(uid.clone());
        }
        if Bug::RemovalSkipped.is_planted() {
            return Ok(0);
        }
        Ok(channels.remove(CHANNEL, &uid).await?.count)
    }
}

pub(super) fn add_to(app: App, plan: &Plan, store: &Store, bans: &Bans) -> App {
    let banned = bans.clone();
    let rules = ChannelRules::allow(move |session: Session, _, _| {
        ready(match session.uid() {
            None => Err(Error::unauthenticated("log in first")),
            Some(uid) if banned.lock().contains(&*uid) => Err(Error::forbidden("the user is banned")),
            Some(uid) if Bug::UserNotListed.is_planted() && tokens::user_of(&uid) == 1 => {
                Ok(Grant::new().may_send(true).hidden())
            }
            Some(uid) if tokens::user_of(&uid) == READER => Ok(Grant::new().hidden()),
            Some(_) => Ok(Grant::new().may_send(true)),
        })
    });

    let mut rules = rules.history(plan.chat.history, Duration::from_secs(3_600)).presence().linger(LINGER);
    if plan.chat.is_stored && !Bug::ItemsNotStored.is_planted() {
        rules = rules.stored();
    }

    let chat = Chat { bans: bans.clone(), database: Histories::new(store) };
    app.channels("chat", rules).history_store(Histories::new(store)).service(chat).on_channel_event(
        |_, event| {
            let (uid, is_listed) = match event {
                ChannelEvent::Joined { uid, .. } => (uid, true),
                ChannelEvent::Left { uid } => (uid, false),
                _ => return,
            };
            trace::observe(Observation::Presence { user: tokens::user_of(uid), is_listed });
        },
    )
}
