//! [`Logins`], the policy that limits each user to one session.

use std::fmt;
use std::sync::Arc;

use dunlin_cluster_proto::logins::LoginOptions;

use crate::session::Session;

type ClassFn = dyn Fn(&Session) -> Arc<str> + Send + Sync;

/// Limits each user to one session. Pass it to [`App::logins`](crate::App::logins).
///
/// A login proceeds in three steps:
///
/// 1. The user's previous session starts no more calls, and has up to 2 s to finish its running ones.
/// 2. Its client is kicked with the code `replaced`, and `on_closed` runs with `CloseReason::Replaced`. A
///    client that is waiting to resume receives the kick when it reconnects, unless its gate has stopped.
/// 3. `bind` returns in the new session.
///
/// Only a manual login takes over: a client object's first, or one from a reloaded page. Clients other than
/// dunlin's always take over. If two of them replace each other more than three times a minute, further
/// logins wait 1, 2, then 4 s.
///
/// In a cluster, the nodes that run services (or all nodes, if none does) own the users' logins, and rebuild
/// their state from the gates. They need no disk or setup, and any of them can fail. Nodes without this
/// policy don't take part, so you can enable it one node at a time.
///
/// - If a gate dies or freezes, its users' logins on other gates take up to 2 s. Backends close their copies
///   of its sessions up to a second after the login.
/// - If an owner stops or dies, its users' logins take 0.5 s longer for up to 6 s, and receive their fencing
///   tokens later.
/// - A replaced session's calls to a backend fail with 409 once the new session has called that node.
///
/// ```
/// use dunlin::{App, Logins, Transport};
///
/// // One session in the browser, and one in the game.
/// let logins = Logins::newest_wins().one_for(|session| match session.transport() {
///     Transport::WebSocket => "web",
///     _ => "game",
/// });
/// let app = App::new().logins(logins);
/// # drop(app);
/// ```
#[derive(Clone)]
pub struct Logins {
    class: Option<Arc<ClassFn>>,
    pub(super) options: LoginOptions,
}

impl Logins {
    /// Creates a policy in which a new login closes the user's previous session.
    #[doc(alias = "single_session")]
    #[must_use]
    pub fn newest_wins() -> Self {
        Self { class: None, options: LoginOptions { waits_for_displaced: true, is_strict: false } }
    }

    /// Allows each user one session per device class. `class` returns the class of a session that is logging
    /// in, such as `phone`.
    ///
    /// ```
    /// use dunlin::{App, Logins};
    ///
    /// // Your validator calls `session.share("device", ..)` before `bind`.
    /// let logins = Logins::newest_wins().one_for(|session| match session.shared::<String>("device") {
    ///     Some(device) => device,
    ///     None => "web".to_owned(),
    /// });
    /// let app = App::new().logins(logins);
    /// ```
    #[must_use]
    pub fn one_for<C: Into<Arc<str>>>(
        mut self,
        class: impl Fn(&Session) -> C + Send + Sync + 'static,
    ) -> Self {
        self.class = Some(Arc::new(move |session| class(session).into()));
        self
    }

    /// Lets [`Session::bind`] return before the previous session has closed, so that session's last handlers
    /// may still be running.
    #[must_use]
    pub const fn without_waiting(mut self) -> Self {
        self.options.waits_for_displaced = false;
        self
    }

    /// Rejects logins with code 503 while no node can decide on them. By default such logins are accepted,
    /// and the older of two sessions is closed as soon as a node can decide again.
    ///
    /// In a cluster, a gate also rejects logins while it can't renew its registry record. A user's tokens
    /// therefore keep increasing even during a network partition.
    ///
    /// That takes effect 4 s after the last renewal. Logins also fail after a user's owner has changed, until
    /// all gates have reported to the new one, which a frozen gate delays by up to 5 s. A replaced session on
    /// a gate without a link to the owner closes when the link returns.
    #[must_use]
    pub const fn strict(mut self) -> Self {
        self.options.is_strict = true;
        self
    }

    pub(super) fn class_of(&self, session: &Session) -> Arc<str> {
        self.class.as_ref().map_or_else(|| Arc::from(""), |class| class(session))
    }
}

impl fmt::Debug for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logins").field("options", &self.options).finish_non_exhaustive()
    }
}
