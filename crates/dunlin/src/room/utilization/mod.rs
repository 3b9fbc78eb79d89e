//! How much of its CPU and memory a node uses, and which rooms it still admits.
//!
//! - `rule.rs` decides, from the estimates of `cpu.rs`, `memory.rs` and `slow_start.rs`, and from the slow
//!   rooms that `slow.rs` finds. These five use no clock or I/O.
//! - `monitor.rs` feeds the rule, and shares it with placement, opening, loading and rebalancing.
//! - `limits.rs` finds the cores and the memory that the node may use.
//! - `system.rs`, `work.rs` and `external.rs` measure the process, the rooms' tasks and other processes.
//!   `meter.rs` turns their readings into the rule's samples.
//!
//! Invariant: an in-process node measures nothing, so tests on paused time stay deterministic.

mod cpu;
mod external;
mod limits;
mod memory;
mod meter;
mod monitor;
mod rule;
mod slow;
mod slow_start;
mod system;
#[cfg(test)]
mod tests;
mod work;

pub use self::external::ExternalUsage;
pub(crate) use self::limits::DeclaredLimits;
pub(crate) use self::meter::Interval;
pub(crate) use self::monitor::Monitor;
pub(super) use self::monitor::Ticket;
pub use self::rule::Utilization;
pub(super) use self::rule::{Activity, Priority, Shortage};
pub(crate) use self::rule::{FULL, Pressure, Reserve};
pub(super) use self::slow::{LONG_RUN, SlowRoom, Threads};
pub(super) use self::work::TaskTimer;
