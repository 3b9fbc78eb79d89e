//! A schedule: the settings of a group and the inputs that it gets, one after another, as text.
//!
//! Each line is a word and numbers; a word that ends in a colon is a setting. `interop/README.md` lists all of them. Every line may be
//! removed and every number changed, and what remains is a schedule: this is what `shrink.rs` uses.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Result, anyhow};

/// Settings of a group. One that a schedule does not name has its default, see [`Schedule::setting`].
pub(crate) const SETTINGS: [&str; 14] = [
    "seed",
    "voters",
    "election",
    "heartbeat",
    "pre-vote",
    "check-quorum",
    "lease",
    "message-bytes",
    "apply-bytes",
    "uncommitted-bytes",
    "inflight",
    "inflight-bytes",
    "no-forwarding",
    "step-down",
];

/// Inputs.
pub(crate) const VERBS: [&str; 21] = [
    "run",
    "slow",
    "tick-all",
    "tick",
    "propose",
    "deliver",
    "take",
    "write",
    "apply",
    "drop",
    "repeat",
    "cut",
    "change",
    "read",
    "compact",
    "restart",
    "campaign",
    "transfer",
    "unreachable",
    "snapshot-sent",
    "forget",
];

/// One input: a word of [`VERBS`] and its numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) verb: &'static str,
    pub(crate) args: Vec<u64>,
}

/// What one group goes through.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Schedule {
    pub(crate) settings: Vec<(&'static str, u64)>,
    pub(crate) steps: Vec<Step>,
}

impl Step {
    /// One number, 0 if the step has fewer.
    pub(crate) fn arg(&self, place: usize) -> u64 {
        self.args.get(place).copied().unwrap_or(0)
    }
}

impl Schedule {
    /// Value of a setting.
    pub(crate) fn setting(&self, name: &str, otherwise: u64) -> u64 {
        let set = self.settings.iter().find(|(set, _)| *set == name);
        set.map_or(otherwise, |(_, value)| *value)
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, value) in &self.settings {
            writeln!(f, "{name}: {value}")?;
        }
        for step in &self.steps {
            writeln!(f, "{step}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.verb)?;
        self.args.iter().try_for_each(|arg| write!(f, " {arg}"))
    }
}

impl FromStr for Schedule {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut schedule = Self::default();

        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            let mut words = line.split_whitespace();
            let word = words.next().unwrap_or_default();
            let args: Vec<u64> = words
                .map(str::parse)
                .collect::<Result<_, _>>()
                .with_context(|| format!("malformed numbers in {line:?}"))?;

            let known = |words: &[&'static str], word: &str| {
                let found = words.iter().find(|known| **known == word).copied();
                found.ok_or_else(|| anyhow!("unknown word in {line:?}"))
            };
            if let Some(name) = word.strip_suffix(':') {
                let value = args.first().with_context(|| format!("no value in {line:?}"))?;
                schedule.settings.push((known(&SETTINGS, name)?, *value));
            } else {
                schedule.steps.push(Step { verb: known(&VERBS, word)?, args });
            }
        }

        Ok(schedule)
    }
}
