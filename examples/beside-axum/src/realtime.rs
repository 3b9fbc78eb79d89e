//! The dunlin application, which admits the users that axum has logged in.

use dunlin::{
    Admission, Admitted, App, Refusal, Result, ResultExt as _, Session, State, Uid, UpgradeHeaders,
};

use super::database::Database;

pub(crate) fn app(database: Database) -> App {
    App::new()
        // The public port is already closed when the node stops, so a delay would serve no new client.
        .configure(|gate| gate.stop_delay = None)
        .configure(|gate| gate.upgrade_headers = vec!["cookie:login".to_owned()])
        .state(database.clone())
        .validate(move |session, _handshake| admit(session, database.clone()))
        .route("Notes.count", count_notes)
}

async fn admit(session: Session, database: Database) -> Admission {
    let headers = session.take::<UpgradeHeaders>().unwrap_or_default();
    let user = database.user_of(headers.get("cookie").unwrap_or_default()).await.map_err(unavailable)?;
    session.bind(user.ok_or_else(|| Refusal::new(401, "log in first"))?).await?;
    Ok(Admitted::new())
}

/// Clients retry after 503, whereas 401 would send their users to the login page.
fn unavailable(error: impl std::fmt::Display) -> Refusal {
    tracing::error!("cannot check a login: {error:#}");
    Refusal::new(503, "try again later")
}

async fn count_notes(Uid(user): Uid, State(database): State<Database>) -> Result<i64> {
    database.count_notes(&user).await.or_internal()
}
