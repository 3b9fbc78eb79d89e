//! `clients.guests`: logins without accounts, with the feature `scripts`.

use dunlin::{Admitted, App, Logins};
use dunlin_gen::fingerprint;

use super::check::Problem;
use super::sections::ClientsSection;

/// Hash bytes in a guest's user ID. The Rust game template derives the same IDs.
const ID_LEN: usize = 8;

/// Returns an error if another setting also logs clients in.
pub(super) fn problem(clients: &ClientsSection) -> Option<Problem> {
    let message = "can't be combined with clients.jwt or clients.login, which accept no guests; remove one";
    let has_accounts = clients.jwt.is_some() || clients.login.is_some();
    if clients.guests && has_accounts { Some(Problem::error("clients.guests", message)) } else { None }
}

/// Logs clients in as guests. A client without a secret is a new guest in each session.
pub(super) fn apply(app: App) -> App {
    // The previous session may be on a crashed node, so a login doesn't wait for it.
    app.logins(Logins::newest_wins().without_waiting()).validate_first(|session, handshake| async move {
        // Other players see the user ID, so it must not reveal the secret.
        let uid = match handshake.user["secret"].as_str() {
            Some(secret) if !secret.is_empty() => fingerprint(secret.as_bytes(), ID_LEN),
            _ => session.id().to_string(),
        };
        session.bind(uid).await?;
        Ok(Admitted::new())
    })
}

#[cfg(test)]
mod tests {
    use dunlin::{ClientConfig, Uid};
    use serde_json::json;

    use super::*;
    use crate::config::from_text;

    async fn user_id(app: &App, secret: &str) -> String {
        let config = ClientConfig { user: json!({ "secret": secret }), ..ClientConfig::default() };
        app.connect_with(config).await.unwrap().request::<String>("Who.me", ()).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_secret_logs_in_as_its_guest() {
        let app =
            apply(App::for_tests().route("Who.me", |Uid(user): Uid| async move { Ok(user.to_string()) }));
        // Stored rooms contain these IDs, so they must never change.
        let id = "ba7816bf8f01cfea";
        assert_eq!(user_id(&app, "abc").await, id);
        assert_ne!(user_id(&app, id).await, id);
        assert_ne!(user_id(&app, "").await, user_id(&app, "").await);
    }

    #[test]
    fn guests_and_accounts_exclude_each_other() {
        assert!(problem(&from_text("clients.guests = true").clients).is_none());
        assert!(problem(&from_text("clients = { guests = true, jwt.keys = 'a' }").clients).is_some());
    }
}
