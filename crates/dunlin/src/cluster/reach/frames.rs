//! Converts pushes and their results to and from frames.

use bytes::Bytes;
use dunlin_cluster_proto::frame::Broadcast;

use crate::group::Delivery;
use crate::reach::{Push, Recipients};
use crate::session::PushContent;

/// Returns the frame without its number.
pub(super) fn frame_of(push: &Push) -> Broadcast {
    let PushContent { route, body, is_text, coalesce_key, dedup_id, .. } = &push.content;
    let mut frame = Broadcast {
        route: route.to_string(),
        body: body.clone(),
        is_text: *is_text,
        coalesce_key: *coalesce_key,
        dedup_id: *dedup_id,
        except: push.except.iter().copied().collect(),
        ..Broadcast::default()
    };

    match &push.to {
        Recipients::All => frame.is_for_all = true,
        Recipients::Group(_) | Recipients::Groups(_) => frame.groups = push.to.groups().to_vec(),
        Recipients::Users(uids) => frame.users.clone_from(uids),
        Recipients::Session(id) => frame.session = Some(*id),
    }
    frame
}

pub(super) fn push_of(frame: Broadcast) -> Push {
    let dedup_id = frame.dedup_id;
    let Broadcast { route, body, is_text, coalesce_key, groups, users, session, is_for_all, except, .. } =
        frame;
    let to = match (<[String; 1]>::try_from(groups), session) {
        (Ok([name]), _) => Recipients::Group(name),
        (Err(names), _) if !names.is_empty() => Recipients::Groups(names),
        (_, Some(id)) => Recipients::Session(id),
        _ if is_for_all => Recipients::All,
        _ => Recipients::Users(users),
    };

    let content = PushContent { route: route.into(), body, is_text, coalesce_key, dedup_id, room: None };
    Push { content, to, except: except.into_iter().collect() }
}

pub(super) fn response_of(Delivery { queued, refused: rejected }: Delivery) -> Bytes {
    format!("[{queued},{rejected}]").into()
}

/// An empty response stands for a node without recipients.
pub(super) fn delivery_of(response: &[u8]) -> Delivery {
    let (queued, rejected) = serde_json::from_slice(response).unwrap_or_default();
    Delivery { queued, refused: rejected }
}
