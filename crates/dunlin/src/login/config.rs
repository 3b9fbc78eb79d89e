//! [`Logins`], the policy that limits each user to one session.

use std::fmt;
use std::sync::Arc;

use dunlin_cluster_proto::logins::LoginOptions;

use crate::session::Session;

type ClassFn = dyn Fn(&Session) -> Arc<str> + Send + Sync;

/// Limits each user to one session. Pass it to [`App::logins`](crate::App::logins).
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
