//! [`ChannelEvent`]: what the node of a channel reports to the application.

use serde_json::value::RawValue;

/// A change of a channel's members, for [`WithChannels::on_channel_event`](crate::WithChannels::on_channel_event). A move of the channel causes
/// none; a node that dies reports nothing.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum ChannelEvent<'a> {
    /// The channel has got its first subscription.
    Occupied,
    /// Its last subscription has ended.
    Empty,
    /// Presence lists a new user.
    Joined {
        /// ID of the user.
        uid: &'a str,
        /// What members see of the user.
        info: &'a RawValue,
    },
    /// Presence no longer lists a user.
    Left {
        /// ID of the user.
        uid: &'a str,
    },
}
