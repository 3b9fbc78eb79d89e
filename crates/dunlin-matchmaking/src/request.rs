//! [`Request`]: what one `find` asks for, on its way through the user's record to the matchmaker.

use dunlin::service::Opener;
use dunlin::{Result, Rooms};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::calls::service_of;

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) open_route: String,
    pub(crate) wish: Value,
    pub(crate) users: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) payment: Option<Payment>,
    /// The rooms that the user has just left on purpose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) avoided: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Payment {
    pub(crate) opener: Opener,
    /// Stands in for the new room's key, so that all retries of one `find` count once.
    pub(crate) id: String,
}

impl Request {
    pub(crate) fn service(&self) -> &str {
        service_of(&self.open_route)
    }

    /// Asks the service's matchmaker for new seats, and returns their room's key.
    pub(crate) async fn search(&self, rooms: &Rooms) -> Result<String> {
        rooms.room(self.service()).call("$matchmaker.seat", self).await
    }
}

/// Whether a room's info matches a filter, as in [`Matchmaker::find`](crate::Matchmaker::find).
#[must_use]
pub fn fits(info: &Value, wish: &Value) -> bool {
    match wish.as_object() {
        Some(fields) => fields.iter().all(|(name, value)| value.is_null() || info.get(name) == Some(value)),
        None => wish.is_null() || info == wish,
    }
}
