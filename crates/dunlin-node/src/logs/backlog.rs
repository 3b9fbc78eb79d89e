//! The queue of log lines that are not written yet. Pure: the threads and locks are in `logs/writer.rs`.
//!
//! Invariants: lines are written in the order in which they were added. Each [`Source`] has a limit of its
//! own, so a flood from one drops no line of another. Each line is either written or counted in a report
//! about dropped lines, which follows the lines that were queued when the first was dropped. A flush ends
//! only when all lines from before it are written.

use std::collections::{BTreeMap, VecDeque};

/// Maximum number of queued non-audit lines. At up to 1 KiB each, they use at most 4 MiB.
pub(super) const LINES_MAX: usize = 4096;
/// Maximum number of queued audit lines per call site: enough for 16 full server API batches.
pub(super) const AUDIT_LINES_MAX: usize = 16_384;
/// Maximum length of a batched write. Linux pipes don't interleave writes of this size with other processes'
/// writes.
const BATCH_LEN_MAX: usize = 4096;

/// The origin of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// The call site of an audit line. Clients can trigger some call sites, such as those for logins.
    Audit(&'static str),
    Other,
}

/// Counts of dropped lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Dropped {
    pub(super) lines: u64,
    /// How many of `lines` were audit lines.
    pub(super) audit_lines: u64,
}

/// The queue, with the counters that flushes need.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// `None` is a placeholder for the next report.
    batches: VecDeque<Option<Batch>>,
    /// Number of queued lines by their source.
    queued: BTreeMap<Source, usize>,
    /// Lines dropped since the last report.
    dropped: Dropped,
    /// Whether a report placeholder is queued.
    has_report: bool,
    /// Number of batches and reports that were queued.
    added: u64,
    /// How many of them have been written.
    written: u64,
    /// Whether a flush timed out and nothing has been written since.
    is_stuck: bool,
}

/// Consecutive lines of one source, for one write.
#[derive(Debug)]
pub(super) struct Batch {
    source: Source,
    line_count: usize,
    pub(super) text: Vec<u8>,
}

/// The next thing to write.
#[derive(Debug)]
pub(super) enum Next {
    Lines(Batch),
    /// A report about dropped lines.
    Report(Dropped),
}

impl Backlog {
    /// Adds a line, or counts it as dropped if its source is over the limit.
    pub(super) fn add(&mut self, source: Source, line: &[u8]) {
        let queued = self.queued.entry(source).or_default();
        if *queued < if source == Source::Other { LINES_MAX } else { AUDIT_LINES_MAX } {
            *queued += 1;
            self.append(source, line);
        } else {
            self.count_dropped(source, 1);
        }
        if self.dropped.lines > 0 && !std::mem::replace(&mut self.has_report, true) {
            self.batches.push_back(None);
            self.added += 1;
        }
    }

    /// Appends a line to the last batch, or begins a new one.
    fn append(&mut self, source: Source, line: &[u8]) {
        match self.batches.back_mut() {
            Some(Some(last)) if last.source == source && last.text.len() + line.len() <= BATCH_LEN_MAX => {
                last.text.extend_from_slice(line);
                last.line_count += 1;
            }
            _ => {
                self.batches.push_back(Some(Batch { source, line_count: 1, text: line.into() }));
                self.added += 1;
            }
        }
    }

    fn count_dropped(&mut self, source: Source, line_count: usize) {
        self.dropped.lines += line_count as u64;
        if source != Source::Other {
            self.dropped.audit_lines += line_count as u64;
        }
    }

    /// Whether there is nothing to take.
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Takes the next thing to write. Call [`handle_written`](Self::handle_written) or
    /// [`handle_failed`](Self::handle_failed) afterwards.
    pub(super) fn take_next(&mut self) -> Option<Next> {
        let Some(batch) = self.batches.pop_front()? else {
            self.has_report = false;
            return Some(Next::Report(std::mem::take(&mut self.dropped)));
        };
        self.queued.entry(batch.source).and_modify(|queued| *queued -= batch.line_count);
        Some(Next::Lines(batch))
    }

    /// Marks the last entry taken as written.
    pub(super) fn handle_written(&mut self) {
        self.written += 1;
        self.is_stuck = false;
    }

    /// Marks the last entry taken as dropped. The report is deferred until the next line, since writing it
    /// now would fail too.
    pub(super) fn handle_failed(&mut self, failed: &Next) {
        match *failed {
            Next::Lines(Batch { source, line_count, .. }) => self.count_dropped(source, line_count),
            Next::Report(Dropped { lines, audit_lines }) => {
                self.dropped.lines += lines;
                self.dropped.audit_lines += audit_lines;
            }
        }
        self.handle_written();
    }

    /// Begins a flush, and returns the value of `written` at which it ends. Returns `None` if an earlier
    /// flush timed out and nothing was written since.
    pub(super) fn begin_flush(&self) -> Option<u64> {
        if self.is_stuck { None } else { Some(self.added) }
    }

    /// Whether the flush that ends at `until` is complete.
    pub(super) fn is_flushed(&self, until: u64) -> bool {
        self.written >= until
    }

    /// Records that a flush timed out.
    pub(super) fn give_up_flush(&mut self) {
        self.is_stuck = true;
    }
}

#[cfg(test)]
mod tests;
