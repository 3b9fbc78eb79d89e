//! Writes to stdout, which the reader may close early, as in `dunlin check-config --keys | head`.

use std::fmt;
use std::io::{self, Write as _, stdout};

use anyhow::Context as _;

/// Error context for writes to stdout. If the cause is a broken pipe, the command still counts as successful.
#[derive(Debug, Clone, Copy)]
pub struct OutputClosed;

impl fmt::Display for OutputClosed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cannot write to standard output")
    }
}

/// Prints text to standard output.
pub(crate) fn print_text(text: &str) -> anyhow::Result<()> {
    write!(stdout(), "{text}").and_then(|()| stdout().flush()).context(OutputClosed)
}

/// Whether a command ended only because of a broken stdout pipe, which is not a failure.
pub(super) fn is_reader_gone(error: &anyhow::Error) -> bool {
    let cause = error.root_cause().downcast_ref::<io::Error>();
    error.downcast_ref::<OutputClosed>().is_some()
        && cause.is_some_and(|cause| cause.kind() == io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_and_a_lost_connection_are_failures_and_a_reader_that_stopped_is_not() {
        let written = |kind: io::ErrorKind| Err::<(), _>(io::Error::from(kind)).context(OutputClosed);
        assert!(is_reader_gone(&written(io::ErrorKind::BrokenPipe).context("the command").unwrap_err()));
        assert!(!is_reader_gone(&written(io::ErrorKind::StorageFull).unwrap_err()));
        assert!(!is_reader_gone(&io::Error::from(io::ErrorKind::BrokenPipe).into()));
    }
}
