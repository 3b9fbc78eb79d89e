//! Frames for call keys. A key is a hash of the service and the application's key.

use prost::Message;

/// A request to hold a key, unless another node already holds it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ClaimKey {
    /// The claim ID, echoed in the response.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The sender's view.
    #[prost(uint64, tag = "2")]
    pub view: u64,
    /// The key.
    #[prost(fixed64, tag = "3")]
    pub key: u64,
}

/// The response to [`ClaimKey`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct KeyClaimed {
    /// The claim ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The view in which the claim was made.
    #[prost(uint64, tag = "2")]
    pub view: u64,
    /// The key.
    #[prost(fixed64, tag = "3")]
    pub key: u64,
    /// The result, as a [`KeyStatus`].
    #[prost(enumeration = "KeyStatus", tag = "4")]
    pub status: i32,
    /// The ID of the key's holder.
    #[prost(fixed64, tag = "5")]
    pub node: u64,
}

/// The status in [`KeyClaimed`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum KeyStatus {
    /// A node holds the key.
    Kept = 0,
    /// The key's holder is unreachable.
    Unreached = 1,
    /// The claim's receiver cannot decide yet.
    Later = 2,
}

/// A list of keys and their holder.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Keys {
    /// The sender's view.
    #[prost(uint64, tag = "1")]
    pub view: u64,
    /// The keys.
    #[prost(fixed64, repeated, tag = "2")]
    pub keys: Vec<u64>,
    /// The holder, as a [`KeysState`].
    #[prost(enumeration = "KeysState", tag = "3")]
    pub state: i32,
    /// Whether this completes the list of the sender's keys in the receiver's partitions.
    #[prost(bool, tag = "4")]
    pub is_last: bool,
}

/// The state in [`Keys`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum KeysState {
    /// The sender holds the keys.
    Kept = 0,
    /// The sender has released them.
    Released = 1,
    /// Another node holds them, so the receiver must release them.
    Lost = 2,
}
