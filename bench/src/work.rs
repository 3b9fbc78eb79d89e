//! The loads. Each sends its messages through the engine, reads the processor time of the server, and returns a report.

pub mod broadcast;
pub mod churn;
pub mod detect;
pub mod echo;
pub mod idle;
pub mod members;
mod tour;
pub mod who;

// Processor time is read from `/proc`, which only Linux has.
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
