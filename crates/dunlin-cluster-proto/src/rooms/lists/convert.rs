//! Converts room list messages to and from frames.

use std::sync::Arc;
use std::time::Duration;

use super::{ListMessage, Listed, ListedRoom, RoomChange};
use crate::frame::{self, Frame, FrameMessage, HostedRoom, ms};
use crate::rooms::convert::{token_bytes, token_of};

impl From<ListMessage> for Frame {
    fn from(message: ListMessage) -> Self {
        match message {
            ListMessage::List { service, is_end } => {
                frame::List { service: service.to_string(), is_end }.into()
            }
            ListMessage::Listed(Listed { service, version, rooms, is_whole }) => {
                let rooms = rooms.iter().map(change_frame).collect();
                frame::Listed { service: service.to_string(), version, rooms, is_whole }.into()
            }
        }
    }
}

impl ListMessage {
    /// Decodes a frame. Returns `None` if it isn't about room lists.
    #[must_use]
    pub fn from_frame(message: FrameMessage) -> Option<Self> {
        Some(match message {
            FrameMessage::List(frame::List { service, is_end }) => {
                Self::List { service: service.into(), is_end }
            }
            FrameMessage::Listed(frame::Listed { service, version, rooms, is_whole }) => {
                let rooms = rooms.into_iter().map(change_of).collect();
                Self::Listed(Listed { service: service.into(), version, rooms, is_whole })
            }
            _ => return None,
        })
    }
}

fn change_frame((key, room): &RoomChange) -> HostedRoom {
    let unlisted = HostedRoom { key: key.to_string(), ..HostedRoom::default() };
    let Some(room) = room else { return unlisted };

    HostedRoom {
        token: token_bytes(room.token),
        members: room.members,
        members_max: room.members_max,
        info: room.info.to_string(),
        is_listed: true,
        age_ms: ms(room.age),
        ..unlisted
    }
}

/// A room with a malformed token counts as unlisted.
fn change_of(room: HostedRoom) -> RoomChange {
    let listed = match token_of(&room.token) {
        Some(token) if room.is_listed => Some(ListedRoom {
            token,
            members: room.members,
            members_max: room.members_max,
            age: Duration::from_millis(room.age_ms),
            info: room.info.into(),
        }),
        _ => None,
    };
    (Arc::from(room.key), listed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::token::RoomToken;

    #[test]
    fn every_message_arrives_as_it_was_sent() {
        let room = ListedRoom {
            token: RoomToken::new(3, 4),
            members: 5,
            members_max: 6,
            age: Duration::from_millis(7),
            info: "{}".into(),
        };
        let rooms = vec![("pond".into(), Some(room)), ("lake".into(), None)];
        let listed = Listed { service: "Table".into(), version: 8, rooms, is_whole: true };
        let list = ListMessage::List { service: "Table".into(), is_end: true };

        for message in [list, ListMessage::Listed(listed)] {
            let content = Frame::from(message.clone()).message.unwrap();
            assert_eq!(ListMessage::from_frame(content), Some(message));
        }
    }
}
