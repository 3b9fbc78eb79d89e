//! Synchronized state: values, keys and versions whose types do not fit.

use dunlin::{Session, service};

struct Board;

struct Team;

struct Table {
    board: Board,
    zoom: f32,
}

#[service(room, ephemeral)]
impl Table {
    #[synced]
    fn board(&self) -> &Board {
        &self.board
    }

    #[synced(by = team_of)]
    fn score(&self, _team: &Team) -> u32 {
        0
    }

    #[synced(by = seat_of)]
    fn takes_another_key(&self, _seat: &String) -> u32 {
        0
    }

    #[synced(by = missing)]
    fn has_no_such_method(&self, _seat: &u8) -> u32 {
        0
    }

    #[synced(version = self.zoom)]
    fn has_a_float_as_version(&self) -> u32 {
        0
    }

    fn team_of(&self, _session: &Session) -> Team {
        Team
    }

    fn seat_of(&self, _session: &Session) -> u8 {
        0
    }
}

fn main() {}
