//! Raises the process's file descriptor limit, and preallocates the kernel's descriptor table.

use rustix::process::{Resource, getrlimit};

/// The most descriptors to preallocate. Each entry uses 8 bytes of kernel memory, so this is 2 MiB.
const RESERVED_MAX: u64 = 262_144;

/// Raises the file descriptor limit as far as possible, since each client uses one. Returns the new limit.
///
/// That's the hard limit, except on macOS, where it's "unlimited" and `kern.maxfilesperproc` applies instead.
pub(crate) fn raise_limit() -> Option<u64> {
    if let Err(error) = rlimit::increase_nofile_limit(u64::MAX) {
        tracing::warn!(%error, "cannot raise the file descriptor limit");
    }
    let descriptors_max = getrlimit(Resource::Nofile).current;
    tracing::debug!(?descriptors_max, "limit on descriptors");
    descriptors_max
}

/// Grows the kernel's descriptor table to fit `connections_max` clients.
///
/// Linux doubles the table when it's full. In a multithreaded process, `accept` then waits for an RCU grace
/// period, which stalls the shard for about 20 ms. The table never shrinks, so briefly opening one
/// high-numbered descriptor avoids these stalls.
pub(crate) fn reserve_table(connections_max: Option<usize>, descriptors_max: Option<u64>) {
    let connections_max = connections_max.and_then(|max| u64::try_from(max).ok()).unwrap_or(u64::MAX);
    let size = connections_max.min(descriptors_max.unwrap_or(u64::MAX)).min(RESERVED_MAX);
    let Ok(last) = i32::try_from(size.saturating_sub(1)) else { return };
    if let Err(error) = rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), last) {
        tracing::debug!(%error, "cannot reserve the table of descriptors");
    }
}
