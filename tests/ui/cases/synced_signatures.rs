//! Synchronized state: methods and options that cannot be parts.

use dunlin::{Msg, Result, Session, service};

struct Plain;

#[service]
impl Plain {
    #[synced]
    fn outside_of_a_room(&self) -> u32 {
        0
    }
}

struct Table;

#[service(room, ephemeral, sync_every = "20ms")]
impl Table {
    #[synced]
    async fn waits(&self) -> u32 {
        0
    }

    #[synced]
    fn changes(&mut self) -> u32 {
        0
    }

    #[synced]
    fn returns_nothing(&self) {}

    #[synced]
    fn owns_the_session(&self, _session: Session) -> u32 {
        0
    }

    #[synced]
    fn lacks_by(&self, _team: &u8) -> u32 {
        0
    }

    #[synced(by = team_of)]
    fn lacks_the_key(&self) -> u32 {
        0
    }

    #[synced(by = team_of)]
    fn takes_key_and_session(&self, _team: &u8, _session: &Session) -> u32 {
        0
    }

    #[synced(by = "team_of")]
    fn has_a_text_for_by(&self, _team: &u8) -> u32 {
        0
    }

    #[synced(every = "1s")]
    fn has_an_unknown_option(&self) -> u32 {
        0
    }

    #[synced]
    #[request]
    fn is_a_handler_too(&self) -> u32 {
        0
    }

    #[synced(version = "self.edits")]
    fn has_a_version_in_quotes(&self) -> u32 {
        0
    }
}

struct Empty;

#[service(room, ephemeral, sync_every = "20ms")]
impl Empty {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

fn main() {}
