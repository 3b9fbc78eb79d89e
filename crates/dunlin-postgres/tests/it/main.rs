//! Tests of the store that start their own servers. `.ci/run postgres` runs them.

// They find the processes of a server in `/proc`.
#[cfg(target_os = "linux")]
#[expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stderr,
    reason = "a failed test panics, and shows the log of its server"
)]
mod with_postgres;
