//! Creates desks with codes that are short enough to tell a friend.

use dunlin::{Error, Proto, Result, Session, service};

use super::desk::Opening;
use super::messages::{Board, Create};

/// Even with 100,000 open desks, all attempts fail for only one request in 100 million.
const ATTEMPTS_MAX: usize = 8;

pub(crate) struct Lobby;

#[service(rename = "PascalCase")]
impl Lobby {
    /// Opens a desk, and seats the caller.
    #[request]
    async fn create(&self, session: Session, Proto(create): Proto<Create>) -> Result<Proto<Board>> {
        for _ in 0..ATTEMPTS_MAX {
            let code = fastrand::u32(100_000..=999_999).to_string();
            let opening = Opening { code, turn_seconds: create.turn_seconds };
            match session.call("Desk.Open", &opening).await {
                Err(error) if error.code() == Error::CONFLICT => {} // The code is taken.
                outcome => return outcome,
            }
        }
        Err(Error::overloaded("no desk is free"))
    }
}
