//! Tests members and groups through the public API. `docs/behaviours.md` lists the tests by topic.
#![cfg(test)]

mod elections;
mod flow;
mod founding;
mod group;
mod members;
mod messages;
mod random;
mod reads;
mod rejections;
mod replicas;
mod replication;
mod snapshots;
mod transfers;
mod writes;
