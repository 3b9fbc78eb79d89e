//! An unknown option in a room lists the options of rooms.
use dunlin::{Result, service};

struct Match;

#[service(room, linger = "10m")]
impl Match {
    #[request(spectate)]
    async fn look(&mut self) -> Result<()> {
        Ok(())
    }

    #[every("2000Hz")]
    async fn tick(&mut self) {}
}

fn main() {}
