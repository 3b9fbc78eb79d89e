//! Synchronized room state: snapshots and patches of any serde value, for both ends.
//!
//! There is no change tracking. A room serializes a value, compares the bytes with those that it last sent to
//! a member, and sends the diff. Rules and byte layout: `docs/protocol/state.md` in the repository.
//!
//! - Room: [`Encoded`] is a serialized value. A push is a [`Head`], followed by [`encode_part`] for each part
//!   that has changed.
//! - Client: a [`Replica`] applies pushes, holds the [`State`], and returns the [`Call`]s that are due.
//!
//! Writes flow from `serialize` through `layout` and `difference` to `output`; reads flow from `reader`
//! through `apply` and `state` to `deserialize`.
//!
//! Invariants: values have the shape that [`to_json`] gives them, except that NaN and infinity stay floats; a
//! push is applied atomically; its time and memory cost is proportional to its length, plus one copy of the
//! lists, objects and strings that it edits.

mod apply;
mod buffer;
mod containers;
mod deserialize;
mod difference;
mod edit;
mod encoded;
mod format;
mod head;
mod in_place;
mod json;
mod keys;
mod layout;
mod limits;
mod lists;
mod output;
mod reader;
mod replica;
mod routes;
mod serialize;
mod state;
mod writer;

pub use deserialize::Tree;
pub use difference::encode_part;
pub use encoded::{Encoded, SerializeError};
pub use head::{Head, PushKind};
pub use json::{from_json, reread_json, to_json, to_json_value};
pub use limits::{
    ACK_INTERVAL_MS, ACK_LEN, DEPTH_MAX, ENCODED_LEN_MAX, PUSH_LEN_MAX, REPEATED_NAME_LEN_MAX, STATE_SIZE_MAX,
};
pub use reader::PushError;
pub use replica::{Outcome, Replica};
pub use routes::{ACK_METHOD, AckBody, Call, PATCH_ROUTE, SYNC_METHOD, SyncBody};
pub use state::{FAILED_PART, FAILED_TICK, State};
