//! [`Clearance`]: the record of an entering call that has passed its route's `admit` function, with which a
//! room can run that function again. Read next: `room/handle/clearances.rs`.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Call, CallOrigin, is_application_name};

/// The longest payload that a seat keeps. It fits a key, a name and a token.
const PAYLOAD_LEN_MAX: usize = 4096;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Clearance {
    pub(crate) route: String,
    /// `None` if it was too long to keep. The client then has to enter again.
    pub(crate) payload: Option<Vec<u8>>,
    pub(crate) is_from_handler: bool,
    pub(crate) is_guest: bool,
    /// The session's `grants_digest` when the function began.
    pub(crate) digest: u64,
}

impl Clearance {
    /// Call this before `admit` runs. The server seats no one, and built-in services check their members.
    pub(crate) fn of(call: &Call) -> Option<Box<Self>> {
        if call.origin() == CallOrigin::Server || !is_application_name(call.route()) {
            return None;
        }

        Some(Box::new(Self {
            route: call.route().to_owned(),
            payload: if call.body().len() <= PAYLOAD_LEN_MAX { Some(call.body().to_vec()) } else { None },
            is_from_handler: call.origin() == CallOrigin::Handler,
            is_guest: call.session().uid().is_none(),
            digest: call.session().grants_digest(),
        }))
    }
}

/// Omits the payload, which may contain a password.
impl fmt::Debug for Clearance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clearance").field("route", &self.route).finish_non_exhaustive()
    }
}
