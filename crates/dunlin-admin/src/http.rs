//! The admin port's HTTP routes.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, LOCATION, WWW_AUTHENTICATE};
use axum::middleware::{self, Next};
use axum::response::sse::{self, KeepAlive, Sse};
use axum::response::{IntoResponse, Json, Response};
use axum::routing::{get, post};
use dunlin_port::with_page_headers;
use futures_util::{Stream, StreamExt as _};
use tokio::time::{MissedTickBehavior, interval};
use tokio_stream::wrappers::IntervalStream;

use crate::access::{Denied, admit};
use crate::limits::{BODY_LEN_MAX, ECHO_TIMEOUT, LOOK_INTERVAL};
use crate::reports::ProcessReport;
use crate::state::ClusterState;
use crate::{
    PortState, actions, certificates, channels, content, inventory, members, page, process, rooms, sessions,
    state,
};

/// The reason why a process without a running node is not ready. The port opens before the node starts.
pub(crate) const NO_NODE: &str = "the node is still starting; its log shows what it is waiting for";

/// Builds the router. Health checks need no token, since they reveal only whether the node is ready.
pub(crate) fn router(shared: Arc<PortState>) -> Router {
    let guarded = Router::new()
        .route("/metrics", get(metrics))
        .route("/admin/api/state", get(cluster))
        .route("/admin/api/here", get(here))
        .route("/admin/api/events", get(events))
        .route("/admin/api/sessions", get(sessions::list))
        .route("/admin/api/rooms", get(rooms::list))
        .route("/admin/api/rooms/open", get(inventory::open))
        .route("/admin/api/rooms/failing", get(inventory::failing))
        .route("/admin/api/rooms/unreadable", get(inventory::unreadable))
        .route("/admin/api/rooms/members", get(members::of_room))
        .route("/admin/api/rooms/of-user", get(members::of_user))
        .route("/admin/api/channels", get(channels::list))
        .route("/admin/api/channels/items", get(content::items))
        .route("/admin/api/channels/users", get(content::users))
        .route("/admin/api/drain", get(actions::preview_drain))
        .route("/admin/api/do/{action}", post(actions::act))
        .layer(middleware::from_fn_with_state(shared.clone(), guard));

    // The location is relative, because a reverse proxy may have stripped a prefix.
    let to_page = get(async || (StatusCode::SEE_OTHER, [(LOCATION, "./admin/")]));
    Router::new()
        .merge(guarded)
        .route("/", to_page.clone())
        .route("/healthz", get(async || "the process is running\n"))
        .route("/readyz", get(ready))
        .route("/admin", to_page)
        .route("/admin/", get(page_index))
        .route("/admin/{name}", get(page_file))
        .layer(DefaultBodyLimit::max(BODY_LEN_MAX))
        .layer(middleware::map_response(async |response| with_page_headers(response)))
        .with_state(shared)
}

async fn guard(State(shared): State<Arc<PortState>>, request: Request, next: Next) -> Response {
    match admit(shared.token.as_ref(), request.method(), request.headers()) {
        Ok(()) => next.run(request).await,
        Err(Denied::Token) => {
            (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, "Bearer")], "missing or wrong token\n")
                .into_response()
        }
        Err(Denied::Foreign(foreign)) => foreign.into_response(),
    }
}

async fn page_index() -> Result<Response, StatusCode> {
    page::file("").ok_or(StatusCode::NOT_FOUND)
}

async fn page_file(Path(name): Path<String>) -> Result<Response, StatusCode> {
    if name.is_empty() {
        return Err(StatusCode::NOT_FOUND);
    }
    page::file(&name).ok_or(StatusCode::NOT_FOUND)
}

async fn metrics(State(shared): State<Arc<PortState>>) -> Response {
    crate::watcher::measure(&shared);
    // Serve the other metrics even if the process metrics fail.
    let process = tokio::task::spawn_blocking(process::text).await.unwrap_or_default();
    let mut text = shared.meters.text() + &process;
    certificates::write(&shared, &shared.here(), &mut text);
    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response()
}

/// Reports whether all nodes in this process are ready for clients. See [`Node::ready`](dunlin::Node::ready).
async fn ready(State(shared): State<Arc<PortState>>) -> (StatusCode, String) {
    let not_ready = |why: &str| (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"));
    let nodes = shared.here();
    if nodes.is_empty() {
        return not_ready(NO_NODE);
    }
    for (_, node) in nodes {
        if let Err(error) = node.ready(ECHO_TIMEOUT).await {
            return not_ready(&state::not_ready(&node, error));
        }
    }
    (StatusCode::OK, "ready\n".to_owned())
}

async fn cluster(State(shared): State<Arc<PortState>>) -> Json<ClusterState> {
    Json(state::cluster(&shared).await)
}

async fn here(State(shared): State<Arc<PortState>>) -> Json<ProcessReport> {
    Json(state::local_report(&shared))
}

/// Streams the state once a second, until the port stops or the page is closed.
async fn events(
    State(shared): State<Arc<PortState>>,
) -> Sse<impl Stream<Item = Result<sse::Event, Infallible>>> {
    let mut ticks = interval(LOOK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let stop = shared.stop.clone();
    let states = IntervalStream::new(ticks).then(move |_| {
        let shared = shared.clone();
        async move {
            let state = state::cluster(&shared).await;
            Ok(sse::Event::default().event("state").json_data(state).unwrap_or_default())
        }
    });
    Sse::new(states.take_until(stop.cancelled_owned())).keep_alive(KeepAlive::default())
}
