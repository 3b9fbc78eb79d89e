//! Several nodes in one process, most of them over a network with faults and with paused time.
#![cfg(test)]

mod identity;
mod links;
mod old_copies;
mod restored;
mod rig;
mod starts;
mod voters;
