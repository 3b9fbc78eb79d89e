//! Converts key directory messages to and from frames.

use dunlin_ids::NodeId;

use super::message::{CallKey, ClaimResult, KeyMessage, KeyReport};
use crate::frame::{self, Frame, FrameMessage, KeyStatus, KeysState};

impl From<KeyMessage> for Frame {
    fn from(message: KeyMessage) -> Self {
        let keys = |state: KeysState, keys: Vec<CallKey>| frame::Keys {
            keys: keys.into_iter().map(CallKey::number).collect(),
            state: state.into(),
            ..frame::Keys::default()
        };

        match message {
            KeyMessage::Claim { id, view, key } => frame::ClaimKey { id, view, key: key.number() }.into(),
            KeyMessage::Claimed { id, view, key, result } => {
                let (status, node) = match result {
                    ClaimResult::At(node) => (KeyStatus::Kept, node),
                    ClaimResult::Unreached => (KeyStatus::Unreached, NodeId(0)),
                    ClaimResult::Later => (KeyStatus::Later, NodeId(0)),
                };
                frame::KeyClaimed { id, view, key: key.number(), status: status.into(), node: node.0 }.into()
            }
            KeyMessage::Kept(KeyReport { view, keys: kept, is_last }) => {
                frame::Keys { view, is_last, ..keys(KeysState::Kept, kept) }.into()
            }
            KeyMessage::Released(released) => keys(KeysState::Released, released).into(),
            KeyMessage::Lost(lost) => keys(KeysState::Lost, lost).into(),
        }
    }
}

impl KeyMessage {
    /// Decodes a frame. Returns `None` if it is malformed or isn't about keys.
    #[must_use]
    pub fn from_frame(message: &FrameMessage) -> Option<Self> {
        Some(match *message {
            FrameMessage::ClaimKey(frame::ClaimKey { id, view, key }) => {
                Self::Claim { id, view, key: CallKey::from_number(key)? }
            }
            FrameMessage::KeyClaimed(frame::KeyClaimed { id, view, key, status, node }) => {
                let result = match KeyStatus::try_from(status).ok()? {
                    KeyStatus::Kept => ClaimResult::At(NodeId(node)),
                    KeyStatus::Unreached => ClaimResult::Unreached,
                    KeyStatus::Later => ClaimResult::Later,
                };
                Self::Claimed { id, view, key: CallKey::from_number(key)?, result }
            }
            FrameMessage::Keys(frame::Keys { view, ref keys, state, is_last }) => {
                let keys = keys.iter().copied().filter_map(CallKey::from_number).collect();
                match KeysState::try_from(state).ok()? {
                    KeysState::Kept => Self::Kept(KeyReport { view, keys, is_last }),
                    KeysState::Released => Self::Released(keys),
                    KeysState::Lost => Self::Lost(keys),
                }
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_arrives_as_it_was_sent() {
        let key = CallKey::new("Table", b"pond");
        let claimed = |result| KeyMessage::Claimed { id: 1, view: 2, key, result };
        let messages = [
            KeyMessage::Claim { id: 1, view: 2, key },
            claimed(ClaimResult::At(NodeId(3))),
            claimed(ClaimResult::Unreached),
            claimed(ClaimResult::Later),
            KeyMessage::Kept(KeyReport { view: 2, keys: vec![key], is_last: true }),
            KeyMessage::Released(vec![key]),
            KeyMessage::Lost(vec![key]),
        ];
        for message in messages {
            assert_eq!(KeyMessage::from_frame(&Frame::from(message.clone()).message.unwrap()), Some(message));
        }
    }
}
