//! Subscribing. The slow steps run before the room's turn and produce a [`Permit`]: the permission check, and
//! reading items that only the store still has. [`Channel::add_subscriber`] then records the subscription,
//! and `dunlin` adds the session to the room once the handler has succeeded.
//!
//! The route's `admit` option runs [`Permit::ask`], through `Channel::permit`.

use dunlin::service::Reply;
use dunlin::{Claims, Error, Result, Room, Session, SessionId};
use dunlin_files::chain;
use tokio::time::Instant;

use super::{Channel, Place, report_renewal};
use crate::bookmarks::{Arrival, Client};
use crate::history::History;
use crate::info::Info;
use crate::limits::{CATCH_UP_PAGES_MAX, KEPT_DATA_LEN_MAX, KEY_LEN_MAX};
use crate::members::{InfoSource, Subscription};
use crate::name::check_label;
use crate::pages::{self, Older, Window};
use crate::payloads::Subscribe;
use crate::rejection;
use crate::removal::Removal;
use crate::rules::{Basis, Entrant};
use crate::shared::Namespace;

/// A passed permission check, which the room turns into a subscription.
pub(super) struct Permit {
    subscription: Subscription,
    info: Option<Info>,
    /// When the check started, and the session's claims at that time.
    began: Instant,
    claims: Option<Claims>,
    /// The result of reading older items, if the channel was known to lack some.
    window: Option<Option<Window>>,
    /// Set if the client subscribes through a protocol adapter.
    entrant: Option<Box<Entrant>>,
}

impl Permit {
    pub(super) async fn ask(namespace: &Namespace, session: &Session, mut ask: Subscribe) -> Result<Self> {
        check_label("key of a channel", &ask.key, KEY_LEN_MAX)?;
        let rules = &namespace.rules;
        let name = namespace.channel(&ask.key);

        // Note the state before the check, which can be slow, so that the room can tell what changed since.
        let user = session.uid();
        let claims = session.get();
        let began = Instant::now();
        let keeps_data = rules.basis == Basis::Application && !ask.data.is_null();
        let data = if keeps_data { data_to_keep(&ask.data) } else { None };

        let rejected = |error| reject(namespace, &name, error);
        let grant = namespace.check(session, &ask.key, ask.data.take()).await.map_err(rejected)?;

        // The check itself may have logged a guest in.
        let uid = match &grant.entrant {
            Some(entrant) => entrant.user.clone(),
            None => user.or_else(|| session.uid()).map(|uid| Box::from(&*uid)),
        };
        let is_listed = rules.has_presence && uid.is_some() && !grant.is_hidden;
        let info = if is_listed { grant.info.as_ref() } else { None };
        let info = info.map(|info| Info::within(info, rules.sizes.info)).transpose();
        let info = info.map_err(|error| match grant.entrant {
            // An adapter's info comes from the client, so the error is the client's.
            Some(_) => rejected(error),
            None => rejected(Error::internal("the granted info is invalid").with_cause(error)),
        })?;

        let may_send = grant.may_send.unwrap_or(rules.may_send);
        let info_source = if grant.hides_claims { InfoSource::Check } else { InfoSource::Claims };
        let subscription = Subscription { uid, is_listed, may_send, info_source, data, lingers: false };

        // Read older items now, so that the room's turn need not wait for the store.
        let mut window = None;
        let history = if namespace.store.is_some() { namespace.shared.open.history(&name) } else { None };
        if let Some(older) = history.and_then(|history| missing_items(namespace, &history.lock(), &mut ask)) {
            window = Some(namespace.read_older(&ask, older).await?);
        }
        Ok(Self { subscription, info, began, claims, window, entrant: grant.entrant })
    }

    /// Fails if the permission may have been revoked since the check started.
    fn check_not_revoked(&self, place: &Place, session: &Session) -> Result<()> {
        if let Some(patterns) = &place.namespace.rules.patterns {
            patterns.check(session, &place.name)?;
        }
        if self.entrant.is_some() {
            return Ok(());
        }

        let Some(uid) = self.subscription.uid.as_deref() else { return Ok(()) };
        if session.uid().as_deref() != Some(uid) {
            return Err(rejection::again("the user logged out during the permission check"));
        }
        if place.is_removed(session) {
            return Err(rejection::removed());
        }
        let removal = Removal::new(&place.name, uid);
        if place.namespace.shared.removals.has_since(&removal, self.began) {
            return Err(rejection::again("the user was removed during the permission check"));
        }
        Ok(())
    }
}

/// Records a failed permission check for the channel `name`, and returns the error for the client.
fn reject(namespace: &Namespace, name: &str, error: Error) -> Error {
    namespace.count_subscription("refused");
    if error.code() >= Error::INTERNAL {
        namespace.shared.failures.add(name, chain(&error));
    }

    // Clients give up after a 500, but a check that broke has denied nothing, so ask them to retry.
    if error.code() == Error::INTERNAL {
        return rejection::again("the permission could not be checked").with_cause(error);
    }
    error
}

/// Returns the client's `data` as JSON for later rechecks, unless it is too long to keep.
fn data_to_keep(data: &serde_json::Value) -> Option<Box<str>> {
    let json = data.to_string();
    if json.len() <= KEPT_DATA_LEN_MAX { Some(json.into_boxed_str()) } else { None }
}

/// Determines which items the response needs from the store. Also sets `ask.is_since_start`.
fn missing_items(namespace: &Namespace, history: &History, ask: &mut Subscribe) -> Option<Older> {
    namespace.store.as_ref()?;
    ask.is_since_start = ask.since.is_some_and(|since| namespace.is_start(since));
    Older::of(history, ask, namespace.expiry_us())
}

impl Channel {
    /// Runs in the room's turn: builds the response, and records the subscription unless it is rejected.
    pub(super) async fn add_subscriber(
        &mut self,
        room: &Room,
        session: &Session,
        mut ask: Subscribe,
        mut permit: Permit,
    ) -> Result<Reply> {
        self.load().await?;

        let client = permit.entrant.as_mut().and_then(|entrant| entrant.client.take());
        let takes_bookmark = permit.entrant.as_ref().is_some_and(|entrant| entrant.takes_bookmark);
        let returning = if takes_bookmark { client.as_ref() } else { None };
        let arrival = self.find_start(room, session.id(), returning, &mut ask).await?;
        // A bookmark changes `since`, so the page that was read ahead is the wrong one.
        if arrival.taken.is_some() {
            permit.window = None;
        }

        let namespace = self.place()?.namespace.clone();
        let missing = self.current(|history| missing_items(&namespace, history, &mut ask))?;
        let window = match (missing, permit.window.take()) {
            (None, _) => None,
            (Some(_), Some(window)) => window,
            // No usable page was read ahead, for example because the channel was only just loaded.
            (Some(older), None) => Box::pin(namespace.read_older(&ask, older)).await?,
        };

        // Keep this after the last await, so that it sees a logout or removal during the reads.
        permit.check_not_revoked(self.place()?, session)?;

        // No item can be added before the session joins, so each is either in this response or pushed.
        let hidden_us = self.place()?.hidden_us();
        let (response, result) =
            self.current(|history| pages::subscription(history, window.as_ref(), &ask, hidden_us))?;

        // The session left during this call. The pending `left` hook would end the new subscription.
        if self.members.subscription(session.id()).is_some() && !room.contains(session) {
            return Err(rejection::again("the previous subscription is still closing"));
        }
        if permit.entrant.is_some() {
            self.check_list(&permit.subscription)?;
        }

        // The oldest check decides whether the channel is in doubt, and a slow one may be older than all.
        self.checked_at = match self.members.session_count() {
            0 => Some(permit.began),
            _ => self.checked_at.min(Some(permit.began)),
        };
        if namespace.rules.basis == Basis::Application
            && namespace.rules.rechecks_at_renewal
            && permit.claims.is_some_and(|claims| Some(claims) != session.get())
        {
            // The login was renewed before the session joined, so the renewal skipped this channel.
            tokio::spawn(report_renewal(room.clone(), session.clone()));
        }

        // All rejections must come before this, or they would leave a subscription without a member.
        self.members.handle_subscribe(session.id(), permit.subscription, permit.info);
        // The claims may have changed since the check.
        self.show_claims(session);
        if self.quiet.take().is_some() {
            room.set_expendable(false);
        }

        let (response, is_reset) = match permit.entrant {
            Some(entrant) => {
                self.alias = entrant.alias.map(|key| namespace.channel(&key).into());
                self.welcome(
                    session.id(),
                    (client, arrival),
                    &response,
                    (ask.since, result == Some("reset")),
                )?
            }
            None => (response, false),
        };
        let result = if is_reset { Some("reset") } else { result };
        if let Some(result) = result {
            namespace.count_subscription(result);
        }
        self.settle(room)?;
        Ok(response)
    }

    /// Sets `since` to the client's bookmark if it has one, and reads the store up to that position.
    async fn find_start(
        &mut self,
        room: &Room,
        session: SessionId,
        client: Option<&Client>,
        ask: &mut Subscribe,
    ) -> Result<Arrival> {
        let is_new = ask.since.is_none();
        let taken = match (client, &self.bookmarks) {
            (Some(client), Some(bookmarks)) if is_new => bookmarks.find(session, client.mark),
            _ => None,
        };
        if let Some(bookmark) = &taken {
            ask.since = Some(bookmark.position);
        }

        if let Some(since) = ask.since {
            self.reach(room, since, CATCH_UP_PAGES_MAX).await?;
        }

        let last = self.history.lock().last();
        // A newly loaded page can take a bookmark too, and needs the `last` items if nothing follows it.
        if is_new && ask.last.is_some() && ask.since == Some(last) {
            ask.since = None;
        }
        Ok(Arrival { is_new, taken, last: last.number })
    }
}
