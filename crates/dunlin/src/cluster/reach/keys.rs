//! Digests of the names that pushes address. They have a fixed size, however long a client makes a name.
//!
//! A key only selects nodes and journal entries. Recipients are always found by their names.

use ring::digest::{Context, SHA256};
use smallvec::SmallVec;

use crate::group::Groups;
use crate::reach::Recipients;
use crate::session::SessionId;

pub(super) type Key = u64;
pub(super) type Keys = SmallVec<Key, 2>;

/// Addresses all clients. A node that serves clients subscribes to it, and so receives all direct pushes.
pub(super) const CLIENTS: Key = 0;

pub(super) fn of_group(name: &str) -> Key {
    digest(b'g', name.as_bytes())
}

/// Stands for a user's seats in the rooms of a service, whose name has no dot.
pub(super) fn of_seat(service: &str, uid: &str) -> Key {
    digest(b'r', format!("{service}.{uid}").as_bytes())
}

fn of_user(uid: &str) -> Key {
    digest(b'u', uid.as_bytes())
}

fn of_session(id: u64) -> Key {
    digest(b's', &id.to_be_bytes())
}

pub(super) fn of_recipients(groups: &Groups, to: &Recipients) -> Keys {
    let of_name = |name: &String| match groups.find(name) {
        Some(group) => group.digest(of_group),
        None => of_group(name),
    };
    match to {
        Recipients::All => SmallVec::from([CLIENTS]),
        Recipients::Group(_) | Recipients::Groups(_) => to.groups().iter().map(of_name).collect(),
        Recipients::Users(uids) => uids.iter().map(|uid| of_user(uid)).collect(),
        Recipients::Session(id) => SmallVec::from([of_session(*id)]),
    }
}

/// Returns the keys of the direct pushes that a session receives.
pub(super) fn of_client(id: SessionId, uid: Option<&str>) -> impl Iterator<Item = Key> + use<> {
    [CLIENTS, of_session(id.get())].into_iter().chain(uid.map(of_user))
}

fn digest(kind: u8, name: &[u8]) -> Key {
    let mut context = Context::new(&SHA256);
    context.update(&[kind]);
    context.update(name);
    u64::from_be_bytes(*context.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}
