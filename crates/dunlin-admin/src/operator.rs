//! Lists, releases and ends rooms through an admin port on this machine: the client side of `inventory.rs`
//! and of the room actions.

use std::time::Duration;

use axum::body::Bytes;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::request::Builder;
use axum::http::{Method, Request, Response, StatusCode};
use dunlin::{FailingRoom, UnreadableRoom, UserRoom};
use dunlin_http::RequestBody;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::AdminConfig;
use crate::actions::Done;
use crate::inventory::RoomsByNode;
use crate::members::{RosterByHost, roster_path};
use crate::probe::ProbeError;

/// A client for the rooms of a single server, which has no cluster port for `dunlin::internal::Operator`.
///
/// It uses the port's token, and pins its certificate as [`AdminConfig::probe`] does. If you cancel a change,
/// the server may still make it.
#[derive(Debug, Clone)]
pub struct AdminOperator {
    port: AdminConfig,
    timeout: Duration,
}

impl AdminOperator {
    /// Creates a client for the port that another local process serves. `timeout` applies to each request.
    #[must_use]
    pub const fn new(port: AdminConfig, timeout: Duration) -> Self {
        Self { port, timeout }
    }

    /// Lists the open rooms of a service, or of all. `T` reads the fields of a
    /// `dunlin::internal::RunningRoom`.
    ///
    /// # Errors
    ///
    /// [`ProbeError`] if the port doesn't respond, or rejects the request.
    pub async fn rooms<T: DeserializeOwned>(
        &self,
        service: Option<&str>,
    ) -> Result<RoomsByNode<T>, ProbeError> {
        let query = service.map(|name| format!("?service={}", utf8_percent_encode(name, NON_ALPHANUMERIC)));
        self.list(&format!("open{}", query.unwrap_or_default())).await
    }

    /// Lists who is in a room.
    ///
    /// # Errors
    ///
    /// Same as [`rooms`](Self::rooms).
    pub async fn roster(&self, service: &str, key: &str) -> Result<RosterByHost, ProbeError> {
        self.list(&roster_path(service, key)).await
    }

    /// Lists the rooms in which a user has a seat.
    ///
    /// # Errors
    ///
    /// Same as [`rooms`](Self::rooms).
    pub async fn rooms_of_user(&self, uid: &str) -> Result<Vec<UserRoom>, ProbeError> {
        let path = format!("of-user?uid={}", utf8_percent_encode(uid, NON_ALPHANUMERIC));
        self.list(&path).await
    }

    /// Lists the rooms that are parked, have strikes, or can't be saved.
    ///
    /// # Errors
    ///
    /// Same as [`rooms`](Self::rooms).
    pub async fn failing_rooms(&self) -> Result<RoomsByNode<FailingRoom>, ProbeError> {
        self.list("failing").await
    }

    /// Lists the stored rooms that the server has tried to load, but can't read.
    ///
    /// # Errors
    ///
    /// Same as [`rooms`](Self::rooms).
    pub async fn unreadable_rooms(&self) -> Result<RoomsByNode<UnreadableRoom>, ProbeError> {
        self.list("unreadable").await
    }

    /// Forgets a room's strikes. Returns `false` if it has none.
    ///
    /// # Errors
    ///
    /// Same as [`rooms`](Self::rooms).
    pub async fn release_room(&self, service: &str, key: &str) -> Result<bool, ProbeError> {
        self.change("release", service, key).await
    }

    /// Ends a room that is open, parked or unreadable. Returns `false` for any other.
    ///
    /// # Errors
    ///
    /// Same as [`rooms`](Self::rooms).
    pub async fn end_room(&self, service: &str, key: &str) -> Result<bool, ProbeError> {
        self.change("end", service, key).await
    }

    async fn list<T: DeserializeOwned>(&self, name: &str) -> Result<T, ProbeError> {
        let path = format!("/admin/api/rooms/{name}");
        let response =
            self.port.send(&path, self.request(Method::GET), RequestBody::empty(), self.timeout).await?;
        if !response.status().is_success() {
            return Err(rejection(&response));
        }
        serde_json::from_slice(response.body()).map_err(ProbeError::InvalidResponse)
    }

    async fn change(&self, action: &str, service: &str, key: &str) -> Result<bool, ProbeError> {
        let path = format!("/admin/api/do/{action}");
        let request = self
            .request(Method::POST)
            .header(CONTENT_TYPE, "application/json")
            .header(dunlin_port::CHANGE_HEADER, "1");
        let body = RequestBody::from(json!({ "service": service, "key": key }).to_string().into_bytes());

        let response = self.port.send(&path, request, body, self.timeout).await?;
        match response.status() {
            StatusCode::OK => Ok(true),
            StatusCode::NOT_FOUND => Ok(false),
            _ => Err(rejection(&response)),
        }
    }

    fn request(&self, method: Method) -> Builder {
        let request = Request::builder().method(method);
        match &self.port.token {
            Some(token) => request.header(AUTHORIZATION, token.bearer()),
            None => request,
        }
    }
}

fn rejection(response: &Response<Bytes>) -> ProbeError {
    // An action responds with JSON, and anything else with text.
    let reason = match serde_json::from_slice(response.body()) {
        Ok(Done { said: message }) => message,
        Err(_) => String::from_utf8_lossy(response.body()).trim().to_owned(),
    };
    ProbeError::Rejected { status: response.status().as_u16(), reason }
}
