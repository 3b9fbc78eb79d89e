//! The axum application. It reaches connected users through [`Users`].

use axum::Router;
use axum::extract::{FromRequestParts, Path, State};
use axum::http::StatusCode;
use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::request::Parts;
use axum::response::IntoResponse;
use axum::routing::post;
use dunlin::{Event, Users};
use serde::Serialize;

use super::database::Database;

type Result<T> = std::result::Result<T, StatusCode>;

#[derive(Clone)]
struct Web {
    database: Database,
    users: Users,
}

#[derive(Serialize, Event)]
#[event("onNote")]
struct Note {
    from: String,
    text: String,
}

pub(crate) fn router(database: Database, users: Users) -> Router {
    Router::new()
        .route("/login", post(log_in))
        .route("/logout", post(log_out))
        .route("/notes/{to}", post(send))
        .with_state(Web { database, users })
}

/// Trusts any name. A real server checks a password, and marks the cookie as `Secure`.
async fn log_in(State(web): State<Web>, name: String) -> Result<impl IntoResponse> {
    let token = web.database.log_in(&name).await.map_err(internal)?;
    Ok([(SET_COOKIE, format!("login={token}; HttpOnly; SameSite=Lax; Path=/"))])
}

async fn log_out(State(web): State<Web>, User(name): User) -> Result<()> {
    web.database.log_out(&name).await.map_err(internal)?;
    web.users.recheck(&name).await.map_err(internal)?;
    Ok(())
}

async fn send(State(web): State<Web>, User(from): User, Path(to): Path<String>, text: String) -> Result<()> {
    web.database.add_note(&from, &to, &text).await.map_err(internal)?;
    web.users.push(&to, &Note { from, text }).await.map_err(internal)?;
    Ok(())
}

/// The name of the logged-in user.
struct User(String);

impl FromRequestParts<Web> for User {
    type Rejection = StatusCode;

    async fn from_request_parts(request: &mut Parts, web: &Web) -> Result<Self> {
        let cookies = request.headers.get(COOKIE).and_then(|value| value.to_str().ok());
        let name = web.database.user_of(cookies.unwrap_or_default()).await.map_err(internal)?;
        name.map(Self).ok_or(StatusCode::UNAUTHORIZED)
    }
}

fn internal(error: impl std::fmt::Display) -> StatusCode {
    tracing::error!("a request failed: {error:#}");
    StatusCode::INTERNAL_SERVER_ERROR
}
