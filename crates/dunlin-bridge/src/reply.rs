//! The JSON object with which a web application answers, and its effects on the session.

use dunlin::{Result, Session};
use dunlin_reach::{Base64, Clients};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::event::Event;
use crate::request::Payload;

/// The reply. All fields are optional, and take effect in the order in which they stand here. An unknown field is an error, because the most
/// frequent mistake is an answer that is not in `body`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Reply {
    /// Logs the session in as this user; `null` logs it out.
    #[serde(deserialize_with = "present")]
    uid: Option<Option<String>>,
    /// Attributes of the session; a value of `null` removes one.
    set: Map<String, Value>,
    /// Groups that the session leaves.
    leave: Vec<String>,
    /// Groups that the session joins.
    join: Vec<String>,
    /// Events for clients.
    push: Vec<Event>,
    /// The answer to the client.
    body: Option<Box<RawValue>>,
    /// The answer in place of `body`, for a service whose serializer is not JSON.
    body_base64: Option<Base64>,
    /// Ends the session with this reason, after the answer.
    kick: Option<String>,
}

/// Tells a field that is `null` from a missing one.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

impl Reply {
    /// Reads the body of a response. An empty one is a reply without fields.
    pub(crate) fn parse(body: &[u8]) -> serde_json::Result<Self> {
        match body.trim_ascii_start().first() {
            None => Ok(Self::default()),
            // Otherwise the items of a list would be taken for the fields.
            Some(b'{') => serde_json::from_slice(body),
            Some(_) => Err(serde_json::Error::custom("expected an object")),
        }
    }

    /// Applies the reply to a call of this route to its session, and returns the answer to the client if there is one. After an error the remaining
    /// fields have no effect.
    ///
    /// # Errors
    ///
    /// The answer to the client when `uid`, `set` or `join` fails.
    pub(crate) async fn apply(self, route: &str, session: &Session) -> Result<Option<Payload>> {
        let Self { uid, set, leave, join, push, body, body_base64, kick } = self;
        if !session.is_closed() {
            change_login(route, session, uid).await?;
            change_attributes(session, set)?;
            change_groups(session, &leave, &join).await?;
        }
        push.into_iter().try_for_each(|event| event.send(session))?;
        if let Some(reason) = kick {
            // The session may have ended by itself.
            session.kick(reason).ok();
        }
        Ok(body_base64.map(Payload::Bytes).or_else(|| body.map(Payload::Json)))
    }
}

/// Logs the session in or out, and records who it is from then on: the application decides on it alone.
async fn change_login(route: &str, session: &Session, uid: Option<Option<String>>) -> Result<()> {
    let before = session.uid();
    match uid {
        Some(Some(uid)) => {
            session.bind(&*uid).await?;
            if before.is_none_or(|before| *before != *uid) {
                let session = session.id().get();
                tracing::info!(target: "dunlin::audit", route, session, uid, "login by a web application");
            }
        }
        Some(None) => drop(session.unbind()),
        None => {}
    }
    Ok(())
}

fn change_attributes(session: &Session, set: Map<String, Value>) -> Result<()> {
    for (name, value) in set {
        if value.is_null() {
            session.unshare(&name);
        } else {
            session.share(&name, &value)?;
        }
    }
    Ok(())
}

async fn change_groups(session: &Session, leave: &[String], join: &[String]) -> Result<()> {
    if leave.is_empty() && join.is_empty() {
        return Ok(());
    }
    let clients: Clients = session.extract()?;
    for name in leave {
        clients.leave(session, name).await?;
    }
    for name in join {
        clients.join(session, name).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_body_and_empty_object_are_replies_without_fields() {
        for body in [&b""[..], b"\n", b"{}"] {
            let reply = Reply::parse(body).unwrap();
            assert!(reply.uid.is_none() && reply.push.is_empty() && reply.body.is_none(), "{body:?}");
        }
    }

    #[test]
    fn uid_of_null_differs_from_a_missing_one() {
        assert_eq!(Reply::parse(br#"{"uid":null}"#).unwrap().uid, Some(None));
        assert_eq!(Reply::parse(br#"{"uid":"ann"}"#).unwrap().uid, Some(Some("ann".to_owned())));
        assert_eq!(Reply::parse(b"{}").unwrap().uid, None);
    }

    #[test]
    fn answer_outside_of_body_is_an_error_that_names_the_field() {
        let error = Reply::parse(br#"{"members":["ann"]}"#).unwrap_err().to_string();
        assert!(error.contains("unknown field `members`") && error.contains("`body`"), "{error}");
        assert!(Reply::parse(br#"["ann"]"#).is_err());
    }
}
