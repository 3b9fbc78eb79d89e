//! The HTTP API for clients. Any member serves any request.

use std::num::NonZeroU64;
use std::time::Duration;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use axum::{Json, Router};
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::members::{Change, parse_url};
use super::request::{Failure, Operation, Request};
use super::state;

/// How long a request waits for a quorum, with room for a slow disk.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

type Queue = mpsc::Sender<Request>;
type Reply = Result<Json<Value>, Failure>;

pub(super) fn router(queue: Queue) -> Router {
    Router::new()
        .route("/", get(query).post(command))
        .route("/members", get(members))
        .route("/members/{id}", put(add_member).delete(remove_member))
        .with_state(queue)
}

async fn query(State(queue): State<Queue>, Query(query): Query<state::Query>) -> Reply {
    submit(&queue, Operation::Query(query)).await
}

async fn command(State(queue): State<Queue>, Json(command): Json<state::Command>) -> Reply {
    submit(&queue, Operation::Command(command)).await
}

async fn members(State(queue): State<Queue>) -> Reply {
    submit(&queue, Operation::Members).await
}

async fn add_member(State(queue): State<Queue>, Path(id): Path<NonZeroU64>, url: String) -> Reply {
    let url = parse_url(&url).map_err(|error| Failure::Rejected(error.to_string()))?;
    submit(&queue, Operation::Change(Change::Add { id: id.get(), url })).await
}

async fn remove_member(State(queue): State<Queue>, Path(id): Path<u64>) -> Reply {
    submit(&queue, Operation::Change(Change::Remove { id })).await
}

async fn submit(queue: &Queue, operation: Operation) -> Reply {
    let (reply, response) = oneshot::channel();
    queue.try_send(Request { operation, reply }).map_err(|_| Failure::Unavailable)?;

    match timeout(REQUEST_TIMEOUT, response).await {
        Ok(Ok(result)) => result.map(Json),
        Ok(Err(_)) | Err(_) => Err(Failure::Unavailable),
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        match self {
            Self::Rejected(reason) => (StatusCode::BAD_REQUEST, reason).into_response(),
            Self::Unencodable(error) => {
                let reason = format!("the request succeeded, but its result can't be sent as JSON: {error}");
                (StatusCode::INTERNAL_SERVER_ERROR, reason).into_response()
            }
            Self::Unavailable => {
                (StatusCode::SERVICE_UNAVAILABLE, "no quorum confirmed the request; retry it").into_response()
            }
        }
    }
}
