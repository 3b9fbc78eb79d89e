//! Protobuf messages as payloads and responses.

use std::borrow::Cow;

use bytes::Bytes;

use super::call::{Call, Reply};
use super::extract::Extract;
use super::parts::Needs;
use super::payload::IntoReply;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::serializer::{DeserializeError, FromPayload, SerializeError, SerializerKind, ToPayload};

/// A protobuf message. Take it as an argument to decode the payload, or return it as the response. It works
/// with any serializer, and requires the `protobuf` feature, which is enabled by default.
///
/// Server-side calls, room timers and the test client also accept and return it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Proto<T>(pub T);

impl<T: prost::Message + Default> Extract for Proto<T> {
    const READS_BODY: bool = true;

    fn extract(call: &mut Call) -> Result<Self> {
        let malformed =
            |error| Error::bad_request(format!("the payload cannot be read as protobuf: {error}"));
        T::decode(call.take_body()).map(Self).map_err(malformed)
    }

    fn needs(needs: &mut Needs) {
        needs.encoded_payload::<T>();
        needs.payload_check = Some(check_scheduled::<T>);
    }
}

fn check_scheduled<T: prost::Message + Default>(serializer: &SerializerKind, body: &[u8]) -> Result<()> {
    // Under other serializers, older releases stored such timers unchecked, and their rooms must still open.
    if serializer.is_protobuf() {
        T::decode(body).map_err(|error| DeserializeError::malformed("protobuf", error))?;
    }
    Ok(())
}

impl<T: prost::Message> IntoReply for Proto<T> {
    fn into_reply(self, _: &SerializerKind) -> Result<Reply> {
        Ok(Reply::raw(self.0.encode_to_vec()))
    }

    fn needs(needs: &mut Needs) {
        needs.encoded_reply::<T>();
    }
}

impl<T: prost::Message> ToPayload for Proto<T> {
    fn to_payload(&self, _: &SerializerKind) -> Result<Bytes, SerializeError> {
        Ok(self.0.encode_to_vec().into())
    }
}

impl<T: prost::Message + Default> FromPayload for Proto<T> {
    fn from_payload(body: &Bytes, _: &SerializerKind) -> Result<Self, DeserializeError> {
        T::decode(body.clone()).map(Self).map_err(|error| DeserializeError::malformed("protobuf", error))
    }
}

/// Lets a test [expect](crate::LocalClient::expect) a protobuf event.
#[diagnostic::do_not_recommend]
impl<E: Event> Event for Proto<E> {
    const ROUTE: &'static str = E::ROUTE;
    const IS_BINARY: bool = E::IS_BINARY;

    fn push_route(&self) -> Cow<'static, str> {
        self.0.push_route()
    }

    fn encode(&self, serializer: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        self.0.encode(serializer, out)
    }

    fn coalesce_key(&self) -> Option<u64> {
        self.0.coalesce_key()
    }
}
