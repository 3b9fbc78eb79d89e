//! Messages from channels to a protocol adapter: `subscribe` responses and pushes.

use std::borrow::Cow;
use std::cell::OnceCell;

use dunlin::internal::adapter::Push;
use dunlin::{ChannelPosition, Error, Result};
use dunlin_channels::SERVICE_PREFIX;
use serde::Deserialize;
use serde_json::value::RawValue;

/// The event name of erased items and erasure notices.
pub(crate) const ERASED: &str = "$erased";

/// An item or ephemeral event. Without an event name, it only carries the channel's position.
#[derive(Deserialize)]
pub(crate) struct Item {
    pub(crate) position: ChannelPosition,
    pub(crate) event: Option<String>,
    pub(crate) body: Option<Box<RawValue>>,
    pub(crate) body_base64: Option<String>,
    pub(crate) from: Option<String>,
}

impl Item {
    /// The body as text: a JSON string without its quotes, other JSON as it is, bytes as base64.
    pub(crate) fn text(&self) -> Cow<'_, str> {
        let json = self.body.as_deref().map(RawValue::get);
        if let Some(json) = json
            && json.starts_with('"')
            && let Ok(text) = dunlin_wire::parse_json(json.as_bytes())
        {
            return Cow::Owned(text);
        }
        json.or(self.body_base64.as_deref()).unwrap_or("null").into()
    }
}

/// The `subscribe` response.
#[derive(Deserialize)]
#[cfg_attr(
    not(all(feature = "pusher", feature = "sse")),
    expect(dead_code, reason = "of the other protocol")
)]
pub(crate) struct Page {
    pub(crate) position: ChannelPosition,
    pub(crate) items: Vec<Item>,
    pub(crate) recovered: Option<bool>,
    #[serde(default)]
    pub(crate) more: bool,
    #[serde(default)]
    pub(crate) cut: bool,
    /// The connection whose bookmark the subscription has taken.
    pub(crate) earlier_socket: Option<Box<str>>,
    /// Whether the client's position may have differed from where this response starts.
    #[serde(default)]
    pub(crate) ambiguous: bool,
    /// Item numbers are comparable only within one epoch. It's 0 outside of Pusher's namespaces.
    #[serde(default)]
    pub(crate) epoch: u64,
    /// The number after which the subscription receives every item.
    pub(crate) start: Option<u64>,
    pub(crate) members: Option<Box<RawValue>>,
}

impl Page {
    pub(crate) fn read(response: Result<&[u8]>) -> Result<Self> {
        serde_json::from_slice(response?).map_err(|cause| Error::internal("internal error").with_cause(cause))
    }
}

/// A push about one channel.
pub(crate) struct Pushed {
    pub(crate) channel: String,
    pub(crate) news: News,
    pub(crate) encoded: Encoded,
}

/// Caches each protocol's encoding of a push. The first recipient that needs an encoding computes it.
#[derive(Default)]
pub(crate) struct Encoded {
    /// The event without and with an envelope.
    #[cfg(feature = "sse")]
    pub(crate) sse: [OnceCell<Vec<u8>>; 2],
    /// The event's frame and the position frame that follows it.
    #[cfg(feature = "pusher")]
    pub(crate) pusher: [OnceCell<Vec<u8>>; 2],
}

#[cfg_attr(not(feature = "pusher"), expect(dead_code, reason = "of the other protocol"))]
pub(crate) enum News {
    Item(Item),
    Passing(Item),
    /// The channel has ended, or its node is lost.
    Lost,
    /// The session is no longer a member.
    Left,
    /// The application has ended the subscription.
    Removed,
    /// The subscription has become a bookmark at this position.
    Bookmarked(ChannelPosition),
    Member(MemberChange),
}

#[derive(Deserialize)]
#[cfg_attr(not(feature = "pusher"), expect(dead_code, reason = "of the other protocol"))]
pub(crate) struct MemberChange {
    pub(crate) uid: String,
    pub(crate) has_left: bool,
    pub(crate) info: Option<Box<RawValue>>,
}

/// Whether the push says that the session has missed pushes of any channel.
pub(crate) fn is_gap(push: &Push<'_>) -> bool {
    push.route == "$session.gap"
}

impl Pushed {
    /// `None` for a push that is not about a channel.
    pub(crate) fn of(push: Push<'_>) -> Option<&Self> {
        let route = push.route;
        if !route.starts_with('$') {
            return None;
        }
        push.translated(|body| Self::read(route, body))?.as_ref()
    }

    fn read(route: &str, body: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        struct About {
            channel: Option<String>,
            service: Option<String>,
            room: Option<String>,
        }

        let item = || serde_json::from_slice::<Item>(body).ok();
        let news = match route {
            "$channel.item" => News::Item(item()?),
            "$channel.event" => News::Passing(item()?),
            "$channel.removed" => News::Removed,
            "$channel.parked" => News::Bookmarked(item()?.position),
            "$channel.member" => News::Member(serde_json::from_slice(body).ok()?),
            "$room.lost" | "$room.ended" => News::Lost,
            "$room.left" => News::Left,
            _ => return None,
        };
        let About { channel, service, room } = serde_json::from_slice(body).ok()?;
        let channel = channel.or_else(|| Some([service?.strip_prefix(SERVICE_PREFIX)?, &room?].join(":")))?;
        Some(Self { channel, news, encoded: Encoded::default() })
    }
}
