//! Settings for one session per user.

use std::fmt;
use std::sync::Arc;

use dunlin_directory::LoginOptions;

use crate::session::Session;

type ClassFn = dyn Fn(&Session) -> Arc<str> + Send + Sync;

/// Allows each user one session, see [`App::logins`](crate::App::logins).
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
    /// A new login ends the user's earlier session.
    #[must_use]
    pub fn newest_wins() -> Self {
        Self { class: None, options: LoginOptions { waits_for_displaced: true, is_strict: false } }
    }

    /// Allows each user one session per class of devices. The function returns the class of a session that logs in, such as `phone`.
    #[must_use]
    pub fn one_for<C: Into<Arc<str>>>(
        mut self,
        class: impl Fn(&Session) -> C + Send + Sync + 'static,
    ) -> Self {
        self.class = Some(Arc::new(move |session| class(session).into()));
        self
    }

    /// Lets [`Session::bind`] return before the earlier session has ended. Its last handlers may still run then.
    #[must_use]
    pub const fn without_waiting(mut self) -> Self {
        self.options.waits_for_displaced = false;
        self
    }

    /// Refuses logins with code 503 when no node can decide on them. By default such logins are admitted, and as soon as a node can decide again it
    /// ends the earlier of two sessions.
    ///
    /// In a cluster, logins are also refused on a gate that cannot renew its record in the registry. So the tokens of a user grow even while the
    /// network is split.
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
