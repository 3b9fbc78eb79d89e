//! The subset of etcd's messages that the registry needs. They are handwritten because compiling etcd's
//! `.proto` files requires protoc.
//!
//! The messages match `etcdserverpb` and `mvccpb` in versions 3.4 and later. Unused fields are omitted and
//! unknown fields are ignored, so newer servers work too. Integers are signed, as in etcd.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

/// The header of every response.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ResponseHeader {
    /// The revision of the store.
    #[prost(int64, tag = "3")]
    pub revision: i64,
}

/// `mvccpb.KeyValue`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Revision at which the key was created.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// Revision of the last change.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// Number of puts since the key was created; 0 for a deleted key.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// ID of the key's lease; 0 for none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// Reads keys.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RangeRequest {
    /// The key, or the start of the range.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// End of the range, exclusive. Empty for a single key, one zero byte for all following keys.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Maximum number of keys to return; 0 for no limit.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// Whether the member may respond from its local state, which can be stale.
    #[prost(bool, tag = "7")]
    pub serializable: bool,
}

/// The keys of a range.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RangeResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The keys, in order.
    #[prost(message, repeated, tag = "2")]
    pub kvs: Vec<KeyValue>,
    /// Whether the range has more keys than were returned.
    #[prost(bool, tag = "3")]
    pub more: bool,
}

/// Puts a key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutRequest {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// ID of the key's lease; 0 for none.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Whether to return the previous value.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
}

/// The result of a put.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The previous value, if it was requested.
    #[prost(message, optional, tag = "2")]
    pub prev_kv: Option<KeyValue>,
}

/// Deletes keys.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeleteRangeRequest {
    /// The key, or the start of the range.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// End of the range, as in [`RangeRequest`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
}

/// The result of a deletion.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeleteRangeResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Number of deleted keys.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
}

/// A transaction: executes one of two lists of operations.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TxnRequest {
    /// Conditions on keys.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// Operations to run if all conditions hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<RequestOp>,
    /// Operations to run otherwise.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<RequestOp>,
}

/// The result of a transaction.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TxnResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether all conditions held.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// The result of each operation.
    #[prost(message, repeated, tag = "3")]
    pub responses: Vec<ResponseOp>,
}

/// A condition on a key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Compare {
    /// How the actual value must compare to the given one.
    #[prost(enumeration = "CompareResult", tag = "1")]
    pub result: i32,
    /// The key property to compare.
    #[prost(enumeration = "CompareTarget", tag = "2")]
    pub target: i32,
    /// The key.
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    /// The value to compare against.
    #[prost(oneof = "TargetUnion", tags = "4, 5, 6, 7, 8")]
    pub target_union: Option<TargetUnion>,
}

/// How the actual value of a key compares to a given one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    /// Equal.
    Equal = 0,
    /// The actual value is greater.
    Greater = 1,
    /// The actual value is less.
    Less = 2,
    /// Not equal.
    NotEqual = 3,
}

/// The key property to compare.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum CompareTarget {
    /// Number of puts since it was created.
    Version = 0,
    /// Revision at which it was created.
    Create = 1,
    /// Revision of its last change.
    Mod = 2,
    /// The value.
    Value = 3,
    /// ID of its lease.
    Lease = 4,
}

/// The value that a key is compared with.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum TargetUnion {
    /// See [`CompareTarget::Version`].
    #[prost(int64, tag = "4")]
    Version(i64),
    /// See [`CompareTarget::Create`].
    #[prost(int64, tag = "5")]
    CreateRevision(i64),
    /// See [`CompareTarget::Mod`].
    #[prost(int64, tag = "6")]
    ModRevision(i64),
    /// See [`CompareTarget::Value`].
    #[prost(bytes = "bytes", tag = "7")]
    Value(Bytes),
    /// See [`CompareTarget::Lease`].
    #[prost(int64, tag = "8")]
    Lease(i64),
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RequestOp {
    /// The operation.
    #[prost(oneof = "RequestStep", tags = "1, 2, 3")]
    pub request: Option<RequestStep>,
}

/// The operation in a [`RequestOp`].
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum RequestStep {
    /// Reads keys.
    #[prost(message, tag = "1")]
    Range(RangeRequest),
    /// Puts a key.
    #[prost(message, tag = "2")]
    Put(PutRequest),
    /// Deletes keys.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeRequest),
}

/// The result of one operation of a transaction.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ResponseOp {
    /// The result.
    #[prost(oneof = "ResponseStep", tags = "1, 2, 3")]
    pub response: Option<ResponseStep>,
}

/// The result in a [`ResponseOp`].
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum ResponseStep {
    /// The keys of a range.
    #[prost(message, tag = "1")]
    Range(RangeResponse),
    /// The result of a put.
    #[prost(message, tag = "2")]
    Put(PutResponse),
    /// The result of a deletion.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeResponse),
}

/// Grants a lease.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LeaseGrantRequest {
    /// Time to live in seconds.
    #[prost(int64, tag = "1")]
    pub ttl: i64,
    /// ID of the lease; 0 to let the server choose one.
    #[prost(int64, tag = "2")]
    pub id: i64,
}

/// A lease after it was granted or renewed.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LeaseResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// ID of the lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// Remaining time to live in seconds; 0 for an unknown lease.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
}

/// Renews or revokes a lease.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LeaseRequest {
    /// ID of the lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// A response without a result.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct HeaderResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Starts a watch. This is the only message on its stream.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct WatchRequest {
    /// The watch.
    #[prost(message, optional, tag = "1")]
    pub create_request: Option<WatchCreateRequest>,
}

/// The keys and options of a watch.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WatchCreateRequest {
    /// The key, or the start of the range.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// End of the range, as in [`RangeRequest`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Revision of the first event; 0 for events from now on.
    #[prost(int64, tag = "3")]
    pub start_revision: i64,
    /// Whether the server periodically sends its revision when there are no events.
    #[prost(bool, tag = "4")]
    pub progress_notify: bool,
    /// Whether events may be split into several messages if they are too long for one.
    #[prost(bool, tag = "8")]
    pub fragment: bool,
}

/// A watch's events in order, or notice that it has ended.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WatchResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether the message confirms the start of the watch.
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// Whether the watch has ended.
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    /// The oldest revision with events, if the watch ended because it asked for older ones.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    /// Why the watch has ended.
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    /// Whether the next message continues this one.
    #[prost(bool, tag = "7")]
    pub fragment: bool,
    /// The events.
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
}

/// `mvccpb.Event`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Event {
    /// The kind of event.
    #[prost(enumeration = "EventType", tag = "1")]
    pub r#type: i32,
    /// The key after the event.
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
}

/// The kind of an [`Event`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum EventType {
    /// The key was put.
    Put = 0,
    /// The key was deleted, by a command or with its lease.
    Delete = 1,
}

/// The credentials of a user.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct AuthenticateRequest {
    /// Name of the user.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Password of the user.
    #[prost(string, tag = "2")]
    pub password: String,
}

impl std::fmt::Debug for AuthenticateRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuthenticateRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The result of a login.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct AuthenticateResponse {
    /// Token for later requests.
    #[prost(string, tag = "2")]
    pub token: String,
}

impl std::fmt::Debug for AuthenticateResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuthenticateResponse").finish_non_exhaustive()
    }
}

/// Asks a member for its status.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct StatusRequest {}

/// The status of a member.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StatusResponse {
    /// Size of its store on disk in bytes.
    #[prost(int64, tag = "3")]
    pub db_size: i64,
    /// The store's size quota. Always 0 from servers before 3.6, which don't report it.
    #[prost(int64, tag = "12")]
    pub db_size_quota: i64,
}
