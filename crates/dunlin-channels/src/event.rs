//! [`ChannelEvent`]: the membership changes that a channel's node reports to the application.

use std::sync::Arc;

use serde_json::value::RawValue;

use crate::rules::ChannelRules;

/// A membership change, passed to [`on_channel_event`](crate::WithChannels::on_channel_event) callbacks.
/// Moving a channel causes no events, and a node that crashes reports none.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum ChannelEvent<'a> {
    /// The channel gained its first subscription.
    Occupied,
    /// The channel's last subscription ended.
    Empty,
    /// A user joined the presence list.
    Joined {
        /// The user's ID.
        uid: &'a str,
        /// The user's presence info, as members see it.
        info: &'a RawValue,
    },
    /// A user left the presence list.
    Left {
        /// The user's ID.
        uid: &'a str,
    },
}

pub(crate) type CloseHook = Arc<dyn Fn(&str) + Send + Sync>;

impl ChannelRules {
    /// Calls `hook` with a channel's name when the channel ends or leaves this node, after its last
    /// [`ChannelEvent`] here. The hook must not block or panic.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    pub fn on_close(mut self, hook: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.on_close = Some(Arc::new(hook));
        self
    }
}
