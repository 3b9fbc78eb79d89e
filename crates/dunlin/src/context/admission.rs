//! Validators: callbacks that accept or reject a client based on its handshake.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use dunlin_wire::HandshakeRequest;
use dunlin_wire::login::STALE_TOKEN;
use serde_json::Value;

use crate::error::Error;
use crate::session::{BindError, Session};
use crate::timer::TimerError;

const COOKIE: &str = "cookie";

/// The headers of a client's WebSocket upgrade request, limited to those listed in
/// [`GateConfig::upgrade_headers`](crate::GateConfig::upgrade_headers). Validators take them from the
/// session, and handlers can't see them. When a login is renewed, they come from the client's current
/// connection.
///
/// ```
/// use dunlin::{Admitted, App, Refusal, UpgradeHeaders};
///
/// let app = App::new()
///     .configure(|gate| gate.upgrade_headers = vec!["cookie".to_owned()])
///     .validate(|session, _| async move {
///         let headers = session.take::<UpgradeHeaders>().unwrap_or_default();
///         match headers.get("cookie") {
///             Some("session=secret") => Ok(Admitted::new()),
///             _ => Err(Refusal::new(401, "log in first")),
///         }
///     });
/// # drop(app);
/// ```
#[derive(Clone, PartialEq, Eq, Default)]
pub struct UpgradeHeaders(BTreeMap<String, String>);

impl UpgradeHeaders {
    /// Extracts the named headers from a request head. Returns `None` if their values exceed `len_max` bytes.
    pub(crate) fn of(head: &[u8], names: &[String], len_max: usize) -> Option<Self> {
        let mut headers = Vec::new();
        let mut cookies = Vec::new();
        for name in names {
            match name.split_once(':') {
                Some((header, cookie)) if header.eq_ignore_ascii_case(COOKIE) => cookies.push(cookie.trim()),
                _ => headers.push(name.clone()),
            }
        }

        let selects_cookies =
            !cookies.is_empty() && !headers.iter().any(|name| name.eq_ignore_ascii_case(COOKIE));
        if selects_cookies {
            headers.push(COOKIE.to_owned());
        }

        let mut values = dunlin_wire::ws::header_values(head, &headers);
        if selects_cookies && let Some(all) = values.remove(COOKIE) {
            let is_named =
                |pair: &&str| pair.split_once('=').is_some_and(|(name, _)| cookies.contains(&name));
            let named: Vec<&str> = all.split(';').map(str::trim).filter(is_named).collect();
            if !named.is_empty() {
                values.insert(COOKIE.to_owned(), named.join("; "));
            }
        }

        let len: usize = values.values().map(String::len).sum();
        if len <= len_max { Some(Self(values)) } else { None }
    }

    /// Returns a header's value. `name` must be lowercase.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Iterates over all headers. Names are lowercase.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }
}

/// Omits the values, which may be secrets.
impl fmt::Debug for UpgradeHeaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// A validator's decision to accept a client. It can carry the handshake response's `user` field.
#[doc(alias = "Accepted")]
#[derive(Debug, Clone, Default)]
pub struct Admitted {
    user: Option<Value>,
}

impl Admitted {
    /// Accepts the client without sending it any data.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Accepts the client and sends it `user` in the handshake response.
    #[must_use]
    pub fn with_user(user: impl Into<Value>) -> Self {
        Self { user: Some(user.into()) }
    }

    pub(crate) fn into_user(self) -> Option<Value> {
        self.user
    }
}

/// A validator's decision to reject a client. The client receives a code and a message, and is disconnected.
#[doc(alias = "Rejection")]
#[derive(Debug, Clone, PartialEq)]
pub struct Refusal {
    code: u16,
    message: String,
    user: Option<Value>,
}

impl Refusal {
    /// Creates a rejection. pomelo clients understand codes 500 and 501 (client too old), and pitaya clients
    /// understand 400. Code 200 would signal success, so it is sent as 500.
    #[must_use]
    pub fn new(code: u16, message: impl Into<String>) -> Self {
        let code = if code == 200 { 500 } else { code };
        Self { code, message: message.into(), user: None }
    }

    fn of(error: &Error) -> Self {
        Self::new(u16::try_from(error.code()).unwrap_or(500), error.message())
    }

    /// Attaches data for the client's code, such as the URL of an update.
    #[must_use]
    pub fn with_user(mut self, user: impl Into<Value>) -> Self {
        self.user = Some(user.into());
        self
    }

    /// Returns the code that the client receives.
    #[must_use]
    pub fn code(&self) -> u16 {
        self.code
    }

    /// Returns the message that the client receives.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns the attached data, if any.
    #[must_use]
    pub fn user(&self) -> Option<&Value> {
        self.user.as_ref()
    }
}

/// Rejects the client with the matching [`Error`]'s code, such as 409 if the user has logged in elsewhere.
impl From<BindError> for Refusal {
    fn from(error: BindError) -> Self {
        Self::of(&error.into())
    }
}

/// Rejects a client for which [`Session::expires_at`] failed.
impl From<TimerError> for Refusal {
    fn from(error: TimerError) -> Self {
        Self::of(&error.into())
    }
}

/// A validator's decision.
pub type Admission = Result<Admitted, Refusal>;

#[derive(Debug)]
pub(crate) enum Verdict {
    Admitted(Admitted),
    Rejected(Refusal),
    /// The client tried to resume a session that belongs to another user.
    OtherUser,
}

impl Verdict {
    /// Whether the client isn't the session's user. After any other failure, it may still prove that it is.
    pub(crate) fn disproves_login(&self) -> bool {
        match self {
            Self::Admitted(_) => false,
            Self::OtherUser => true,
            Self::Rejected(Refusal { code, user, .. }) => {
                let is_stale = user.as_ref().is_some_and(|details| details["reason"] == STALE_TOKEN);
                matches!(code, 401 | 403) && !is_stale
            }
        }
    }
}

impl From<Admission> for Verdict {
    fn from(admission: Admission) -> Self {
        admission.map_or_else(Self::Rejected, Self::Admitted)
    }
}

type AdmissionFuture = Pin<Box<dyn Future<Output = Admission> + Send>>;

/// A type-erased validator. It runs before any of the client's calls reach the application.
pub(crate) trait Validate: Send + Sync {
    fn validate(&self, session: Session, request: HandshakeRequest) -> AdmissionFuture;
}

impl<F, Fut> Validate for F
where
    F: Fn(Session, HandshakeRequest) -> Fut + Send + Sync,
    Fut: Future<Output = Admission> + Send + 'static,
{
    fn validate(&self, session: Session, request: HandshakeRequest) -> AdmissionFuture {
        Box::pin(self(session, request))
    }
}

/// Chains validators, stopping at the first rejection. The client receives the last data that any returned.
pub(crate) fn in_order(checks: Vec<Arc<dyn Validate>>) -> Option<Arc<dyn Validate>> {
    let mut checks = checks;
    if checks.len() <= 1 {
        return checks.pop();
    }
    let checks: Arc<[Arc<dyn Validate>]> = checks.into();
    Some(Arc::new(move |session: Session, request: HandshakeRequest| {
        let checks = checks.clone();
        async move {
            let mut admitted = Admitted::new();
            for check in checks.iter() {
                let next = check.validate(session.clone(), request.clone()).await?;
                admitted = Admitted { user: next.user.or(admitted.user) };
            }
            Ok(admitted)
        }
    }))
}
