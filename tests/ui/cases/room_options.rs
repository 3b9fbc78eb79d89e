//! Rooms: what only they have, and handlers that name no room or a field that there is not.

use dunlin::{Msg, Result, Session, service};

struct Join {
    table: String,
}

struct Plain;

#[service]
impl Plain {
    #[request(enter)]
    async fn join(&self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[left]
    async fn gone(&self, _session: Session) {}
}

struct Idle;

#[service(serial, idle = "5s")]
impl Idle {
    #[request]
    async fn join(&mut self) -> Result<()> {
        Ok(())
    }
}

struct Many;

#[service(room, ephemeral, many)]
impl Many {
    #[request]
    async fn speak(&mut self) -> Result<()> {
        Ok(())
    }

    #[request(enter = table)]
    async fn join(&mut self) -> Result<()> {
        Ok(())
    }
}

fn main() {
    let _ = Join { table: String::new() }.table;
}
