//! Login types. A login ties a user and device class to a session.

use std::sync::Arc;

use dunlin_ids::SessionId;

use crate::directory::token::LoginToken;

/// A user and device class. Each such pair has one session at a time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LoginKey {
    /// The user.
    pub uid: Arc<str>,
    /// The device class, or empty if the application has only one.
    pub class: Arc<str>,
}

impl LoginKey {
    /// Creates the key for a user and device class.
    pub fn new(uid: impl Into<Arc<str>>, class: impl Into<Arc<str>>) -> Self {
        Self { uid: uid.into(), class: class.into() }
    }
}

/// Identifies one session's login.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LoginId {
    /// User and class.
    pub key: LoginKey,
    /// The session.
    pub session: SessionId,
}

/// A session that is logging in, and its client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// User and class.
    pub key: LoginKey,
    /// The session.
    pub session: SessionId,
    /// Random id of the client object; 0 if the client did not send one.
    pub client: u64,
    /// Number of connections that the client object has opened, this one included; 0 when it is unknown.
    pub connection: u32,
}

impl Login {
    pub(crate) fn id(&self) -> LoginId {
        LoginId { key: self.key.clone(), session: self.session }
    }
}

/// Login options.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoginOptions {
    /// Wait for the displaced session to end.
    pub waits_for_displaced: bool,
    /// Reject the login if no owner responds.
    pub is_strict: bool,
}

/// The outcome of a login.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The session is logged in. It has no token if no owner responded.
    LoggedIn(Option<LoginToken>),
    /// The user has a newer login, so this session must end.
    Replaced,
    /// The login is strict and no owner responded.
    Unavailable,
}
