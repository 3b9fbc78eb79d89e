//! Stores `Some(None)` and `Some(())`, which MessagePack would turn into `None`.
//!
//! Such a value is written as a *mark*: a 4-byte extension whose type is the number of `Some`s around the
//! nil, and whose data is [`NAME`]. All other values keep their encoding. rmp-serde has no such option, so
//! `marks/write.rs` and `marks/read.rs` wrap its serializer and its deserializer.

mod read;
mod write;

pub(super) use self::read::decode;
pub(super) use self::write::{Adapted, BLOCKS, MARKS};

/// The data of a mark.
const NAME: [u8; 4] = *b"Some";
