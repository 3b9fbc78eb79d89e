//! Logins and logouts by a handler, and two private channels for each of their users.

use std::time::Duration;

use dunlin::{App, Event, Msg, Result, Session, service};
use dunlin_channels::{ChannelRules, Channels, Item, Position, WithChannels as _};
use serde::{Deserialize, Serialize};

use crate::bug::Bug;

/// Payload of `post`, and the body of its item.
#[derive(Serialize, Deserialize, Event)]
#[event("onLetter")]
pub(crate) struct Letter {
    pub(crate) to: String,
    pub(crate) text: String,
}

/// Items of a diary. They are too long for one response.
pub(crate) const PAGES: usize = 5;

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

    /// Fills the diary of a user, and returns the position before that.
    #[request]
    async fn write(&self, channels: Channels, Msg(uid): Msg<String>) -> Result<Position> {
        let name = format!("diary:{uid}");
        let page = Letter { to: uid.clone(), text: "x".repeat(60_000) };
        let start = channels.position(&name).await?;
        for _ in 0..PAGES {
            channels.publish_item(&name, Item::of(&page)?.author(&uid)).await?;
        }
        Ok(start)
    }

    #[request]
    async fn ban(&self, channels: Channels, Msg(uid): Msg<String>) -> Result<()> {
        channels.remove(&format!("diary:{uid}"), &uid).await.map(drop)
    }

    /// Announces the erasure of the user's items, and returns how many are left after it.
    #[request]
    async fn burn(&self, channels: Channels, Msg(uid): Msg<String>) -> Result<usize> {
        let name = format!("diary:{uid}");
        channels.pass(&name, &Letter { to: uid.clone(), text: String::new() }).await?;
        if !Bug::ErasureSkipped.is_planted() {
            channels.erase_user(&uid).await?;
        }
        Ok(channels.history(&name, None, PAGES).await?.items.len())
    }
}

pub(super) fn add_to(app: App) -> App {
    let diaries = ChannelRules::matching(&["diary:{uid}"]).expect("a valid pattern");
    let app = app.channels(
        "diary",
        diaries.history(99, Duration::from_secs(30)).recheck_every(Duration::from_secs(1)),
    );
    app.channels("inbox", ChannelRules::owner().history(2, Duration::from_secs(30))).service(Desk)
}
