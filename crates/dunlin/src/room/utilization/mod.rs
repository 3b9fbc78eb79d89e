//! How much of its CPU and memory a node uses, and which rooms it still admits.
//!
//! - `rule.rs` decides, from the estimates of `cpu.rs` and `memory.rs`. These three use no clock or I/O.
//! - `monitor.rs` feeds the rule, and shares it with placement, opening, loading and rebalancing.
//! - `system.rs`, `work.rs` and `external.rs` measure the process, the rooms' tasks and other processes.
//!
//! Invariant: an in-process node measures nothing, so tests on paused time stay deterministic.

mod cpu;
mod external;
mod memory;
mod monitor;
mod rule;
mod system;
#[cfg(test)]
mod tests;
mod work;

pub use self::external::ExternalUsage;
pub(super) use self::monitor::Ticket;
pub(crate) use self::monitor::{Interval, Monitor};
pub(crate) use self::rule::Pressure;
pub use self::rule::Utilization;
pub(super) use self::rule::{Activity, Priority, Shortage};
pub(super) use self::work::TaskTimer;
