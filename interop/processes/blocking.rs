//! Handlers that block their thread, as a synchronous library does. `.ci/run blocking` adds them to the game.

use std::thread::sleep;
use std::time::Duration;

use dunlin::{App, Msg, Result, service};

const TIME: Duration = Duration::from_secs(30);

struct Disk;

#[service]
impl Disk {
    #[request]
    async fn ping(&self) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn read(&self) -> Result<()> {
        sleep(TIME);
        Ok(())
    }
}

#[derive(Default)]
struct Archive;

#[service(room, ephemeral)]
impl Archive {
    #[request(enter)]
    async fn read(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        sleep(TIME);
        Ok(())
    }
}

pub fn app(app: App) -> App {
    app.service(Disk).rooms::<Archive>()
}
