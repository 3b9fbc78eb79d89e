//! Runtime support for the code that `dunlin-macros` generates. Not part of the public API.
#![doc(hidden)] // Hidden because only code that our macros generate uses it.

use std::hash::{BuildHasher, Hash};
use std::sync::LazyLock;

use serde::Serialize;

pub use super::closure::one_reads_the_body;
pub use super::mount::{ask, service_of};
pub use super::output::finish_notify;
#[cfg(feature = "schema")]
pub use super::probe::{
    AsArgument, AsBody, AsOutput, AsValue, ImplTrait, Known, KnownErrors, Probe, Unknown, UnknownErrors,
};
pub use super::start::{RouteFn, route_fn};
use crate::context::{CallOptions, Cluster};
use crate::error::Error;
pub use crate::room::{
    EncodeFn, KeyField, PartKey, PartValue, RoomTarget, VersionFn, admit, copy_call, deferral, encode_value,
    hash_version, in_room, room_of_part,
};
use crate::serializer::{FromPayload, SerializerKind, ToPayload};

/// Expands to the given type declarations only if this crate's `schema` feature is enabled.
#[cfg(feature = "schema")]
#[doc(hidden)] // Hidden because only code that our macros generate uses it.
#[macro_export]
macro_rules! __with_schema {
    ($($statements:tt)*) => {{
        #[allow(unused_imports, reason = "the types decide which traits are used")]
        use $crate::service::codegen::{Known as _, KnownErrors as _, Unknown as _, UnknownErrors as _};
        $($statements)*
    }};
}

#[cfg(not(feature = "schema"))]
#[doc(hidden)] // Hidden because only code that our macros generate uses it.
#[macro_export]
macro_rules! __with_schema {
    ($($statements:tt)*) => {};
}

/// Builds an error's details from its fields. A field that JSON can't represent becomes `null`.
pub fn error_details(fields: &[(&str, &dyn ErrorField)]) -> serde_json::Map<String, serde_json::Value> {
    fields.iter().map(|(name, field)| ((*name).to_owned(), field.to_json())).collect()
}

/// A field of an [`ApiError`](crate::ApiError).
#[diagnostic::on_unimplemented(message = "`{Self}` is sent to the client, so it needs `serde::Serialize`")]
pub trait ErrorField {
    fn to_json(&self) -> serde_json::Value;
}

impl<T: Serialize> ErrorField for T {
    fn to_json(&self) -> serde_json::Value {
        crate::serializer::to_value(self).unwrap_or_default()
    }
}

/// What a typed client calls: a service, or one of its rooms.
pub trait Callee {
    fn target(&self) -> (&Cluster, CallOptions);
}

impl Callee for Cluster {
    fn target(&self) -> (&Cluster, CallOptions) {
        (self, CallOptions::default())
    }
}

/// Calls a service that has its own serializer, which only the typed client may know on this node.
///
/// # Errors
///
/// Same as [`Cluster::call`].
///
/// # Cancel safety
///
/// Same as [`Cluster::call`].
pub async fn call_service<T: FromPayload>(
    callee: &impl Callee,
    route: &str,
    body: &(impl ToPayload + ?Sized),
    serializer: SerializerKind,
) -> Result<T, Error> {
    let (cluster, options) = callee.target();
    cluster.call_typed(route, body, &options, Some(&serializer)).await
}

/// Returns an event's coalescing key. It includes the route, because a client's events share one queue.
pub fn coalesce_key(route: &'static str, key: impl Hash) -> u64 {
    static SEED: LazyLock<foldhash::quality::RandomState> =
        LazyLock::new(foldhash::quality::RandomState::default);
    SEED.hash_one((route, key))
}

/// Appends a protobuf event to `out`.
///
/// # Errors
///
/// Never fails. It returns a `Result` to match the serializers.
#[cfg(feature = "protobuf")]
pub fn encode_proto<T: prost::Message>(
    event: &T,
    out: &mut Vec<u8>,
) -> Result<(), crate::serializer::SerializeError> {
    out.extend_from_slice(&event.encode_to_vec());
    Ok(())
}
