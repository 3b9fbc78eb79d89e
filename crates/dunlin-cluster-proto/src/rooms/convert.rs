//! Converts room directory messages to and from frames.

use bytes::Bytes;
use dunlin_ids::NodeId;

use super::message::{
    Carried, Carry, Find, FindMode, Found, Hosted, HostedRoom, OpenError, PieceAck, RoomError, RoomId,
    RoomKey, RoomMessage,
};
use crate::directory::Partition;
use crate::directory::token::RoomToken;
use crate::frame::{self, FoundStatus, Frame, FrameMessage, Refusal};

/// Encodes a token for a frame.
#[must_use]
pub fn token_bytes(token: RoomToken) -> Bytes {
    Bytes::copy_from_slice(&token.to_bytes())
}

/// Decodes a frame's token. Returns `None` if it is empty or malformed.
#[must_use]
pub fn token_of(bytes: &[u8]) -> Option<RoomToken> {
    bytes.try_into().ok().map(RoomToken::from_bytes)
}

fn parts(RoomId { key: RoomKey { service, key, .. }, token }: &RoomId) -> (String, String, Bytes) {
    (service.to_string(), key.to_string(), token_bytes(*token))
}

fn id_of(service: &str, key: &str, token: &[u8]) -> Option<RoomId> {
    Some(RoomId { key: RoomKey::new(service, key), token: token_of(token)? })
}

impl From<RoomError> for Refusal {
    fn from(RoomError { code, message, details }: RoomError) -> Self {
        Self { code, message, details, is_from_application: None }
    }
}

impl From<Refusal> for RoomError {
    fn from(Refusal { code, message, details, .. }: Refusal) -> Self {
        Self { code, message, details }
    }
}

impl From<RoomMessage> for Frame {
    fn from(message: RoomMessage) -> Self {
        match message {
            RoomMessage::Find(find) => find_frame(find).into(),
            RoomMessage::Found { id, found } => found_frame(id, found).into(),
            RoomMessage::Open(room) => {
                let (service, key, token) = parts(&room);
                frame::Open { service, key, token }.into()
            }
            RoomMessage::Opened { room, result } => {
                let (service, key, token) = parts(&room);
                let (error, is_rejected) = match result {
                    Ok(()) => (None, false),
                    Err(OpenError::Rejected) => (None, true),
                    Err(OpenError::Failed(error)) => (Some(error.into()), false),
                };
                frame::Opened { service, key, token, error, is_refused: is_rejected }.into()
            }
            RoomMessage::Shut(room) => {
                let (service, key, token) = parts(&room);
                frame::Shut { service, key, token }.into()
            }
            RoomMessage::Carry(Carry { room, next, state_len, offset, piece }) => {
                let (service, key, token) = parts(&room);
                let next = token_bytes(next);
                let state_len = state_len as u64;
                frame::Carry { service, key, token, piece, next, state_len, offset: offset as u64 }.into()
            }
            RoomMessage::PieceAck(PieceAck { room, received_len }) => {
                let (service, key, token) = parts(&room);
                frame::PieceAck { service, key, token, received_len: received_len as u64 }.into()
            }
            RoomMessage::Carried(Carried { room, is_taken }) => {
                let (service, key, token) = parts(&room);
                frame::Carried { service, key, token, is_taken }.into()
            }
            RoomMessage::Hosted(Hosted { view, load, rooms, partitions, is_last }) => {
                let room = |HostedRoom { room, is_ended }: &HostedRoom| {
                    let (service, key, token) = parts(room);
                    frame::HostedRoom {
                        key,
                        token,
                        is_ended: *is_ended,
                        service,
                        ..frame::HostedRoom::default()
                    }
                };
                let partitions = partitions.into_iter().map(Partition::number).collect();
                frame::Hosted { view, load, rooms: rooms.iter().map(room).collect(), is_last, partitions }
                    .into()
            }
        }
    }
}

fn find_frame(Find { id, view, key, mode }: Find) -> frame::Find {
    let (mode, token, preferred_host) = match mode {
        FindMode::Look => (frame::FindMode::Look, None, None),
        FindMode::Enter => (frame::FindMode::Enter, None, None),
        FindMode::Create => (frame::FindMode::Create, None, None),
        FindMode::Move { token, preferred_host } => (frame::FindMode::Move, Some(token), preferred_host),
        FindMode::Keep(token) => (frame::FindMode::Keep, Some(token), None),
        FindMode::Take(token) => (frame::FindMode::Take, Some(token), None),
        FindMode::Confirm(token) => (frame::FindMode::Confirm, Some(token), None),
    };

    frame::Find {
        id,
        view,
        service: key.service.to_string(),
        key: key.key.to_string(),
        mode: mode.into(),
        token: token.map(token_bytes).unwrap_or_default(),
        preferred_host: preferred_host.map_or(0, |host| host.0),
    }
}

fn find_of(frame: &frame::Find) -> Option<Find> {
    let token = token_of(&frame.token);
    let preferred_host = if frame.preferred_host == 0 { None } else { Some(NodeId(frame.preferred_host)) };
    let mode = match frame::FindMode::try_from(frame.mode).ok()? {
        frame::FindMode::Look => FindMode::Look,
        frame::FindMode::Enter => FindMode::Enter,
        frame::FindMode::Create => FindMode::Create,
        frame::FindMode::Move => FindMode::Move { token: token?, preferred_host },
        frame::FindMode::Keep => FindMode::Keep(token?),
        frame::FindMode::Take => FindMode::Take(token?),
        frame::FindMode::Confirm => FindMode::Confirm(token?),
    };

    Some(Find { id: frame.id, view: frame.view, key: RoomKey::new(&*frame.service, &*frame.key), mode })
}

fn found_frame(id: u64, found: Found) -> frame::Found {
    let empty = frame::Found { id, ..frame::Found::default() };
    let status = match found {
        Found::At { host, token } => {
            return frame::Found { host: host.0, token: token_bytes(token), ..empty };
        }
        Found::Failed(error) => {
            let status = FoundStatus::Failed.into();
            return frame::Found { status, error: Some(error.into()), ..empty };
        }
        Found::NoRoom => FoundStatus::NoRoom,
        Found::NoHost => FoundStatus::NoHost,
        Found::Lost => FoundStatus::Lost,
        Found::NewerView => FoundStatus::NewerView,
        Found::Unavailable => FoundStatus::Unavailable,
    };
    frame::Found { status: status.into(), ..empty }
}

fn found_of(frame: &frame::Found) -> Found {
    match (FoundStatus::try_from(frame.status), token_of(&frame.token)) {
        (Ok(FoundStatus::Ok), Some(token)) => Found::At { host: NodeId(frame.host), token },
        (Ok(FoundStatus::NoRoom), _) => Found::NoRoom,
        (Ok(FoundStatus::NoHost), _) => Found::NoHost,
        (Ok(FoundStatus::Lost), _) => Found::Lost,
        (Ok(FoundStatus::Failed), _) => {
            Found::Failed(frame.error.clone().map(RoomError::from).unwrap_or_default())
        }
        (Ok(FoundStatus::NewerView), _) => Found::NewerView,
        _ => Found::Unavailable,
    }
}

impl RoomMessage {
    /// Decodes a frame. Returns `None` if it is malformed or isn't about rooms.
    #[must_use]
    pub fn from_frame(message: &FrameMessage) -> Option<Self> {
        Some(match message {
            FrameMessage::Find(find) => Self::Find(find_of(find)?),
            FrameMessage::Found(found) => Self::Found { id: found.id, found: found_of(found) },
            FrameMessage::Open(frame::Open { service, key, token }) => {
                Self::Open(id_of(service, key, token)?)
            }
            FrameMessage::Opened(frame::Opened { service, key, token, error, is_refused: is_rejected }) => {
                let result = match error {
                    Some(error) => Err(OpenError::Failed(error.clone().into())),
                    None if *is_rejected => Err(OpenError::Rejected),
                    None => Ok(()),
                };
                Self::Opened { room: id_of(service, key, token)?, result }
            }
            FrameMessage::Shut(frame::Shut { service, key, token }) => {
                Self::Shut(id_of(service, key, token)?)
            }
            FrameMessage::Carry(carry) => Self::Carry(Carry {
                room: id_of(&carry.service, &carry.key, &carry.token)?,
                next: token_of(&carry.next)?,
                state_len: carry.state_len.try_into().ok()?,
                offset: carry.offset.try_into().ok()?,
                piece: carry.piece.clone(),
            }),
            FrameMessage::PieceAck(ack) => Self::PieceAck(PieceAck {
                room: id_of(&ack.service, &ack.key, &ack.token)?,
                received_len: ack.received_len.try_into().ok()?,
            }),
            FrameMessage::Carried(frame::Carried { service, key, token, is_taken }) => {
                Self::Carried(Carried { room: id_of(service, key, token)?, is_taken: *is_taken })
            }
            FrameMessage::Hosted(frame::Hosted { view, load, rooms, is_last, partitions }) => {
                let room = |room: &frame::HostedRoom| {
                    let id = id_of(&room.service, &room.key, &room.token)?;
                    Some(HostedRoom { room: id, is_ended: room.is_ended })
                };
                let rooms = rooms.iter().filter_map(room).collect();
                let partitions = partitions.iter().copied().filter_map(Partition::from_number).collect();
                Self::Hosted(Hosted { view: *view, load: *load, rooms, partitions, is_last: *is_last })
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
        let room = RoomId { key: RoomKey::new("Table", "pond"), token: RoomToken::new(3, 4) };
        let error = RoomError { code: 1001, message: "no".to_owned(), details: "{}".to_owned() };
        let found = |found| RoomMessage::Found { id: 1, found };
        let opened = |result| RoomMessage::Opened { room: room.clone(), result };
        let hosted = HostedRoom { room: room.clone(), is_ended: true };
        let partitions = vec![Partition::from_number(9).unwrap()];
        let find = |mode| RoomMessage::Find(Find { id: 1, view: 2, key: room.key.clone(), mode });
        let next = RoomToken::new(3, 5);
        let messages = [
            find(FindMode::Look),
            find(FindMode::Enter),
            find(FindMode::Create),
            find(FindMode::Move { token: room.token, preferred_host: None }),
            find(FindMode::Move { token: room.token, preferred_host: Some(NodeId(6)) }),
            find(FindMode::Keep(room.token)),
            find(FindMode::Take(next)),
            find(FindMode::Confirm(room.token)),
            RoomMessage::Carry(Carry {
                room: room.clone(),
                next,
                state_len: 9,
                offset: 7,
                piece: "{}".into(),
            }),
            RoomMessage::PieceAck(PieceAck { room: room.clone(), received_len: 9 }),
            RoomMessage::Carried(Carried { room: room.clone(), is_taken: true }),
            found(Found::At { host: NodeId(5), token: room.token }),
            found(Found::NoRoom),
            found(Found::NoHost),
            found(Found::Lost),
            found(Found::Failed(error.clone())),
            found(Found::NewerView),
            found(Found::Unavailable),
            RoomMessage::Open(room.clone()),
            opened(Ok(())),
            opened(Err(OpenError::Rejected)),
            opened(Err(OpenError::Failed(error))),
            RoomMessage::Shut(room.clone()),
            RoomMessage::Hosted(Hosted { view: 2, load: 3, rooms: vec![hosted], partitions, is_last: true }),
        ];
        for message in messages {
            let content = Frame::from(message.clone()).message.unwrap();
            assert_eq!(RoomMessage::from_frame(&content), Some(message));
        }
    }
}
