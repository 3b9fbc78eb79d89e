//! Logins and logouts by a handler, and a private channel for each of their users.

use std::time::Duration;

use dunlin::{App, Event, Msg, Result, Session, service};
use dunlin_channels::{ChannelRules, Channels, WithChannels as _};
use serde::{Deserialize, Serialize};

use crate::bug::Bug;

/// Payload of `post`, and the body of its item.
#[derive(Serialize, Deserialize, Event)]
#[event("onLetter")]
pub(crate) struct Letter {
    pub(crate) to: String,
    pub(crate) text: String,
}

struct Desk;

#[service]
impl Desk {
    /// Logs the user out, and the next one in, if there is one.
    #[request]
    async fn change(&self, session: Session, Msg(next): Msg<Option<String>>) -> Result<()> {
        if next.is_some() || !Bug::LogoutSkipped.is_planted() {
            session.unbind();
        }
        if let Some(uid) = next {
            session.bind(uid).await?;
        }
        Ok(())
    }

    #[request]
    async fn post(&self, channels: Channels, Msg(letter): Msg<Letter>) -> Result<()> {
        channels.publish(&format!("inbox:{}", letter.to), &letter).await.map(drop)
    }
}

pub(super) fn add_to(app: App) -> App {
    app.channels("inbox", ChannelRules::owner().history(2, Duration::from_secs(30))).service(Desk)
}
