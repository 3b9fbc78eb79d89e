//! Sums a Callgrind profile that was written without compression. Work in and below libfaketime is left out.

use anyhow::{Context, Result, ensure};

/// Runs once for each input, because acknowledgments bypass layers. It's a virtual call, so never inlined.
pub(super) const INPUT_FUNCTION: &str =
    "<dunlin::service::meter::Metered as dunlin::service::layer::Layered>::start";
const ALLOCATING_FUNCTIONS: [&str; 4] = ["malloc", "calloc", "realloc", "posix_memalign"];
/// The columns that follow a line number. Callgrind omits trailing zeros.
const EVENTS: &str = "events: Ir Dr Dw I1mr D1mr D1mw ILmr DLmr DLmw";

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Profile {
    pub(super) inputs: u64,
    pub(super) instructions: u64,
    /// Of instructions, reads and writes together.
    pub(super) l1_misses: u64,
    pub(super) l2_misses: u64,
    pub(super) allocations: u64,
}

impl Profile {
    pub(super) fn parse(text: &str) -> Result<Self> {
        ensure!(text.lines().any(|line| line.trim_end() == EVENTS), "the profile lacks the line {EVENTS:?}");

        let mut total = Self::default();
        let mut clock = Self::default();
        let mut callee = "";
        // A call names its callee's library only if that differs from the caller's.
        let mut enters_clock = false;

        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            match line.split_once('=') {
                Some(("cob", library)) => enters_clock = library.contains("libfaketime"),
                // A suffix such as `'2` is the depth of a recursion.
                Some(("cfn", function)) => callee = function.split('\'').next().unwrap_or(function),
                Some(("calls", calls)) => {
                    total.add_calls(callee, calls)?;
                    let inclusive = lines.next().context("the profile ends within a call")?;
                    if std::mem::take(&mut enters_clock) {
                        clock.add_costs(inclusive)?;
                    }
                }
                None if line.starts_with(|first: char| first.is_ascii_digit()) => total.add_costs(line)?,
                _ => {}
            }
        }

        total.instructions -= clock.instructions;
        total.l1_misses -= clock.l1_misses;
        total.l2_misses -= clock.l2_misses;
        Ok(total)
    }

    fn add_calls(&mut self, callee: &str, line: &str) -> Result<()> {
        let count = *numbers(line)?.first().context("the profile has a call without a count")?;
        if callee == INPUT_FUNCTION {
            self.inputs += count;
        } else if ALLOCATING_FUNCTIONS.contains(&callee) {
            self.allocations += count;
        }
        Ok(())
    }

    fn add_costs(&mut self, line: &str) -> Result<()> {
        for (event, count) in EVENTS.split(' ').zip(numbers(line)?) {
            match event {
                "Ir" => self.instructions += count,
                "I1mr" | "D1mr" | "D1mw" => self.l1_misses += count,
                "ILmr" | "DLmr" | "DLmw" => self.l2_misses += count,
                _ => {}
            }
        }
        Ok(())
    }
}

fn numbers(line: &str) -> Result<Vec<u64>> {
    let numbers: Result<_, _> = line.split_whitespace().map(str::parse).collect();
    numbers.with_context(|| format!("cannot parse {line:?} in the profile"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_callee_counts_once_and_the_fake_clock_not_at_all() {
        let text = [
            EVENTS,
            "ob=edge\nfn=main\n7 100 50 50 1 2 3 1 1",
            "cob=libfaketime.so.1\ncfn=clock_gettime\ncalls=9 0\n7 900 0 0 9 0 0 9",
            &format!("cfn={INPUT_FUNCTION}'2\ncalls=2 0\n7 20"),
            "cob=libc.so.6\ncfn=malloc\ncalls=3 0\n7 3",
            &format!("fn={INPUT_FUNCTION}'2\n0 20"),
            "ob=libfaketime.so.1\nfn=clock_gettime\n0 900 0 0 9 0 0 9",
            "ob=libc.so.6\nfn=malloc\n0 3",
            "totals: 1023",
        ];

        let expected = Profile { inputs: 2, instructions: 123, l1_misses: 6, l2_misses: 2, allocations: 3 };
        assert_eq!(Profile::parse(&text.join("\n")).unwrap(), expected);
        assert!(Profile::parse("events: Ir\n7 100").is_err(), "the caches were not simulated");
    }
}
