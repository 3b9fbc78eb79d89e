//! Typed and raw payloads and responses. For protobuf messages, see `proto.rs`.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::call::{Call, Reply};
use super::extract::Extract;
use super::origin::CallOrigin;
use super::parts::Needs;
use crate::error::Result;
use crate::room::due_call;
use crate::serializer::{
    BODY_CAPACITY, DeserializeError, FromPayload, RoundingCheck, SerializeError, SerializerKind, ToPayload,
    exact,
};

/// Extracts the payload with the service's serializer. Rejects a malformed payload with code 400.
///
/// # Examples
///
/// ```
/// use dunlin::{Msg, Result};
///
/// #[derive(serde::Deserialize)]
/// struct Greeting {
///     name: String,
/// }
///
/// async fn greet(Msg(greeting): Msg<Greeting>) -> Result<String> {
///     Ok(format!("hello, {}", greeting.name))
/// }
/// ```
#[doc(alias = "Payload", alias = "Body")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Msg<T>(pub T);

/// Raw bytes. Take it as an argument to read the payload undecoded, or return it to respond with bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Raw(pub Bytes);

impl<T: DeserializeOwned + Send> Extract for Msg<T> {
    const READS_BODY: bool = true;

    fn extract(call: &mut Call) -> Result<Self> {
        // Accept format 2 only in a room's own scheduled calls. Clients could use it to put NaN in any float.
        if exact::is_tagged(call.body()) && due_call(call.session()).is_some() {
            return Ok(Self(
                exact::read(call.body()).map_err(|error| DeserializeError::malformed("json", error))?,
            ));
        }

        // A timer may have been stored before its internal route switched to JSON.
        let entry = call.entry();
        let is_timer = entry.is_internal() && due_call(call.session()).is_some();
        let serializer = if is_timer { entry.timer_serializer() } else { entry.serializer() };
        let check = RoundingCheck::begin();
        let value = serializer.read(call.body())?;

        let is_from_client = matches!(call.origin(), CallOrigin::Client | CallOrigin::Forwarded);
        if is_from_client && matches!(serializer, SerializerKind::Json) {
            check.finish(call.body())?;
        }
        Ok(Self(value))
    }

    fn needs(needs: &mut Needs) {
        needs.payload::<T>();
        needs.payload_check = Some(check_scheduled::<T>);
    }
}

/// Checks that a route can decode the payload of a scheduled call.
pub(super) type PayloadCheck = fn(&SerializerKind, &[u8]) -> Result<()>;

fn check_scheduled<T: DeserializeOwned>(serializer: &SerializerKind, body: &[u8]) -> Result<()> {
    if exact::is_tagged(body) {
        exact::read::<T>(body).map_err(|error| DeserializeError::malformed("json", error))?;
    } else if let Err(error) = serializer.read::<T>(body) {
        // `serde_json` reports only a position, in a payload that the operator never sees.
        if matches!(serializer.for_serde(), SerializerKind::Json) {
            exact::Document::new(body, exact::DEPTH_MAX)
                .and_then(|document| document.read::<T>(&mut exact::Unread::default()))
                .map_err(|error| DeserializeError::malformed("json", error))?;
        }
        return Err(error.into());
    }
    Ok(())
}

impl Extract for Raw {
    const READS_BODY: bool = true;

    fn extract(call: &mut Call) -> Result<Self> {
        Ok(Self(call.take_body()))
    }

    fn needs(needs: &mut Needs) {
        needs.encoded_payload::<[u8]>();
    }
}

/// A value that a request handler can return: any `serde::Serialize` type, [`Proto`](super::Proto), [`Raw`]
/// or [`Reply`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the response to a request",
    label = "not a response",
    note = "derive `serde::Serialize` for it, or respond with `Proto<T>` or `Raw`"
)]
pub trait IntoReply {
    /// Serializes the value.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`](crate::Error) with code 500 if the value can't be serialized.
    fn into_reply(self, serializer: &SerializerKind) -> Result<Reply>;

    #[doc(hidden)] // Hidden because only the implementation for serde types overrides it.
    fn into_internal_reply(self, serializer: &SerializerKind) -> Result<Reply>
    where
        Self: Sized,
    {
        self.into_reply(serializer)
    }

    /// Declares the response's requirements, which are checked when the application is built.
    fn needs(needs: &mut Needs) {
        let _ = needs;
    }
}

impl<T: Serialize> IntoReply for T {
    fn into_reply(self, serializer: &SerializerKind) -> Result<Reply> {
        // A zero-sized response is the empty protobuf message, which has no bytes.
        if size_of::<T>() == 0 && serializer.is_protobuf() {
            return Ok(Reply::empty());
        }
        let mut body = Vec::with_capacity(BODY_CAPACITY);
        serializer.serialize(&self, &mut body)?;
        Ok(if serializer.is_text() { Reply::text(body) } else { Reply::raw(body) })
    }

    fn into_internal_reply(self, serializer: &SerializerKind) -> Result<Reply> {
        // Not every zero-sized type can be read from the empty message: an enum with one variant can't.
        if size_of::<T>() == 0 && serializer.is_protobuf() {
            return Ok(Reply::raw(self.to_payload(serializer)?));
        }
        self.into_reply(serializer.for_serde())
    }

    fn needs(needs: &mut Needs) {
        needs.reply::<T>();
    }
}

impl IntoReply for Raw {
    fn into_reply(self, _: &SerializerKind) -> Result<Reply> {
        Ok(Reply::raw(self.0))
    }

    fn needs(needs: &mut Needs) {
        needs.encoded_reply::<[u8]>();
    }
}

impl ToPayload for Raw {
    fn to_payload(&self, _: &SerializerKind) -> Result<Bytes, SerializeError> {
        Ok(self.0.clone())
    }
}

impl FromPayload for Raw {
    fn from_payload(body: &Bytes, _: &SerializerKind) -> Result<Self, DeserializeError> {
        Ok(Self(body.clone()))
    }
}

impl IntoReply for Reply {
    fn into_reply(self, _: &SerializerKind) -> Result<Reply> {
        Ok(self)
    }
}
