//! The page's routes and assets. Every request must pass the access checks for a port without a token.

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Path, Query, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Json, Response};
use axum::routing::{get, post};
use dunlin_port::{admit_local, with_page_headers};
use serde_json::{Value, json};

use crate::playground::actions::Action;
use crate::playground::run::Playground;
use crate::playground::view::{ViewQuery, view};

/// Maximum request body length. The body may embed a call's payload.
const BODY_LEN_MAX: usize = 1 << 20;

/// The files served under `/dev/`.
const FILES: [(&str, &str); 18] = [
    ("index.html", include_str!("page/index.html")),
    ("theme.css", include_str!("page/theme.css")),
    ("style.css", include_str!("page/style.css")),
    ("api.js", include_str!("page/api.js")),
    ("app.js", include_str!("page/app.js")),
    ("channels.js", include_str!("page/channels.js")),
    ("clients.js", include_str!("page/clients.js")),
    ("csharp.js", include_str!("page/csharp.js")),
    ("dom.js", include_str!("page/dom.js")),
    ("faults.js", include_str!("page/faults.js")),
    ("form.js", include_str!("page/form.js")),
    ("lists.js", include_str!("page/lists.js")),
    ("routes.js", include_str!("page/routes.js")),
    ("schema.js", include_str!("page/schema.js")),
    ("snippets.js", include_str!("page/snippets.js")),
    ("state.js", include_str!("page/state.js")),
    ("text.js", include_str!("page/text.js")),
    ("update.js", dunlin_admin::UPDATE_SCRIPT),
];

pub(crate) fn router(playground: Arc<Playground>) -> Router {
    // The location is relative, because a reverse proxy may have stripped a prefix.
    let to_page = get(async || (StatusCode::SEE_OTHER, [(LOCATION, "./dev/")]));
    Router::new()
        .route("/", to_page.clone())
        .route("/dev", to_page)
        .route("/dev/", get(async || file("index.html")))
        .route("/dev/{name}", get(async |Path(name): Path<String>| file(&name)))
        .route("/dev/api/project", get(project))
        .route("/dev/api/view", get(current_view))
        .route("/dev/api/do", post(act))
        .layer(DefaultBodyLimit::max(BODY_LEN_MAX))
        .layer(middleware::from_fn(guard))
        .with_state(playground)
}

async fn guard(request: Request, next: Next) -> Response {
    with_page_headers(match admit_local(request.method(), request.headers()) {
        Ok(()) => next.run(request).await,
        Err(rejection) => rejection.into_response(),
    })
}

fn file(name: &str) -> Result<Response, StatusCode> {
    let (_, text) = FILES.iter().find(|(known, _)| *known == name).ok_or(StatusCode::NOT_FOUND)?;
    let content_type = match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        _ => "text/html; charset=utf-8",
    };
    Ok(([(CONTENT_TYPE, content_type)], *text).into_response())
}

async fn project(State(playground): State<Arc<Playground>>) -> Json<Value> {
    let project = &playground.project;
    Json(json!({
        "name": project.name,
        "url": playground.url,
        "admin": project.admin.map(|addr| format!("http://{addr}/admin/")),
        "http_services": project.http_services,
        "namespaces": project.namespaces,
        "document": playground.document(),
    }))
}

async fn current_view(
    State(playground): State<Arc<Playground>>,
    Query(query): Query<ViewQuery>,
) -> Json<Value> {
    Json(view(&playground, &query))
}

async fn act(State(playground): State<Arc<Playground>>, Json(action): Json<Action>) -> Response {
    match action.run(&playground).await {
        Ok(result) => Json(result).into_response(),
        Err(error) => (StatusCode::CONFLICT, error.to_string()).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_of_the_page_is_served() {
        for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/playground/page")).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            assert!(file(&name).is_ok(), "{name} is not served");
        }
    }
}
