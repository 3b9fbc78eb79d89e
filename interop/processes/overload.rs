//! The server of overload.mjs: rooms that use CPU, and rooms that use memory. overload.ts has the same rooms.

use std::hint::black_box;
use std::process::ExitCode;

use dunlin::{App, Msg, Result, Room, service};
use serde::{Deserialize, Serialize};

const BARN_BYTES: usize = 2 << 20;
/// Small enough that the allocator keeps them when they are freed.
const BALE_BYTES: usize = 4096;

#[derive(Default)]
struct Mill {
    steps: u64,
    ticks: u64,
}

#[service(room, ephemeral)]
impl Mill {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    /// Sets the work of each tick.
    #[request]
    async fn load(&mut self, Msg(steps): Msg<u64>) -> Result<()> {
        self.steps = steps;
        Ok(())
    }

    /// Does some work, and returns the number of ticks so far.
    #[request]
    async fn grind(&mut self, Msg(steps): Msg<u64>) -> Result<u64> {
        compute(steps);
        Ok(self.ticks)
    }

    #[request]
    async fn close(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }

    #[every("50ms")]
    async fn tick(&mut self) {
        compute(self.steps);
        self.ticks += 1;
    }
}

/// A mill that survives its node.
#[derive(Default, Serialize, Deserialize)]
struct Forge {
    steps: u64,
    ticks: u64,
}

#[service(room, rejoin = "30s")]
impl Forge {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn load(&mut self, Msg(steps): Msg<u64>) -> Result<()> {
        self.steps = steps;
        Ok(())
    }

    #[request]
    async fn grind(&mut self, Msg(steps): Msg<u64>) -> Result<u64> {
        compute(steps);
        Ok(self.ticks)
    }

    #[every("50ms")]
    async fn tick(&mut self) {
        compute(self.steps);
        self.ticks += 1;
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Barn {
    visits: u32,
    #[serde(skip)]
    bales: Vec<Vec<u8>>,
}

#[service(room)]
impl Barn {
    #[after_init]
    async fn fill(&mut self) {
        self.bales.resize(BARN_BYTES / BALE_BYTES, vec![1; BALE_BYTES]);
    }

    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.visits += 1;
        Ok(self.visits)
    }

    #[request]
    async fn close(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }
}

fn compute(steps: u64) {
    for step in 0..steps {
        black_box(step);
    }
}

fn main() -> ExitCode {
    dunlin_node::run(App::new().rooms::<Mill>().rooms::<Forge>().rooms::<Barn>())
}
