//! Applies a web application's reply to the calling session.
//!
//! Invariants: an unset field has no effect; each field is applied entirely or not at all; every login and
//! logout is written to the audit log.
//!
//! If `uid` or a name in `join` exceeds 4,096 bytes, the whole reply fails with 400. `logout` does nothing
//! for a guest.

use std::time::SystemTime;

use dunlin::{Claims, Error, Groups, Result, Session, ShareError, State};
use dunlin_files::chain;
use dunlin_net::LogLimit;
use serde_json::{Map, Value};

use crate::http_services::event::{Event, EventError};
use crate::http_services::reply::Reply;
use crate::http_services::request::Payload;

/// Maximum length of a uid or group name, in bytes. Both often come from clients, and an event containing one
/// must fit in a webhook request.
const NAME_LEN_MAX: usize = 4096;
/// The code for attributes that are too long.
const TOO_LONG: u32 = 413;

/// Applies one application's replies.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    log_limit: LogLimit,
}

impl Effects {
    /// Applies a reply to the calling session and returns the client's response, if any. An error skips the
    /// remaining fields.
    ///
    /// # Errors
    ///
    /// Returns the error for the client if a field can't be applied.
    pub(crate) async fn apply(
        &self,
        route: &str,
        session: &Session,
        reply: Reply,
    ) -> Result<Option<Payload>> {
        let Reply {
            logout, uid, claims, expires_in, set, leave, join, push, body, body_base64, kick, ..
        } = reply;
        if uid.iter().chain(&join).any(|name| name.len() > NAME_LEN_MAX) {
            return Err(Error::bad_request(format!(
                "a uid or group name is longer than {NAME_LEN_MAX} bytes"
            )));
        }

        if !session.is_closed() {
            if logout {
                log_out(route, session);
            }
            if let Some(uid) = &uid {
                log_in(route, session, uid).await?;
            }
            if let Some(claims) = claims {
                session.set(Claims::from(claims));
            }
            // A reply that admits a guest doesn't renew a user's login.
            if let Some(time) = expires_in
                && (uid.is_some() || session.uid().is_none())
            {
                session.expires_at(SystemTime::now() + time)?;
            }
            self.change_attributes(route, session, &set)?;
            change_groups(session, &leave, &join)?;
        }

        Event::send_all(push, session, |index, error| self.warn_of_event(route, index, error)).await?;
        if let Some(reason) = kick {
            // The session may have already ended.
            session.kick(reason).ok();
        }
        Ok(body_base64.map(Payload::Bytes).or_else(|| body.map(Payload::Json)))
    }

    fn warn_of_event(&self, route: &str, index: usize, error: &EventError) {
        // Client input can trigger this.
        if self.log_limit.admit().is_some() {
            let verb = if matches!(error, EventError::Channel(_)) { "cannot publish" } else { "dropped" };
            tracing::warn!(route, error = chain(error), "{verb} the event `push[{index}]` of a reply");
        }
    }

    fn change_attributes(&self, route: &str, session: &Session, set: &Map<String, Value>) -> Result<()> {
        match session.share_all(set) {
            // Client input can trigger this.
            Err(error @ ShareError::TooLong { .. }) => {
                if self.log_limit.admit().is_some() {
                    tracing::warn!(route, %error, "cannot apply a reply's `set` field");
                }
                Err(Error::new(TOO_LONG, "the session's attributes would exceed their size limit"))
            }
            shared => Ok(shared?),
        }
    }
}

/// Logs the session in, and records its user, which the application alone selects.
async fn log_in(route: &str, session: &Session, uid: &str) -> Result<()> {
    let is_new = session.uid().is_none();
    session.bind(uid).await?;
    if is_new {
        let session = session.id().get();
        tracing::info!(target: "dunlin::audit", route, session, uid, "login by a web application");
    }
    Ok(())
}

/// Logs the session out, and records that.
fn log_out(route: &str, session: &Session) {
    let Some(uid) = session.unbind() else { return };
    let id = session.id().get();
    let uid = &*uid;
    tracing::info!(target: "dunlin::audit", route, session = id, uid, "logout by a web application");
    if let Ok(State(on_logout)) = session.extract::<State<OnLogout>>() {
        (on_logout.0)(session, uid);
    }
}

/// Reports that a session no longer has this user. Only an application with webhooks has this state.
pub(crate) struct OnLogout(pub(crate) Box<LogoutFn>);

type LogoutFn = dyn Fn(&Session, &str) + Send + Sync;

fn change_groups(session: &Session, leave: &[String], join: &[String]) -> Result<()> {
    if leave.is_empty() && join.is_empty() {
        return Ok(());
    }
    let groups: Groups = session.extract()?;
    for name in leave {
        groups.group(name).remove(session)?;
    }
    for name in join {
        groups.group(name).add(session)?;
    }
    Ok(())
}
