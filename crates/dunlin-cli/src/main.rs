//! The `dunlin` binary.

use std::process::ExitCode;

// It only enables features, so Cargo would warn of an unused dependency.
#[cfg(feature = "quick-start")]
use dunlin_test_features as _;

/// musl's allocator uses a single lock for all threads.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    dunlin_cli::main()
}
