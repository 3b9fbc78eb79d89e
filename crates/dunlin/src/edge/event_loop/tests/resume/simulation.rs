//! Runs the simulated clients of `edge/resume/tests.rs` against the real shard.

use super::*;
use crate::edge::resume::tests::{SimGate, World};

/// Short, so that some clients stay away for longer.
const SIM_GRACE: Duration = Duration::from_secs(10);

/// The real shard for the simulation.
struct ShardGate {
    rig: Rig,
    handled: Arc<Mutex<Vec<u32>>>,
}

impl ShardGate {
    fn new() -> Self {
        let handled = Arc::<Mutex<Vec<u32>>>::default();
        let noted = handled.clone();
        let rig = Rig::with(|app| {
            let resume = Resume::default().grace(SIM_GRACE);
            app.configure(|gate| gate.resume = Some(resume)).route("Sim.echo", move |Raw(body): Raw| {
                let number = u32::from_be_bytes((*body).try_into().unwrap());
                noted.lock().unwrap().push(number);
                async move {
                    let mut is_late = number % 3 == 0;
                    poll_fn(|cx| {
                        cx.waker().wake_by_ref();
                        if std::mem::take(&mut is_late) { Poll::Pending } else { Poll::Ready(()) }
                    })
                    .await;
                    Ok(Raw(body))
                }
            })
        });
        Self { rig, handled }
    }
}

impl SimGate for ShardGate {
    fn connect(&mut self) {
        self.rig.script.connect();
    }

    fn receive(&mut self, line: usize, bytes: &[u8]) {
        self.rig.script.send(line, bytes);
        self.rig.settle();
    }

    fn lose(&mut self, line: usize) {
        self.rig.script.finish(line);
        self.rig.settle();
    }

    fn take_output(&mut self, line: usize) -> (Vec<u8>, bool) {
        self.rig.settle();
        (self.rig.script.take_output(line), !self.rig.is_open(line))
    }

    fn session_count(&self) -> usize {
        self.rig.desk.sessions.lock().unwrap().len()
    }

    fn push(&mut self, session: usize, payload: Vec<u8>) -> bool {
        self.rig.session(session).push_raw("onSim", payload).is_ok()
    }

    fn advance(&mut self, by_ms: u64) {
        // The clock advances at the first poll; nothing here waits for timers of the runtime.
        advance(Duration::from_millis(by_ms)).now_or_never();
        self.rig.settle();
    }

    fn handled(&self) -> Vec<u32> {
        self.handled.lock().unwrap().clone()
    }

    fn grace_ms(&self) -> u64 {
        u64::try_from(SIM_GRACE.as_millis()).unwrap()
    }

    fn is_tight(&self) -> bool {
        false
    }

    fn check(&self) -> Result<(), String> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn simulated_clients_of_a_shard_lose_nothing_and_get_nothing_twice() {
    let mut returns = 0;
    for seed in 0..60 {
        let report = World::new(seed, ShardGate::new(), None).run();
        returns += report.unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}"));
    }
    assert!(returns > 600, "clients returned only {returns} times");
}
