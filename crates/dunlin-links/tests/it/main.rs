//! Runs several nodes in one process, mostly with paused time and injected network faults.
#![cfg(test)]

mod identity;
mod links;
mod old_copies;
mod restored;
mod rig;
mod starts;
mod voters;
