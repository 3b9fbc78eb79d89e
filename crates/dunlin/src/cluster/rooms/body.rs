//! Names a room in the body of a call between nodes.

use bytes::Bytes;
use dunlin_cluster_proto::frame;
use dunlin_cluster_proto::rooms::{RoomId, RoomKey, token_bytes, token_of};
use prost::Message as _;

use crate::error::{Error, Result};
use crate::room::RemoteRoom;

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
    let token = token_of(&token).ok_or_else(|| Error::bad_request("malformed room token"))?;
    Ok(RoomId { key: RoomKey::new(service, key), token })
}
