//! Converts `dunlin-directory`'s room list messages to and from frames.

use std::sync::Arc;
use std::time::Duration;

use dunlin_directory::{ListMessage, Listed, ListedRoom, RoomChange};
use dunlin_ids::NodeId;
use dunlin_links::frame::{self, HostedRoom, Said};

use super::frames::{token_bytes, token_of};
use crate::cluster::mesh::Mesh;
use crate::context::ms;

pub(super) fn handle_list_frame(mesh: &Mesh, from: NodeId, said: Said) {
    if let Some(message) = message_of(said)
        && let Some(app) = mesh.app.upgrade()
    {
        mesh.router.parts().rooms.handle_list_message(&app, from, message);
    }
}

pub(super) fn frame_of(Listed { service, version, rooms, is_whole }: &Listed) -> frame::Listed {
    let room = |(key, room): &RoomChange| {
        let empty = HostedRoom { key: key.to_string(), ..HostedRoom::default() };
        room.as_ref().map_or(empty.clone(), |room| HostedRoom {
            token: token_bytes(room.token),
            members: room.members,
            members_max: room.members_max,
            info: room.info.to_string(),
            is_listed: true,
            age_ms: ms(room.age),
            ..empty
        })
    };
    let rooms = rooms.iter().map(room).collect();
    frame::Listed { service: service.to_string(), version: *version, rooms, is_whole: *is_whole }
}

fn message_of(said: Said) -> Option<ListMessage> {
    let room = |room: HostedRoom| {
        let listed = room.is_listed.then(|| {
            Some(ListedRoom {
                token: token_of(&room.token)?,
                members: room.members,
                members_max: room.members_max,
                age: Duration::from_millis(room.age_ms),
                info: room.info.into(),
            })
        });
        (Arc::from(room.key), listed.flatten())
    };
    Some(match said {
        Said::List(frame::List { service, is_end }) => ListMessage::List { service: service.into(), is_end },
        Said::Listed(frame::Listed { service, version, rooms, is_whole }) => {
            let rooms = rooms.into_iter().map(room).collect();
            ListMessage::Listed(Listed { service: service.into(), version, rooms, is_whole })
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use dunlin_directory::RoomToken;

    use super::*;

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
        assert_eq!(message_of(Said::Listed(frame_of(&listed))), Some(ListMessage::Listed(listed)));
    }
}
