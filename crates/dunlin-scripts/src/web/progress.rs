//! [`Progress`]: decides at each tick whether a connection may keep waiting. It uses no clock or I/O.

use std::time::Duration;

use super::failure::Failure;
use super::limits::{REPLACED_TIME, RESTART_TIME, SILENT_STREAM_TIME, TAINTED_TIME, TICK};
use crate::node::Health;

#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) stage: Stage,
    /// Whether the app is waiting for more of the request's body.
    pub(super) awaits_upload: bool,
    /// Whether the client's socket is full.
    pub(super) is_write_blocked: bool,
    /// At the next tick, no byte will have moved for at least this long.
    quiet: Duration,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// Between two requests.
    #[default]
    Idle,
    /// The response has yet to begin.
    Requesting,
    Responding,
    /// The response is an event stream, which never ends by itself. Browsers reconnect if it does.
    Streaming,
}

/// All else that decides a connection's fate.
#[derive(Debug, Clone, Copy)]
pub(super) struct Conditions {
    pub(super) timeout: Duration,
    /// The request's process, if it has one.
    pub(super) process: Option<Health>,
    /// Whether the shard is shutting down.
    pub(super) is_draining: bool,
    /// Whether its time for running requests is over.
    pub(super) is_overdue: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Wait,
    /// The shard keeps an idle connection at less cost.
    GiveBack,
    EndStream,
    Fail(Failure),
}

impl Progress {
    /// Records that a body has advanced.
    pub(super) const fn advance(&mut self) {
        self.quiet = Duration::ZERO;
    }

    pub(super) const fn enter(&mut self, stage: Stage) {
        self.stage = stage;
        self.advance();
    }

    pub(super) fn handle_tick(&mut self, conditions: Conditions) -> Verdict {
        let verdict = self.judge(conditions);
        self.quiet += TICK;
        verdict
    }

    fn judge(&self, Conditions { timeout, process, is_draining, is_overdue }: Conditions) -> Verdict {
        if self.stage == Stage::Idle && !self.is_write_blocked {
            return if is_draining || self.quiet >= TICK { Verdict::GiveBack } else { Verdict::Wait };
        }

        let (retired_time, is_tainted) = match process {
            Some(Health::Retired { time, is_tainted }) => (Some(time), is_tainted),
            Some(Health::Serving) | None => (None, false),
        };
        if self.stage == Stage::Streaming && !self.is_write_blocked {
            let is_silent = self.quiet >= timeout.max(SILENT_STREAM_TIME);
            let is_over = is_draining || retired_time.is_some() || is_silent;
            return if is_over { Verdict::EndStream } else { Verdict::Wait };
        }
        if is_overdue {
            return Verdict::Fail(Failure::Shutdown);
        }
        if retired_time >= Some(REPLACED_TIME) {
            return Verdict::Fail(Failure::Replaced);
        }

        let (limit, failure) = if self.is_write_blocked || self.awaits_upload {
            (timeout, Failure::SlowClient)
        } else if process.is_none() {
            (timeout.min(RESTART_TIME), Failure::Unavailable)
        } else if is_tainted && retired_time >= Some(TAINTED_TIME) {
            (timeout.min(TAINTED_TIME), Failure::Interrupted)
        } else {
            (timeout, Failure::Timeout)
        };
        if self.quiet >= limit { Verdict::Fail(failure) } else { Verdict::Wait }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVING: Conditions = Conditions {
        timeout: Duration::from_secs(60),
        process: Some(Health::Serving),
        is_draining: false,
        is_overdue: false,
    };

    fn at(stage: Stage) -> Progress {
        Progress { stage, ..Progress::default() }
    }

    fn retired(seconds: u64, is_tainted: bool) -> Conditions {
        Conditions {
            process: Some(Health::Retired { time: Duration::from_secs(seconds), is_tainted }),
            ..SERVING
        }
    }

    /// Returns the first verdict within ten minutes that isn't to wait, and its second.
    fn outcome(mut progress: Progress, conditions: impl Fn(u64) -> Conditions) -> Option<(u64, Verdict)> {
        let mut verdicts = (0..600).map(|second| (second, progress.handle_tick(conditions(second))));
        verdicts.find(|(_, verdict)| *verdict != Verdict::Wait)
    }

    #[test]
    fn only_an_event_stream_may_be_silent_for_long() {
        assert_eq!(outcome(at(Stage::Idle), |_| SERVING), Some((1, Verdict::GiveBack)));
        for stage in [Stage::Requesting, Stage::Responding] {
            assert_eq!(outcome(at(stage), |_| SERVING), Some((60, Verdict::Fail(Failure::Timeout))));
        }
        assert_eq!(outcome(at(Stage::Streaming), |_| SERVING), None);
    }

    #[test]
    fn a_silent_event_stream_ends_in_case_its_client_has_vanished() {
        let silent = Progress { quiet: Duration::from_mins(14), ..at(Stage::Streaming) };
        assert_eq!(outcome(silent, |_| SERVING), Some((60, Verdict::EndStream)));
    }

    #[test]
    fn a_client_that_stops_reading_is_cut_off_in_every_stage() {
        for stage in [Stage::Idle, Stage::Requesting, Stage::Responding, Stage::Streaming] {
            let blocked = Progress { is_write_blocked: true, ..at(stage) };
            assert_eq!(outcome(blocked, |_| SERVING), Some((60, Verdict::Fail(Failure::SlowClient))));
        }
    }

    #[test]
    fn a_replaced_process_has_less_time_if_it_is_tainted() {
        let waiting = |is_tainted| outcome(at(Stage::Requesting), |second| retired(second, is_tainted));
        assert_eq!(waiting(false), Some((30, Verdict::Fail(Failure::Replaced))));
        assert_eq!(waiting(true), Some((5, Verdict::Fail(Failure::Interrupted))));

        let uploading = Progress { awaits_upload: true, ..at(Stage::Requesting) };
        assert_eq!(
            outcome(uploading, |second| retired(second, true)),
            Some((30, Verdict::Fail(Failure::Replaced)))
        );
    }

    #[test]
    fn an_event_stream_delays_neither_a_shutdown_nor_a_replacement() {
        for conditions in [Conditions { is_draining: true, ..SERVING }, retired(0, false)] {
            assert_eq!(outcome(at(Stage::Streaming), |_| conditions), Some((0, Verdict::EndStream)));
        }
    }

    #[test]
    fn a_request_waits_only_briefly_for_a_process() {
        let waiting = outcome(at(Stage::Requesting), |_| Conditions { process: None, ..SERVING });
        assert_eq!(waiting, Some((10, Verdict::Fail(Failure::Unavailable))));
    }
}
