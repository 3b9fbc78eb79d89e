//! The result of `admit` does not fit the handler's last argument.
use dunlin::{Msg, Result, Session, service};

struct Match;

#[service(room, ephemeral)]
impl Match {
    async fn rating(_session: Session) -> Result<u64> {
        Ok(1_500)
    }

    #[request(enter, admit = Self::rating)]
    async fn join(&mut self, Msg(_key): Msg<String>, _rating: u32) -> Result<()> {
        Ok(())
    }
}

fn main() {}
