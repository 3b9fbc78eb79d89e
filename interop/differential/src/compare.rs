//! Runs schedules on both sides and finds the first difference.
//!
//! Digests are compared first; only a schedule whose digests differ is run again for its text, and made shorter.

use std::fmt;

use anyhow::Result;

use crate::generate::generate;
use crate::group;
use crate::record::{Counts, Record};
use crate::schedule::Schedule;
use crate::shrink::shrink;

/// How many schedules the other side has in advance. Their responses fit into a pipe, so neither side waits
/// for the other one to read.
const BATCH: u64 = 200;

/// How many equal lines are shown before a difference.
const CONTEXT_LINES: usize = 12;

/// How many lines are shown of each side from the difference on.
const DIFFERENT_LINES: usize = 8;

/// The side that is right.
pub(crate) trait Reference {
    /// Begins to run schedules. [`Reference::digest`] returns their digests, one after another.
    fn begin(&mut self, schedules: &[Schedule]) -> Result<()>;
    /// Digest of the next schedule that was begun.
    fn digest(&mut self) -> Result<u64>;
    /// Everything that was seen in a schedule, as text.
    fn trace(&mut self, schedule: &Schedule) -> Result<String>;
}

/// A schedule on which the sides differ.
#[derive(Debug)]
pub(crate) struct Difference {
    /// The schedule, as short as it could be made.
    pub(crate) schedule: Schedule,
    /// Seed of the original schedule, if it was generated.
    seed: Option<u64>,
    ours: String,
    expected: String,
}

/// Compares the schedules of these seeds. Returns the first difference, if any, and what was seen up to there.
///
/// # Errors
///
/// When the reference fails.
pub(crate) fn compare_seeds(
    reference: &mut impl Reference,
    seeds: std::ops::Range<u64>,
) -> Result<(Counts, Option<Difference>)> {
    let mut counts = Counts::default();
    let mut from = seeds.start;

    while from < seeds.end {
        let batch = from..seeds.end.min(from.saturating_add(BATCH));
        let schedules: Vec<Schedule> = batch.clone().map(generate).collect();
        reference.begin(&schedules)?;

        let run = |schedule| {
            let mut record = Record::default();
            group::run(schedule, &mut record);
            counts += record.counts;
            record.sum
        };
        let ours: Vec<u64> = schedules.iter().map(run).collect();

        let mut first = None;
        for ((seed, schedule), ours) in batch.clone().zip(schedules).zip(ours) {
            // Read every response, even after a difference.
            if reference.digest()? != ours && first.is_none() {
                first = Some((seed, schedule));
            }
        }

        if let Some((seed, schedule)) = first {
            let difference = explain(reference, schedule, Some(seed))?;
            return Ok((counts, difference));
        }
        from = batch.end;
    }
    Ok((counts, None))
}

/// Compares one schedule. Returns the difference, if any.
///
/// # Errors
///
/// When the reference fails.
pub(crate) fn compare_schedule(
    reference: &mut impl Reference,
    schedule: Schedule,
) -> Result<Option<Difference>> {
    if differs(reference, &schedule)? { explain(reference, schedule, None) } else { Ok(None) }
}

fn differs(reference: &mut impl Reference, schedule: &Schedule) -> Result<bool> {
    reference.begin(std::slice::from_ref(schedule))?;
    let mut ours = Record::default();
    group::run(schedule, &mut ours);
    Ok(reference.digest()? != ours.sum)
}

fn explain(
    reference: &mut impl Reference,
    schedule: Schedule,
    seed: Option<u64>,
) -> Result<Option<Difference>> {
    let schedule = shrink(schedule, &mut |schedule| differs(reference, schedule))?;
    let expected = reference.trace(&schedule)?;
    let mut ours = Record { text: Some(String::new()), ..Record::default() };
    group::run(&schedule, &mut ours);
    Ok(Some(Difference { schedule, seed, ours: ours.text.unwrap_or_default(), expected }))
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(seed) = self.seed {
            writeln!(
                f,
                "The schedule of seed {seed} shows a difference. The shortest schedule that shows one:\n"
            )?;
        }
        writeln!(f, "{}", self.schedule)?;

        // Comments are the reasons of panics, each in the words of its side.
        let lines = |text: &'_ str| -> Vec<String> { text.trim().lines().map(str::to_owned).collect() };
        let (ours, expected) = (lines(&self.ours), lines(&self.expected));
        let is_equal = |(ours, expected): &(&String, &String)| ours == expected || ours.starts_with('#');
        let equal = ours.iter().zip(&expected).take_while(is_equal).count();

        for line in ours.iter().take(equal).skip(equal.saturating_sub(CONTEXT_LINES)) {
            writeln!(f, "  {line}")?;
        }
        for line in expected.iter().skip(equal).take(DIFFERENT_LINES) {
            writeln!(f, "etcd   | {line}")?;
        }
        for line in ours.iter().skip(equal).take(DIFFERENT_LINES) {
            writeln!(f, "dunlin | {line}")?;
        }
        Ok(())
    }
}
