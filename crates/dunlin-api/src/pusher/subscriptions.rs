//! One socket's subscriptions: delivers their events, and bookmarks them when the gate stops.
//!
//! Invariant: on one connection, no event of a channel is missing unless the client receives `dunlin:reset`.
//!
//! Only the client knows what arrived before a connection ended. A *tracking* client receives its position
//! after each event, and compares the last one with that at which its next subscription continues. For other
//! clients, the channel and `restart.rs` guess.
//!
//! | cause | when the guess sends a reset |
//! |---|---|
//! | a drop, a crash of the gate, an expired bookmark | on a subscription within 5 minutes |
//! | the same, noticed late | up to 2 minutes into that subscription |
//! | the node is isolated, or can't leave a bookmark | before the connection closes |
//! | the only node restarted | on subscriptions in its first 90 s |
//! | a look-alike has taken the bookmark | on a subscription within 30 s |
//! | two tabs have different bookmarks, or more than `history` events were missed | on resubscribing |
//! | the channel's node crashed or was partitioned, and `stored` is off | when the channel is back |
//!
//! `bookmarks = false` leaves only the last one. A look-alike can take a client's reset, and a drop within 10
//! s of a reset counts as a page reload. Two tabs that reconnect together can receive an event that excluded
//! one of them.
//!
//! After a drop that leaves a bookmark, its user stays in presence for 3 s. A cache channel sends its cached
//! event or `pusher:cache_miss` even to a client that takes a bookmark.

use std::borrow::Cow;
use std::sync::Arc;

use dunlin::internal::adapter::{Action, Effects, Push};
use dunlin::{CloseReason, Error, Result, SessionId};
use dunlin_wire::Millis;
use ring::digest::{Context, SHA256};
use serde_json::json;

use super::message::{self, Track, encode_item, encode_member, encode_position, sender_of};
use super::permission::{self, Member, Vouched};
use super::restart::Verdict;
use super::{Account, name};
use crate::adapter::feed::{Feed, is_temporary};
use crate::adapter::pushes::{News, Page, Pushed, is_gap};

/// IDs of calls whose responses aren't tied to a subscription. `subscribe` calls use higher IDs.
pub(super) const SIGN_IN: u64 = 1;
pub(super) const CLIENT_EVENT: u64 = 2;
const UNSUBSCRIBE: u64 = 3;
const PARK: u64 = 4;
/// How long after a reset a dropped connection counts as a page reload. Matches the channel's value.
const RELOAD_MS: u64 = 10_000;

/// The connection, as its channels know it.
pub(super) struct Client {
    pub(super) account: Arc<Account>,
    pub(super) session: SessionId,
    pub(super) socket: Box<str>,
    /// Lets a channel recognize this client's next connection.
    pub(super) mark: u64,
    /// Set if the client tracks its positions.
    pub(super) tracking: Option<Track>,
    verdict: Option<Verdict>,
}

impl Client {
    /// Spares the client's next page the reset after a restart. Only the first call has an effect.
    pub(super) fn handle_end(&mut self) {
        if self.verdict.take().is_some() {
            self.account.restart.add_pass(self.mark);
        }
    }
}

pub(super) struct Subscriptions {
    pub(super) client: Client,
    /// Sorted by channel.
    list: Vec<Subscription>,
    last_call: u64,
    /// The number of in-flight `park` calls. Set while the gate is stopping.
    bookmark_calls: Option<u16>,
    /// Until then, a broken connection counts as a reload.
    reloads_until: Millis,
    pub(super) random: fastrand::Rng,
}

struct Subscription {
    feed: Feed,
    /// From the channel's latest response, or 0.
    epoch: u64,
    /// The channel's name, if it differs from the key.
    alias: Option<Box<str>>,
    member: Option<Box<Member>>,
    /// The connection whose bookmark this subscription took. Cleared once it catches up.
    earlier_socket: Option<Box<str>>,
    is_confirmed: bool,
    is_bookmarked: bool,
}

/// Hashes the parts. The result is stable across versions.
pub(super) fn mark_of(parts: &[&[u8]]) -> u64 {
    let mut hash = Context::new(&SHA256);
    for part in parts {
        hash.update(part);
        hash.update(b"\n");
    }
    hash.finish().as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
}

impl Subscription {
    fn name(&self) -> &str {
        self.alias.as_deref().or_else(|| Some(self.feed.channel.split_once(':')?.1)).unwrap_or_default()
    }

    fn call(&self, id: u64, method: &str, effects: &mut Effects<'_>) {
        let (route, key) = self.feed.route(method);
        effects.call(id, route, json!({ "key": key }).to_string());
    }

    fn write_reset(&self, out: &mut Vec<u8>) {
        message::write("dunlin:reset", Some(self.name()), &json!({}), out);
    }

    /// The connection is about to close without a bookmark. The channel may be gone, and then keeps
    /// no trace either. A tracking client finds out when it's back, and can reload without missing more.
    fn abandon(&self, client: &Client, out: &mut Vec<u8>) {
        if self.feed.position.is_some() && client.tracking.is_none() {
            self.write_reset(out);
        }
    }

    /// The position at which this response continues, if it's known.
    fn continues(&self, page: &Page) -> Option<String> {
        let (epoch, number) = match self.feed.position {
            Some(position) => (self.epoch, position.number),
            None => (page.epoch, page.start?),
        };
        if epoch == 0 { None } else { Some(message::position(epoch, number)) }
    }

    const fn sends_positions(&self, client: &Client) -> bool {
        client.tracking.is_some() && self.epoch != 0
    }

    /// Replaces the channel's guesses about the client's previous connection with what the gate knows.
    fn correct(&self, page: &mut Page, client: &mut Client) {
        let is_first = self.feed.position.is_none();
        if let Some(Track { previous }) = &client.tracking {
            page.ambiguous = false;
            if is_first && page.recovered == Some(false) {
                page.recovered = None;
            }
            page.earlier_socket = if is_first { previous.clone() } else { None };
        } else if is_first && page.recovered != Some(true) {
            page.ambiguous |= client.account.restart.resets(client.mark, &mut client.verdict);
        }
    }

    fn handle_page(&mut self, mut page: Page, client: &Client, out: &mut Vec<u8>) {
        let was_confirmed = std::mem::replace(&mut self.is_confirmed, true);
        let earlier_socket = page.earlier_socket.take();
        if self.earlier_socket.is_none() && !name::is_cache(self.name()) {
            self.earlier_socket = earlier_socket;
        }
        let continues = if client.tracking.is_some() { self.continues(&page) } else { None };
        self.epoch = page.epoch;

        let name = self.name();
        let socket = &*client.socket;
        // Joins and leaves were not sent while the call ran, so the client gets the whole list again.
        if !was_confirmed || (page.members.is_some() && !page.more) {
            message::write_succeeded(name, page.members.as_deref(), continues, out);
        }
        if page.recovered == Some(false) || page.ambiguous {
            self.write_reset(out);
        }

        let needs_cache = self.feed.position.is_none() && name::is_cache(name);
        if needs_cache && page.items.is_empty() && page.recovered != Some(true) {
            message::write("pusher:cache_miss", Some(name), &json!({}), out);
        }

        // The cached event is for every new subscription, even that of its sender.
        let is_own = |sender: &str| {
            !needs_cache && (sender == socket || Some(sender) == self.earlier_socket.as_deref())
        };
        for item in page.items.iter().filter(|item| !sender_of(item).0.is_some_and(is_own)) {
            out.extend_from_slice(&encode_item(name, item));
        }
        if self.sends_positions(client) {
            out.extend_from_slice(&encode_position(name, self.epoch, page.position.number));
        }

        if !page.more {
            self.earlier_socket = None;
        }
        self.feed.handle_page(&page);
    }
}

impl Subscriptions {
    pub(super) fn new(account: Arc<Account>, seed: u64) -> Self {
        let client = Client {
            account,
            session: SessionId::of(0),
            socket: Box::default(),
            mark: 0,
            tracking: None,
            verdict: None,
        };
        Self {
            client,
            list: Vec::new(),
            last_call: PARK,
            bookmark_calls: None,
            reloads_until: Millis::ZERO,
            random: fastrand::Rng::with_seed(seed),
        }
    }

    fn find(&self, channel: &str) -> std::result::Result<usize, usize> {
        self.list.binary_search_by(|subscription| (*subscription.feed.channel).cmp(channel))
    }

    /// Adds a subscription whose signature was verified. An existing subscription is reconfirmed and keeps
    /// its position.
    pub(super) fn add(
        &mut self,
        name: &str,
        member: Option<Member>,
        effects: &mut Effects<'_>,
    ) -> Result<()> {
        let count_max = self.client.account.limits.subscriptions_max;
        let channel = self.client.account.channel_of(name)?;
        let member = member.map(Box::new);

        let index = match self.find(&channel) {
            // The client subscribes again on its next connection.
            _ if self.bookmark_calls.is_some() => return Ok(()),
            Ok(index) => {
                let subscription = &mut self.list[index];
                subscription.member = member;
                subscription.is_confirmed = false;
                subscription.feed.handle_loss();
                index
            }
            Err(_) if self.list.len() >= count_max => {
                return Err(Error::conflict(format!(
                    "a connection can subscribe to at most {count_max} channels"
                )));
            }
            Err(index) => {
                let is_own_key = channel.split_once(':').is_some_and(|(_, key)| key == name);
                let alias = if is_own_key { None } else { Some(name.into()) };
                let feed = Feed::new(channel, None);
                // Most clients have only a few channels, and there are many clients.
                self.list.reserve_exact(1);
                let new = Subscription {
                    feed,
                    epoch: 0,
                    alias,
                    member,
                    earlier_socket: None,
                    is_confirmed: false,
                    is_bookmarked: false,
                };
                self.list.insert(index, new);
                index
            }
        };

        self.advance(index, effects);
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str, effects: &mut Effects<'_>) {
        if let Some(index) =
            self.client.account.channel_of(name).ok().and_then(|channel| self.find(&channel).ok())
        {
            self.list.remove(index).call(UNSUBSCRIBE, "unsubscribe", effects);
            self.close_if_bookmarked(effects);
        }
    }

    /// The channel of a confirmed subscription, and its user.
    pub(super) fn confirmed(&self, name: &str) -> Option<(&str, Option<&str>)> {
        let subscription = &self.list[self.find(&self.client.account.channel_of(name).ok()?).ok()?];
        let user = subscription.member.as_ref().map(|member| &*member.id);
        subscription.feed.position.map(|_| (&*subscription.feed.channel, user))
    }

    /// Makes the call that a subscription needs next: `subscribe`, or `park` when it has caught up during a
    /// stop.
    fn advance(&mut self, index: usize, effects: &mut Effects<'_>) {
        let Client { account, session, socket, mark, tracking, .. } = &self.client;
        let subscription = &mut self.list[index];
        if subscription.is_bookmarked {
            return;
        }

        if let Some(bookmark_calls) = self.bookmark_calls.as_mut()
            && subscription.feed.is_live()
        {
            *bookmark_calls += 1;
            subscription.is_bookmarked = true;
            subscription.call(PARK, "park", effects);
        } else if subscription.feed.is_due(effects) {
            let last = if name::is_cache(subscription.name()) { Some(1) } else { None };
            let Subscription { feed, alias, member, .. } = subscription;
            let mark =
                member.as_ref().map_or(*mark, |member| mark_of(&[&mark.to_be_bytes(), member.id.as_bytes()]));
            let vouched = Vouched {
                ticket: permission::ticket(account, *session),
                socket: Cow::Borrowed(socket),
                mark: if account.has_bookmarks { Some(mark) } else { None },
                is_new_client: tracking.as_ref().is_some_and(|track| track.previous.is_none()),
                member: member.as_deref().map(Cow::Borrowed),
                alias: alias.as_deref().map(Cow::Borrowed),
            };
            self.last_call += 1;
            feed.subscribe(self.last_call, last, &vouched, effects);
        }
    }

    pub(super) fn advance_all(&mut self, effects: &mut Effects<'_>) {
        for index in 0..self.list.len() {
            self.advance(index, effects);
        }
    }

    pub(super) fn handle_response(&mut self, id: u64, response: Result<&[u8]>, effects: &mut Effects<'_>) {
        if let Some(bookmark_calls) = self.bookmark_calls.as_mut()
            && id == PARK
        {
            *bookmark_calls = bookmark_calls.saturating_sub(1);
        } else if let Some(index) = self.list.iter().position(|subscription| subscription.feed.awaits(id)) {
            let subscription = &mut self.list[index];
            match Page::read(response) {
                Ok(mut page) => {
                    subscription.correct(&mut page, &mut self.client);
                    if page.ambiguous {
                        self.reloads_until = effects.now.plus(RELOAD_MS);
                    }
                    subscription.handle_page(page, &self.client, effects.out);
                }
                // pusher-js doesn't retry failed subscriptions.
                Err(error) if is_temporary(&error) && self.bookmark_calls.is_none() => {
                    subscription.feed.handle_failure(effects.now, &mut self.random);
                }
                Err(error) => {
                    if is_temporary(&error) {
                        subscription.abandon(&self.client, effects.out);
                    } else {
                        message::write_subscription_error(subscription.name(), &error, effects.out);
                    }
                    self.list.remove(index);
                    return self.close_if_bookmarked(effects);
                }
            }
            self.advance(index, effects);
        }

        self.close_if_bookmarked(effects);
    }

    pub(super) fn handle_push(&mut self, push: Push<'_>, effects: &mut Effects<'_>) {
        if is_gap(&push) {
            for subscription in &mut self.list {
                subscription.feed.handle_loss();
            }
            return self.advance_all(effects);
        }

        let Some(Pushed { channel, news, encoded }) = Pushed::of(push) else { return };
        let [frame, position_frame] = &encoded.pusher;
        let Ok(index) = self.find(channel) else { return };
        let subscription = &mut self.list[index];

        match news {
            // Another connection with this mark may have asked for it, so this one has to leave too.
            News::Bookmarked(position) => {
                if subscription.feed.position != Some(*position) && self.client.tracking.is_none() {
                    subscription.write_reset(effects.out);
                }
                self.list.remove(index);
                self.stop(effects);
            }
            News::Removed => {
                let error = Error::forbidden("the application ended the subscription");
                message::write_subscription_error(self.list.remove(index).name(), &error, effects.out);
                self.close_if_bookmarked(effects);
            }
            News::Member(change) if subscription.feed.is_live() => {
                effects
                    .out
                    .extend_from_slice(frame.get_or_init(|| encode_member(subscription.name(), change)));
            }
            _ => {
                let Some(item) = subscription.feed.handle_news(news) else {
                    return self.advance(index, effects);
                };
                if sender_of(item).0 != Some(&self.client.socket) {
                    let encode = || encode_item(subscription.name(), item);
                    effects.out.extend_from_slice(frame.get_or_init(encode));
                }
                if subscription.sends_positions(&self.client) && matches!(news, News::Item(_)) {
                    let encode =
                        || encode_position(subscription.name(), subscription.epoch, item.position.number);
                    effects.out.extend_from_slice(position_frame.get_or_init(encode));
                }
            }
        }
    }

    /// Bookmarks all subscriptions, and then closes the connection.
    pub(super) fn stop(&mut self, effects: &mut Effects<'_>) {
        if !self.client.account.has_bookmarks {
            self.list.clear();
        }
        if self.bookmark_calls.is_none() {
            self.bookmark_calls = Some(0);
            self.advance_all(effects);
        }
        self.close_if_bookmarked(effects);
    }

    /// A shutdown or isolation closes the connection. A subscription whose bookmark was confirmed has left
    /// the list.
    pub(super) fn handle_shutdown(&self, out: &mut Vec<u8>) {
        if self.client.account.has_bookmarks {
            for subscription in &self.list {
                subscription.abandon(&self.client, out);
            }
        }
    }

    /// Bookmarks the last position that each subscription wrote. The channel may be further ahead.
    pub(super) fn handle_loss(&self, effects: &mut Effects<'_>) {
        // A trace or a bookmark in any channel could reset the reloaded page again, and so on forever.
        if effects.now < self.reloads_until {
            for Subscription { feed, .. } in
                self.list.iter().filter(|subscription| !subscription.is_bookmarked)
            {
                let (route, key) = feed.route("unsubscribe");
                effects.call(UNSUBSCRIBE, route, json!({ "key": key, "linger": true }).to_string());
            }
            return;
        }

        let Account { has_bookmarks, has_bookmarks_after_breaks, .. } = *self.client.account;
        // The connection may have swallowed earlier events, which only a tracking client notices.
        if !(has_bookmarks && (has_bookmarks_after_breaks || self.client.tracking.is_some())) {
            return;
        }
        for Subscription { feed, .. } in self.list.iter().filter(|subscription| !subscription.is_bookmarked) {
            if let Some(position) = feed.position {
                let (route, key) = feed.route("park_at");
                effects.call(UNSUBSCRIBE, route, json!({ "key": key, "position": position }).to_string());
            }
        }
    }

    fn close_if_bookmarked(&self, effects: &mut Effects<'_>) {
        if self.bookmark_calls == Some(0) && self.list.iter().all(|subscription| subscription.is_bookmarked) {
            effects.actions.push(Action::Close(CloseReason::Shutdown));
        }
    }
}
