//! Free addresses for processes that cannot listen on port 0 and report their port.

use std::net::SocketAddr;

use anyhow::{Context, Result};

/// Loopback addresses that stay reserved while this process runs.
///
/// # Errors
///
/// When the system has too few free ports.
pub(crate) fn free_addrs<const COUNT: usize>() -> Result<[SocketAddr; COUNT]> {
    let reserved = (0..COUNT).map(|_| dunlin_test_ports::reserve());
    let addrs: Vec<_> = reserved.collect::<Result<_, _>>().context("cannot reserve a port")?;
    Ok(std::array::from_fn(|index| addrs[index]))
}
