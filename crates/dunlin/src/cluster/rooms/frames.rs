//! Converts room directory messages to and from frames.

use bytes::Bytes;
use dunlin_directory::{
    Carried, Carry, Find, FindMode, Found, Hosted, HostedRoom, OpenError, Partition, PieceAck, RoomError,
    RoomId, RoomKey, RoomMessage, RoomToken,
};
use dunlin_ids::NodeId;
use dunlin_links::frame::{self, FoundStatus, Frame, Refusal, Said};
use prost::Message as _;

use crate::error::{Error, Result};
use crate::room::RemoteRoom;

pub(super) fn token_of(bytes: &[u8]) -> Option<RoomToken> {
    bytes.try_into().ok().map(RoomToken::from_bytes)
}

pub(super) fn token_bytes(token: RoomToken) -> Bytes {
    Bytes::copy_from_slice(&token.to_bytes())
}

fn parts(RoomId { key: RoomKey { service, key, .. }, token }: &RoomId) -> (String, String, Bytes) {
    (service.to_string(), key.to_string(), token_bytes(*token))
}

fn id_of(service: &str, key: &str, token: &[u8]) -> Option<RoomId> {
    Some(RoomId { key: RoomKey::new(service, key), token: token_of(token)? })
}

pub(super) fn refusal(RoomError { code, message, details }: RoomError) -> Refusal {
    Refusal { code, message, details, is_from_application: None }
}

pub(super) fn error_of(Refusal { code, message, details, .. }: Refusal) -> RoomError {
    RoomError { code, message, details }
}

/// Encodes a room as the body of a call between nodes.
pub(super) fn call_body(room: &RemoteRoom) -> Bytes {
    let service = room.service.to_string();
    let key = room.key.to_string();
    frame::Open { service, key, token: token_bytes(room.token) }.encode_to_vec().into()
}

/// Decodes the result of [`call_body`].
pub(super) fn named_room(body: &Bytes) -> Result<RoomId> {
    let frame::Open { service, key, token } =
        frame::Open::decode(body.clone()).map_err(|error| Error::bad_request(error.to_string()))?;
    id_of(&service, &key, &token).ok_or_else(|| Error::bad_request("malformed room token"))
}

pub(super) fn frame_of(message: RoomMessage) -> Frame {
    match message {
        RoomMessage::Find(Find { id, view, key, mode }) => {
            let (mode, token) = match mode {
                FindMode::Look => (frame::FindMode::Look, None),
                FindMode::Enter => (frame::FindMode::Enter, None),
                FindMode::Create => (frame::FindMode::Create, None),
                FindMode::Move(token) => (frame::FindMode::Move, Some(token)),
                FindMode::Keep(token) => (frame::FindMode::Keep, Some(token)),
                FindMode::Take(token) => (frame::FindMode::Take, Some(token)),
                FindMode::Confirm(token) => (frame::FindMode::Confirm, Some(token)),
            };
            let service = key.service.to_string();
            let key = key.key.to_string();
            let token = token.map(token_bytes).unwrap_or_default();
            frame::Find { id, view, service, key, mode: mode.into(), token, next: 0 }.into()
        }
        RoomMessage::Found { id, found } => found_frame(id, found).into(),
        RoomMessage::Open(room) => {
            let (service, key, token) = parts(&room);
            frame::Open { service, key, token }.into()
        }
        RoomMessage::Opened { room, result } => {
            let (service, key, token) = parts(&room);
            let (error, is_refused) = match result {
                Ok(()) => (None, false),
                Err(OpenError::Refused) => (None, true),
                Err(OpenError::Failed(error)) => (Some(refusal(error)), false),
            };
            frame::Opened { service, key, token, error, is_refused }.into()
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
                frame::HostedRoom { key, token, is_ended: *is_ended, service, ..frame::HostedRoom::default() }
            };
            let partitions = partitions.into_iter().map(Partition::number).collect();
            frame::Hosted { view, load, rooms: rooms.iter().map(room).collect(), is_last, partitions }.into()
        }
    }
}

fn found_frame(id: u64, found: Found) -> frame::Found {
    let empty = frame::Found { id, ..frame::Found::default() };
    let status = match found {
        Found::At { host, token } => {
            return frame::Found { host: host.0, token: token_bytes(token), ..empty };
        }
        Found::Failed(error) => {
            let status = FoundStatus::Failed.into();
            return frame::Found { status, error: Some(refusal(error)), ..empty };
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
        (Ok(FoundStatus::Failed), _) => Found::Failed(frame.error.clone().map(error_of).unwrap_or_default()),
        (Ok(FoundStatus::NewerView), _) => Found::NewerView,
        _ => Found::Unavailable,
    }
}

/// Returns `None` if the frame is malformed or isn't about rooms.
pub(super) fn message_of(said: &Said) -> Option<RoomMessage> {
    Some(match said {
        Said::Find(frame::Find { id, view, service, key, mode, token, .. }) => {
            let mode = match frame::FindMode::try_from(*mode).ok()? {
                frame::FindMode::Look => FindMode::Look,
                frame::FindMode::Enter => FindMode::Enter,
                frame::FindMode::Create => FindMode::Create,
                frame::FindMode::Move => FindMode::Move(token_of(token)?),
                frame::FindMode::Keep => FindMode::Keep(token_of(token)?),
                frame::FindMode::Take => FindMode::Take(token_of(token)?),
                frame::FindMode::Confirm => FindMode::Confirm(token_of(token)?),
            };
            RoomMessage::Find(Find { id: *id, view: *view, key: RoomKey::new(&**service, &**key), mode })
        }
        Said::Found(found) => RoomMessage::Found { id: found.id, found: found_of(found) },
        Said::Open(frame::Open { service, key, token }) => RoomMessage::Open(id_of(service, key, token)?),
        Said::Opened(frame::Opened { service, key, token, error, is_refused }) => {
            let result = match error {
                Some(error) => Err(OpenError::Failed(error_of(error.clone()))),
                None if *is_refused => Err(OpenError::Refused),
                None => Ok(()),
            };
            RoomMessage::Opened { room: id_of(service, key, token)?, result }
        }
        Said::Shut(frame::Shut { service, key, token }) => RoomMessage::Shut(id_of(service, key, token)?),
        Said::Carry(carry) => RoomMessage::Carry(Carry {
            room: id_of(&carry.service, &carry.key, &carry.token)?,
            next: token_of(&carry.next)?,
            state_len: carry.state_len.try_into().ok()?,
            offset: carry.offset.try_into().ok()?,
            piece: carry.piece.clone(),
        }),
        Said::PieceAck(ack) => RoomMessage::PieceAck(PieceAck {
            room: id_of(&ack.service, &ack.key, &ack.token)?,
            received_len: ack.received_len.try_into().ok()?,
        }),
        Said::Carried(frame::Carried { service, key, token, is_taken }) => {
            RoomMessage::Carried(Carried { room: id_of(service, key, token)?, is_taken: *is_taken })
        }
        Said::Hosted(frame::Hosted { view, load, rooms, is_last, partitions }) => {
            let room = |room: &frame::HostedRoom| {
                let id = id_of(&room.service, &room.key, &room.token)?;
                Some(HostedRoom { room: id, is_ended: room.is_ended })
            };
            let rooms = rooms.iter().filter_map(room).collect();
            let partitions = partitions.iter().copied().filter_map(Partition::from_number).collect();
            RoomMessage::Hosted(Hosted { view: *view, load: *load, rooms, partitions, is_last: *is_last })
        }
        _ => return None,
    })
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
            find(FindMode::Move(room.token)),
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
            opened(Err(OpenError::Refused)),
            opened(Err(OpenError::Failed(error))),
            RoomMessage::Shut(room.clone()),
            RoomMessage::Hosted(Hosted { view: 2, load: 3, rooms: vec![hosted], partitions, is_last: true }),
        ];
        for message in messages {
            let said = frame_of(message.clone()).said.unwrap();
            assert_eq!(message_of(&said), Some(message));
        }
    }
}
