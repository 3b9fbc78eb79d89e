//! The login, and the layer that requires it for all other routes.

use std::sync::atomic::{AtomicI64, Ordering};

use dunlin::service::{Call, Next, Reply};
use dunlin::{Error, Proto, Result, Session, State, Uid, service};

use super::database::Database;
use super::messages::{Login, Profile, Welcome};

const NAME_LEN_MAX: usize = 32;

pub(crate) async fn require_login(call: Call, next: Next) -> Result<Reply> {
    if call.session().uid().is_none() && call.route() != "Account.Login" {
        return Err(Error::unauthenticated("log in first"));
    }
    next.run(call).await
}

#[derive(Default)]
pub(crate) struct Account {
    logins: AtomicI64,
}

#[service(rename = "PascalCase")]
impl Account {
    /// Trusts any name. A real server checks a password or a token.
    #[request]
    async fn login(&self, session: Session, Proto(Login { name }): Proto<Login>) -> Result<Proto<Welcome>> {
        if !(1..=NAME_LEN_MAX).contains(&name.len()) || name.contains(char::is_control) {
            return Err(Error::bad_request("choose a short, printable name"));
        }
        session.bind(name.clone()).await?;
        self.logins.fetch_add(1, Ordering::Relaxed);
        Ok(Proto(Welcome { name }))
    }

    #[request]
    async fn profile(&self, Uid(name): Uid, State(database): State<Database>) -> Result<Proto<Profile>> {
        Ok(Proto(Profile { name: name.to_string(), wins: database.wins(&name).await? }))
    }

    #[shutdown]
    async fn save(&self, State(database): State<Database>) -> Result<()> {
        database.record_logins(self.logins.load(Ordering::Relaxed)).await
    }
}
