//! Versions of the application's API in handshakes: the version of a client, and the answer of a server that
//! does not serve it.
//!
//! Rules: `docs/protocol/handshake.md` in the repository.

use serde_json::{Value, json};

use crate::handshake::{ClientSys, ServerSys};

const API: &str = "api";
const OUTDATED: &str = "outdated";

/// The field `sys.api`: the version that the client was built for. `None` if it is missing or not a text.
#[must_use]
pub fn version_of(sys: &ClientSys) -> Option<&str> {
    sys.other.get(API)?.as_str()
}

/// Adds the field that [`version_of`] reads to a handshake.
pub fn put_version(sys: &mut ClientSys, version: &str) {
    sys.other.insert(API.to_owned(), Value::from(version));
}

/// The current version of a server that does not serve the client's, from the field `sys.outdated`.
#[must_use]
pub fn outdated_by(sys: &ServerSys) -> Option<&str> {
    sys.other.get(OUTDATED)?.get("current")?.as_str()
}

/// Adds the field that [`outdated_by`] reads to the answer to a handshake.
pub fn put_outdated(sys: &mut ServerSys, current: &str) {
    sys.other.insert(OUTDATED.to_owned(), json!({ "current": current }));
}
