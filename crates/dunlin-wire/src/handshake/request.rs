//! The client's handshake request.

use std::fmt;

use serde_json::Value;

use super::HandshakeError;
use super::fields::{Fields, ObjectWriter, copy, into_object, parse_object, take, take_text, take_texts};
use crate::resume::WithoutToken;

/// Body of a client's handshake packet.
#[derive(Clone, PartialEq, Default)]
pub struct HandshakeRequest {
    /// Description of the client library.
    pub sys: ClientSys,
    /// Application data; `null` if there is none.
    pub user: Value,
}

/// Omits `user`, because clients send tokens and passwords in it.
impl fmt::Debug for HandshakeRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandshakeRequest").field("sys", &self.sys).finish_non_exhaustive()
    }
}

/// Description of a client library. Every field is optional; a field of an unexpected type is kept in
/// `other`.
#[derive(Clone, PartialEq, Default)]
pub struct ClientSys {
    /// `type`: name of the library, such as `js-websocket`.
    pub kind: Option<String>,
    /// `version`: version of the library.
    pub version: Option<String>,
    /// `rsa`: public key of a pomelo client.
    pub rsa: Option<Value>,
    /// `protoVersion`: version of the protobuf descriptors that a pomelo client has stored.
    pub proto_version: Option<Value>,
    /// `dictVersion`: version of the dictionary that a pomelo client has stored.
    pub dict_version: Option<Value>,
    /// `platform` of a pitaya client.
    pub platform: Option<String>,
    /// A pitaya client's `libVersion`, which identifies it as pitaya.
    pub lib_version: Option<String>,
    /// `clientBuildNumber` of a pitaya client.
    pub client_build_number: Option<String>,
    /// `clientVersion` of a pitaya client.
    pub client_version: Option<String>,
    /// `caps`: capabilities beyond the common protocol, such as [`super::CAP_ERROR`].
    pub caps: Vec<String>,
    /// All other fields.
    pub other: serde_json::Map<String, Value>,
}

/// Omits the secret resume token.
impl fmt::Debug for ClientSys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientSys")
            .field("kind", &self.kind)
            .field("version", &self.version)
            .field("rsa", &self.rsa)
            .field("proto_version", &self.proto_version)
            .field("dict_version", &self.dict_version)
            .field("platform", &self.platform)
            .field("lib_version", &self.lib_version)
            .field("client_build_number", &self.client_build_number)
            .field("client_version", &self.client_version)
            .field("caps", &self.caps)
            .field("other", &WithoutToken(&self.other))
            .finish()
    }
}

impl HandshakeRequest {
    /// Parses the body of a handshake packet. An empty body, `{}` and missing fields are valid; text may be
    /// CESU-8.
    ///
    /// The parsed values use several times as much memory as the body, so the caller must limit the body's
    /// size.
    ///
    /// # Errors
    ///
    /// [`HandshakeError`] if the body is not JSON, or the body or its field `sys` is not an object.
    pub fn parse(body: &[u8]) -> Result<Self, HandshakeError> {
        let mut fields = parse_object(body)?;
        let sys = into_object(fields.remove("sys").unwrap_or_default(), "sys")?;
        Ok(Self { sys: ClientSys::from_fields(sys), user: fields.remove("user").unwrap_or_default() })
    }

    /// Appends the encoded body to `out`, with keys sorted and unset fields omitted.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let other = Fields::new();
        let mut object = ObjectWriter::new(&other);
        object.put_object("sys", Some(self.sys.to_object()));
        let user = if self.user.is_null() { None } else { Some(self.user.clone()) };
        object.put("user", user);
        object.write(out, &mut copy);
    }
}

impl ClientSys {
    fn from_fields(mut fields: Fields) -> Self {
        Self {
            kind: take_text(&mut fields, "type"),
            version: take_text(&mut fields, "version"),
            rsa: take(&mut fields, "rsa"),
            proto_version: take(&mut fields, "protoVersion"),
            dict_version: take(&mut fields, "dictVersion"),
            platform: take_text(&mut fields, "platform"),
            lib_version: take_text(&mut fields, "libVersion"),
            client_build_number: take_text(&mut fields, "clientBuildNumber"),
            client_version: take_text(&mut fields, "clientVersion"),
            caps: take_texts(&mut fields, "caps"),
            other: fields,
        }
    }

    fn to_object(&self) -> ObjectWriter<'_> {
        let mut object = ObjectWriter::new(&self.other);
        object.put("type", self.kind.as_deref());
        object.put("version", self.version.as_deref());
        object.put("rsa", self.rsa.clone());
        object.put("protoVersion", self.proto_version.clone());
        object.put("dictVersion", self.dict_version.clone());
        object.put("platform", self.platform.as_deref());
        object.put("libVersion", self.lib_version.as_deref());
        object.put("clientBuildNumber", self.client_build_number.as_deref());
        object.put("clientVersion", self.client_version.as_deref());
        object.put_texts("caps", &self.caps);
        object
    }
}
