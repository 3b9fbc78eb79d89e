//! [`ChannelRules`]: who may subscribe to a namespace's channels, and what the channels keep.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use dunlin::service::BoxFuture;
use dunlin::{Error, Result, Session};
use serde_json::Value;

use crate::bookmarks::Client;
use crate::limits::{
    CHANNELS_MAX_DEFAULT, HISTORY_AGE_DEFAULT, LEEWAY_DEFAULT, LINGER_DEFAULT, LINGER_MAX,
    MEMBERS_MAX_DEFAULT, PAGE_LEN_MAX, SUBSCRIPTIONS_MAX_DEFAULT, Sizes,
};
use crate::patterns::{PatternError, Patterns};
use crate::rejection;

type Check = Arc<dyn Fn(Session, String, Value) -> BoxFuture<'static, Result<Grant>> + Send + Sync>;

/// What the permission to subscribe depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Basis {
    Nothing,
    /// The session's user.
    User,
    /// The values in the session's login.
    Patterns,
    /// The application's decision, which it can revoke.
    Application,
    /// A signature that a protocol adapter verified. It stays valid for the life of the connection.
    Adapter,
}

/// How long a removal keeps a user out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RemovalTime {
    /// Until all tokens from before it have expired, and at least a day.
    OfTokens,
    Fixed(Duration),
}

/// A namespace's access rule and options. Pass it to [`channels`](crate::WithChannels::channels).
#[derive(Clone)]
#[must_use]
pub struct ChannelRules {
    pub(crate) check: Check,
    pub(crate) basis: Basis,
    pub(crate) patterns: Option<Arc<Patterns>>,
    removal_lasts: Option<Duration>,
    pub(crate) leeway: Duration,
    pub(crate) has_literal_removals: bool,
    pub(crate) recheck_every: Option<Duration>,
    pub(crate) rechecks_at_renewal: bool,
    pub(crate) info_claims: Vec<String>,
    pub(crate) history_count: usize,
    pub(crate) history_age: Duration,
    /// Whether the channel with this key stays open for its history's age when it has no members.
    pub(crate) stays_for_history: fn(&str) -> bool,
    pub(crate) has_presence: bool,
    pub(crate) linger: Duration,
    pub(crate) is_stored: bool,
    pub(crate) on_close: Option<crate::event::CloseHook>,
    pub(crate) may_send: bool,
    pub(crate) may_pass: bool,
    pub(crate) members_max: usize,
    pub(crate) channels_max: usize,
    pub(crate) subscriptions_max: usize,
    pub(crate) sizes: Sizes,
    #[cfg(feature = "schema")]
    pub(crate) types: dunlin::service::Types,
}

/// A permission check's approval of one subscription, with its presence info and rights.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct Grant {
    pub(crate) info: Option<Value>,
    /// Whether the check's own info takes the place of `info_claims`.
    pub(crate) hides_claims: bool,
    pub(crate) is_hidden: bool,
    pub(crate) may_send: Option<bool>,
    pub(crate) entrant: Option<Box<Entrant>>,
}

/// What a protocol adapter's permission check adds to a [`Grant`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entrant {
    pub(crate) user: Option<Box<str>>,
    pub(crate) client: Option<Client>,
    pub(crate) alias: Option<Box<str>>,
    pub(crate) takes_bookmark: bool,
}

impl ChannelRules {
    /// Lets your async `check` approve each subscription. It runs on the channel's node without delaying
    /// other clients, and receives the session, the channel's key and the client's `data`. An error is
    /// returned to the client, except that a 500 becomes a retryable 503. The check runs again when a
    /// subscriber renews its login, and on a node that may have missed a [removal](crate::Channels::remove).
    ///
    /// ```
    /// use dunlin::{Error, Result, Session};
    /// use dunlin_channels::{ChannelRules, Grant};
    /// use serde_json::{Value, json};
    ///
    /// async fn may_read(session: Session, key: String, _data: Value) -> Result<Grant> {
    ///     let uid = session.uid().ok_or_else(|| Error::unauthenticated("log in first"))?;
    ///     if key.starts_with("staff") && &*uid != "ann" {
    ///         return Err(Error::forbidden("for the staff only"));
    ///     }
    ///     Ok(Grant::new().info(json!({"name": uid.to_uppercase()})))
    /// }
    ///
    /// let rules = ChannelRules::allow(may_read).presence();
    /// # drop(rules);
    /// ```
    pub fn allow<F, Fut>(check: F) -> Self
    where
        F: Fn(Session, String, Value) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Grant>> + Send + 'static,
    {
        Self {
            check: Arc::new(move |session, key, data| Box::pin(check(session, key, data))),
            basis: Basis::Application,
            patterns: None,
            removal_lasts: None,
            leeway: LEEWAY_DEFAULT,
            has_literal_removals: false,
            recheck_every: None,
            rechecks_at_renewal: true,
            info_claims: Vec::new(),
            history_count: 0,
            history_age: HISTORY_AGE_DEFAULT,
            stays_for_history: |_| true,
            has_presence: false,
            linger: LINGER_DEFAULT,
            is_stored: false,
            on_close: None,
            may_send: false,
            may_pass: false,
            members_max: MEMBERS_MAX_DEFAULT,
            channels_max: CHANNELS_MAX_DEFAULT,
            subscriptions_max: SUBSCRIPTIONS_MAX_DEFAULT,
            sizes: Sizes::DEFAULT,
            #[cfg(feature = "schema")]
            types: dunlin::service::Types::default(),
        }
    }

    /// Lets every client subscribe. This is the only rule whose subscriptions survive a logout.
    pub fn anyone() -> Self {
        Self { basis: Basis::Nothing, ..Self::allow(async |_, _, _| Ok(Grant::new())) }
    }

    /// Lets logged-in clients subscribe.
    pub fn users() -> Self {
        let rules = Self::allow(async |session: Session, _, _| {
            session.uid().map(|_| Grant::new()).ok_or_else(rejection::no_user)
        });
        Self { basis: Basis::User, ..rules }
    }

    /// Lets only the user whose ID is the channel's key subscribe.
    pub fn owner() -> Self {
        let rules = Self::allow(async |session: Session, key: String, _| match session.uid() {
            Some(uid) if *uid == *key => Ok(Grant::new()),
            Some(_) => Err(Error::forbidden("the channel belongs to another user")),
            None => Err(rejection::no_user()),
        });
        Self { basis: Basis::User, ..rules }
    }

    /// Lets a client subscribe to the channels whose names match a pattern, filled in from its login.
    ///
    /// `{uid}`, `{claims.NAME}` and `{attributes.NAME}` match the user ID, a [claim](dunlin::Claims) and a
    /// [shared value](Session::share). If the value is a list, any element may match. A trailing `*` matches
    /// the rest of the name. A subscription ends when the values no longer match.
    ///
    /// A value matches nothing if it contains a character that follows its placeholder in any pattern. With
    /// `org:{claims.org_id}/*`, this keeps the ID `acme/hr` from reading the channels of `acme`.
    ///
    /// ```
    /// use dunlin_channels::ChannelRules;
    ///
    /// let patterns = ["org:{claims.org_id}", "org:{claims.org_id}/*", "{claims.channels}"];
    /// let rules = ChannelRules::matching(&patterns)?;
    /// # Ok::<(), dunlin_channels::PatternError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`PatternError`] if a pattern is malformed or contains no placeholder.
    pub fn matching(patterns: &[&str]) -> Result<Self, PatternError> {
        let patterns = Some(Arc::new(Patterns::parse(patterns)?));
        Ok(Self { basis: Basis::Patterns, patterns, ..Self::anyone() })
    }

    /// Marks the namespace as a protocol adapter's, whose check returns [`Grant::for_adapter`]. A channel
    /// without members stays open for its history only if `stays` returns `true` for its key.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    pub fn for_adapter(self, stays: fn(&str) -> bool) -> Self {
        Self { basis: Basis::Adapter, stays_for_history: stays, ..self }
    }

    /// Sets the maximum sizes of an event name and a user's info, and the maximum number of users. Item
    /// bodies may fill a page, so the protocol adapter must limit them itself.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    pub const fn adapter_limits(mut self, event: usize, info: usize, users: usize) -> Self {
        self.sizes = Sizes { event, body: PAGE_LEN_MAX, info, users };
        self
    }

    /// Takes the name in a [removal](crate::Channels::remove) literally, instead of as a wildcard. Use this
    /// if your channels' names can end with `*`.
    pub const fn literal_removals(mut self) -> Self {
        self.has_literal_removals = true;
        self
    }

    /// Sets how long a [removal](crate::Channels::remove) denies a user the channel. Default: a day, or until
    /// all older tokens have expired if that is later. With [`allow`](Self::allow) and
    /// [`anyone`](Self::anyone), the default is zero.
    ///
    /// If a claim or an attribute grants the channel, a login from after the removal lifts it, and so does a
    /// newer token with `allow`. A removal can't deny such a token if it lives longer than this, or if its
    /// `iat` is in the future. The node logs those tokens, and rejects their subscriptions with 403.
    #[doc(alias = "revocation_ttl")]
    pub const fn removal_lasts(mut self, time: Duration) -> Self {
        self.removal_lasts = Some(time);
        self
    }

    /// Sets the clock skew that [`removal_lasts`](Self::removal_lasts) allows in a token's `iat` and `exp`.
    /// Use the same value as in your token validator. Default: 10 s.
    pub const fn leeway(mut self, leeway: Duration) -> Self {
        self.leeway = leeway;
        self
    }

    /// `None` if a removal only ends subscriptions.
    pub(crate) fn removal_time(&self) -> Option<RemovalTime> {
        match self.removal_lasts {
            Some(time) if !time.is_zero() => Some(RemovalTime::Fixed(time)),
            None if matches!(self.basis, Basis::User | Basis::Patterns) => Some(RemovalTime::OfTokens),
            _ => None,
        }
    }

    /// Also rechecks each subscriber's permission at this interval, which is raised to at least one second.
    pub fn recheck_every(mut self, interval: Duration) -> Self {
        self.recheck_every = Some(interval.max(Duration::from_secs(1)));
        self
    }

    /// Sets whether the [`allow`](Self::allow) check runs again when a subscriber renews its login. Turn it
    /// off if the client's `data` is a one-time ticket. Default: `true`.
    pub const fn recheck_at_renewal(mut self, rechecks: bool) -> Self {
        self.rechecks_at_renewal = rechecks;
        self
    }

    /// Shows these login claims in presence, unless the user's [`Grant`] sets an info. Presence follows their
    /// changes. A claim that would push the info over 1 KiB is shown as `null`.
    pub fn info_claims(mut self, names: &[&str]) -> Self {
        self.info_claims = names.iter().map(|name| (*name).to_owned()).collect();
        self
    }

    /// Keeps each channel's newest `count` items, up to 2.5 MiB, for recovery. Items expire after `age`. A
    /// [history store](crate::WithChannels::history_store) keeps all items until then. Default: no history.
    pub const fn history(mut self, count: usize, age: Duration) -> Self {
        self.history_count = count;
        self.history_age = age;
        self
    }

    /// Enables presence, which lets subscribers list the channel's users.
    pub const fn presence(mut self) -> Self {
        self.has_presence = true;
        self
    }

    /// Sets how long a user stays listed after losing their last connection. Default: 10 s, capped at 1 hour.
    #[doc(alias = "presence_grace_period")]
    pub fn linger(mut self, time: Duration) -> Self {
        self.linger = time.min(LINGER_MAX);
        self
    }

    /// Persists items in the [history store](crate::WithChannels::history_store), or in the
    /// [room store](dunlin::App::room_store) if there is none, so that they outlive their node. A publish
    /// succeeds only once its item is durable.
    ///
    /// A room store keeps only the [`history`](Self::history), so the node doesn't start without one. It
    /// rewrites the whole history in each save, which concurrent publishes share.
    pub const fn stored(mut self) -> Self {
        self.is_stored = true;
        self
    }

    /// Lets users publish through the `send` route, unless their [`Grant`] overrides that.
    pub const fn may_send(mut self) -> Self {
        self.may_send = true;
        self
    }

    /// Lets all users send ephemeral events through the `pass` route. Users who may `send` always can.
    #[doc(alias = "allow_ephemeral")]
    pub const fn may_pass(mut self) -> Self {
        self.may_pass = true;
        self
    }

    /// Declares an event that the application publishes, for typed clients.
    #[cfg(feature = "schema")]
    pub fn event<E: dunlin::Event + schemars::JsonSchema>(mut self) -> Self {
        self.types.event::<E>();
        self
    }

    /// Declares the type of a user's presence info, for typed clients. Infos aren't validated against it.
    #[cfg(feature = "schema")]
    pub fn info<T: schemars::JsonSchema>(mut self) -> Self {
        self.types.info::<T>();
        self
    }

    /// Sets the maximum number of sessions per channel. Default: 100,000.
    pub const fn members_max(mut self, count: usize) -> Self {
        self.members_max = count;
        self
    }

    /// Sets the maximum number of this namespace's channels per node. Default: 1,000,000.
    pub const fn channels_max(mut self, count: usize) -> Self {
        self.channels_max = count;
        self
    }

    /// Sets the maximum number of subscriptions per session in this namespace. Default: 128.
    pub const fn subscriptions_max(mut self, count: usize) -> Self {
        self.subscriptions_max = count;
        self
    }
}

impl Grant {
    /// Approves the subscription with the namespace's defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the user's presence info, up to 1 KiB of JSON. If it's an object, clients can add fields but
    /// can't change yours.
    pub fn info(mut self, info: Value) -> Self {
        self.info = Some(info);
        self
    }

    /// Approves a protocol adapter's client. Presence lists `user` instead of the session's user. `client` is
    /// its mark and connection ID, for bookmarks. `alias` is the full key that the channel's key stands for.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    pub fn for_adapter(user: Option<&str>, client: Option<(u64, &str)>, alias: Option<&str>) -> Self {
        let client = client.map(|(mark, socket)| Client { mark, socket: socket.into() });
        let entrant =
            Entrant { user: user.map(Box::from), client, alias: alias.map(Box::from), takes_bookmark: true };
        Self { entrant: Some(Box::new(entrant)), ..Self::default() }
    }

    /// Sets whether a protocol adapter's client may start at a bookmark. It can leave one either way.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    pub fn takes_bookmark(mut self, takes_bookmark: bool) -> Self {
        if let Some(entrant) = &mut self.entrant {
            entrant.takes_bookmark = takes_bookmark;
        }
        self
    }

    /// Hides this subscription from presence.
    pub const fn hidden(mut self) -> Self {
        self.is_hidden = true;
        self
    }

    /// Sets whether the user may publish through the `send` route. Default: the namespace's setting.
    pub const fn may_send(mut self, may_send: bool) -> Self {
        self.may_send = Some(may_send);
        self
    }
}

impl fmt::Debug for ChannelRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChannelRules")
            .field("history_count", &self.history_count)
            .field("has_presence", &self.has_presence)
            .field("is_stored", &self.is_stored)
            .finish_non_exhaustive()
    }
}
