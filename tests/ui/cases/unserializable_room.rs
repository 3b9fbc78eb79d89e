//! A room that could not survive names the option for one that needn't.
use dunlin::{Msg, Result, service};

#[derive(Default)]
struct Match {
    points: u32,
}

#[service(room)]
impl Match {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.points)
    }
}

fn main() {}
