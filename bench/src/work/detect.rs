//! Detection: a client sends requests at a constant rate while its backend is killed or paused.
//!
//! The time from the signal to the first response of another backend is measured. Every request counts: with a response, with an error, or as lost. If a gate
//! never uses another backend, the report has no time.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::who;
use crate::dialect::{Outbox, request_id};
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;
use crate::report::Report;

/// Time without a response after which the remaining requests count as lost: longer than the detection of a paused node.
const SILENCE: Duration = Duration::from_secs(3);

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct DetectPlan {
    /// What happens to the backend.
    #[arg(long, value_enum)]
    pub fate: Fate,
    /// Time between requests.
    #[arg(long, default_value_t = 10)]
    pub period_ms: u64,
    /// Duration of the requests before the signal, and after the first response of another backend.
    #[arg(long, default_value_t = 500)]
    pub calm_ms: u64,
    /// Timeout for a response from another backend.
    #[arg(long, default_value_t = 30_000)]
    pub give_up_ms: u64,
}

/// What happens to the backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Fate {
    /// SIGKILL: the kernel closes its connections.
    Killed,
    /// SIGSTOP: its connections stay open.
    Frozen,
}

/// Runs the load and returns the report. One of `backends` is killed or paused.
///
/// # Errors
///
/// When the connection cannot be opened or is closed, or no backend responds before the signal.
pub fn run(engine: &mut Engine, backends: &[u32], plan: DetectPlan) -> Result<Report> {
    ensure!(plan.period_ms > 0 && plan.give_up_ms / plan.period_ms < 10_000, "request ids would come twice");
    let [period, calm, give_up] = [plan.period_ms, plan.calm_ms, plan.give_up_ms].map(Duration::from_millis);

    engine.open(1)?;
    let mut asking = Asking::default();
    let mut pace = Pace { next_at: Instant::now(), period };
    pace.ask_until(engine, &mut asking, Instant::now() + calm, |_| false)?;

    let victim = asking.last_pid.context("no backend responds")?;
    ensure!(backends.contains(&victim), "process {victim} answers, but is not a backend");
    let pid = i32::try_from(victim).ok().and_then(Pid::from_raw).context("no process id")?;

    let begin = Instant::now();
    asking.victim = Some(victim);
    kill_process(pid, plan.fate.signal()).context("the backend cannot be sent a signal")?;
    pace.ask_until(engine, &mut asking, begin + give_up, |asking| asking.other_at.is_some())?;
    if asking.other_at.is_some() {
        pace.ask_until(engine, &mut asking, Instant::now() + calm, |_| false)?;
    }

    drain(engine, &mut asking)?;
    Ok(Report {
        connections: Some(engine.open_count()),
        failed: engine.failed_count(),
        ops: Some(asking.asked),
        lost: Some(u64::try_from(asking.waiting.len())?),
        wrong: Some(asking.wrong),
        refused: Some(asking.rejected),
        detect_ms: asking.other_at.map(|other| other.saturating_duration_since(begin).as_secs_f64() * 1000.0),
        ..Report::default()
    })
}

impl Fate {
    const fn signal(self) -> Signal {
        match self {
            Self::Killed => Signal::KILL,
            Self::Frozen => Signal::STOP,
        }
    }
}

/// Waits for the remaining responses.
fn drain(engine: &mut Engine, asking: &mut Asking) -> Result<()> {
    let mut last_progress = (asking.waiting.len(), Instant::now());
    while !asking.waiting.is_empty() && last_progress.1.elapsed() < SILENCE {
        engine.turn(asking, Duration::from_millis(50))?;
        if asking.waiting.len() != last_progress.0 {
            last_progress = (asking.waiting.len(), Instant::now());
        }
    }
    Ok(())
}

/// Time of the next request, which does not depend on responses.
#[derive(Debug)]
struct Pace {
    next_at: Instant,
    period: Duration,
}

impl Pace {
    fn ask_until(
        &mut self,
        engine: &mut Engine,
        asking: &mut Asking,
        end: Instant,
        is_enough: impl Fn(&Asking) -> bool,
    ) -> Result<()> {
        while Instant::now() < end && !is_enough(asking) {
            while self.next_at <= Instant::now() {
                self.next_at += self.period;
                engine.send(0, |out| asking.ask(out));
            }
            ensure!(engine.open_count() == 1, "the gate closed the connection");
            engine.turn(asking, self.next_at.saturating_duration_since(Instant::now()))?;
        }
        Ok(())
    }
}

/// The requests of one client.
#[derive(Debug, Default)]
struct Asking {
    asked: u64,
    /// Ids of requests without a response.
    waiting: BTreeSet<u64>,
    rejected: u64,
    wrong: u64,
    /// Process id in the last response.
    last_pid: Option<u32>,
    /// Process id of the backend that got the signal.
    victim: Option<u32>,
    /// Time of the first response of another backend after that.
    other_at: Option<Instant>,
}

impl Asking {
    fn ask(&mut self, out: &mut Outbox<'_>) {
        self.asked += 1;
        self.waiting.insert(request_id(self.asked));
        out.put_request(self.asked, who::ROUTE, b"{}");
    }
}

impl Job for Asking {
    fn packet(&mut self, _conn: usize, packet: Inbound<'_>, now: Instant, _out: &mut Outbox<'_>) {
        let Inbound::Reply { id, body } = packet else {
            self.wrong += 1;
            return;
        };
        if !self.waiting.remove(&id) {
            self.wrong += 1;
            return;
        }
        let Some(pid) = who::pid_of(body) else {
            self.rejected += 1;
            return;
        };
        self.last_pid = Some(pid);
        if self.victim.is_some_and(|victim| victim != pid) {
            self.other_at.get_or_insert(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dialect::{Dialect, Transport};

    fn asked(count: u64) -> Asking {
        let mut asking = Asking { victim: Some(7), ..Asking::default() };
        with_outbox(|out| (0..count).for_each(|_| asking.ask(out)));
        asking
    }

    fn with_outbox(act: impl FnOnce(&mut Outbox<'_>)) {
        let dialect = Dialect { transport: Transport::Tcp, is_raw: false };
        act(&mut Outbox { dialect, bytes: &mut Vec::new() });
    }

    fn handle_response(asking: &mut Asking, sequence: u64, body: &[u8]) {
        let packet = Inbound::Reply { id: request_id(sequence), body };
        with_outbox(|out| asking.packet(0, packet, Instant::now(), out));
    }

    #[test]
    fn only_a_response_of_another_backend_is_the_end_of_the_search() {
        let mut asking = asked(3);
        handle_response(&mut asking, 1, b"7");
        handle_response(&mut asking, 2, br#"{"code":503}"#);
        assert!(asking.other_at.is_none());
        handle_response(&mut asking, 3, b"8");
        assert!(asking.other_at.is_some());
        assert_eq!((asking.rejected, asking.wrong, asking.waiting.len()), (1, 0, 0));
    }

    #[test]
    fn response_without_a_request_is_wrong() {
        let mut asking = asked(2);
        handle_response(&mut asking, 1, b"7");
        handle_response(&mut asking, 1, b"7");
        assert_eq!((asking.wrong, asking.waiting.len()), (1, 1));
    }
}
