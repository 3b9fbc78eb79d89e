//! The server's handshake response.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde_json::Value;

use super::HandshakeError;
use super::fields::{
    Fields, ObjectWriter, copy, into_object, parse_object, take, take_bool, take_text, take_texts, take_with,
};
use crate::compress::inflate;
use crate::limits::PACKET_BODY_LEN_MAX;
use crate::resume::WithoutToken;

/// First byte of a zlib stream. No JSON begins with it.
const ZLIB_LEAD: u8 = 0x78;

/// Body of a server's handshake packet.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HandshakeResponse {
    /// 200 accepts the client. Known rejection codes are 400 (pitaya), 500, and 501 for an outdated client
    /// (pomelo).
    pub code: u16,
    /// The server's description; usually absent from a rejection.
    pub sys: Option<ServerSys>,
    /// Application data.
    pub user: Option<Value>,
    /// A human-readable rejection reason.
    pub message: Option<String>,
}

/// Description of a server. Every field is optional; a field of an unexpected type is kept in `other`.
#[derive(Clone, PartialEq, Default)]
pub struct ServerSys {
    /// `heartbeat`: seconds between heartbeats, at least 1. Heartbeats are disabled if it is unset. Encoded
    /// as an integer, because some clients reject anything else, and some turn heartbeats off below 1.
    pub heartbeat: Option<u32>,
    /// `servertime`: seconds since 1970.
    pub servertime: Option<u64>,
    /// `dict`: codes of route names.
    pub dict: Option<BTreeMap<String, u16>>,
    /// `routeToCode`: the same, as in pomelo.
    pub route_to_code: Option<BTreeMap<String, u16>>,
    /// `codeToRoute`: route names of codes, as in pomelo.
    pub code_to_route: Option<BTreeMap<u16, String>>,
    /// `dictVersion`: version of the dictionary in pomelo, such as
    /// [`RouteDictionary::version`](crate::RouteDictionary::version).
    pub dict_version: Option<Value>,
    /// `useDict`: whether routes are compressed in pomelo. Not for pitaya clients.
    pub use_dict: Option<bool>,
    /// `protos`: protobuf descriptors of pomelo.
    pub protos: Option<Value>,
    /// `useProto`: whether payloads are protobuf in pomelo.
    pub use_proto: Option<bool>,
    /// `serializer` of a pitaya server, `json` or `protobuf`.
    pub serializer: Option<String>,
    /// `send_limit`: the maximum length of a packet body that the client may send.
    pub send_limit: Option<usize>,
    /// `caps`: capabilities beyond the common protocol. Omitted if empty.
    pub caps: Vec<String>,
    /// All other fields.
    pub other: serde_json::Map<String, Value>,
}

/// Omits the secret resume token.
impl fmt::Debug for ServerSys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerSys")
            .field("heartbeat", &self.heartbeat)
            .field("servertime", &self.servertime)
            .field("dict", &self.dict)
            .field("route_to_code", &self.route_to_code)
            .field("code_to_route", &self.code_to_route)
            .field("dict_version", &self.dict_version)
            .field("use_dict", &self.use_dict)
            .field("protos", &self.protos)
            .field("use_proto", &self.use_proto)
            .field("serializer", &self.serializer)
            .field("send_limit", &self.send_limit)
            .field("caps", &self.caps)
            .field("other", &WithoutToken(&self.other))
            .finish()
    }
}

impl HandshakeResponse {
    /// The code that accepts a client.
    pub const CODE_OK: u16 = 200;

    /// The code for a client whose session was ended deliberately. It does not reconnect.
    pub const CODE_GONE: u16 = 410;

    /// Whether the client is accepted.
    #[must_use]
    pub const fn is_ok(&self) -> bool {
        self.code == Self::CODE_OK
    }

    /// Appends the encoded body to `out`, with keys sorted and unset fields omitted, such as
    /// `{"code":200,"sys":{"dict":{},"heartbeat":30,"servertime":1795175989}}`. Characters outside the Basic
    /// Multilingual Plane are escaped, so that all clients can read them.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_with(&EncodedSys::default(), out, &mut copy);
    }

    /// Like [`encode`](Self::encode), but adds the fields of `encoded` to `sys`. The response's own fields
    /// take precedence. Nothing is added to a response without `sys`.
    ///
    /// `put` appends each of those fields. It may record the offset in `out` instead, so a server can send
    /// large fields to all clients from one shared buffer.
    pub fn encode_with(
        &self,
        encoded: &EncodedSys,
        out: &mut Vec<u8>,
        put: &mut dyn FnMut(&mut Vec<u8>, &Bytes),
    ) {
        let other = Fields::new();
        let mut object = ObjectWriter::new(&other);
        object.put("code", Some(self.code));
        object.put("message", self.message.as_deref());

        let mut sys = self.sys.as_ref().map(ServerSys::to_object);
        if let Some(sys) = &mut sys {
            for (name, json) in &encoded.0 {
                sys.put_encoded(name, json);
            }
        }
        object.put_object("sys", sys);

        object.put("user", self.user.clone());
        object.write(out, put);
    }

    /// Parses the body of a server's handshake packet, which may be a zlib stream. A fractional heartbeat is
    /// rounded down, to at least 1.
    ///
    /// # Errors
    ///
    /// [`HandshakeError`] if the body is not a JSON object, or has no valid code.
    pub fn parse(body: &[u8]) -> Result<Self, HandshakeError> {
        let mut fields = if body.first() == Some(&ZLIB_LEAD) {
            let inflated =
                inflate(body, PACKET_BODY_LEN_MAX).map_err(|source| HandshakeError::Inflate { source })?;
            parse_object(&inflated)?
        } else {
            parse_object(body)?
        };
        let code = fields.remove("code").as_ref().and_then(whole_number);
        let code = code.and_then(|code| u16::try_from(code).ok());
        let sys = take(&mut fields, "sys").map(|sys| into_object(sys, "sys")).transpose()?;
        Ok(Self {
            code: code.ok_or(HandshakeError::NoCode)?,
            sys: sys.map(ServerSys::from_fields),
            user: take(&mut fields, "user"),
            message: take_text(&mut fields, "message"),
        })
    }
}

impl ServerSys {
    fn from_fields(mut fields: Fields) -> Self {
        Self {
            heartbeat: take_with(&mut fields, "heartbeat", heartbeat),
            servertime: take_with(&mut fields, "servertime", |value| whole_number(&value).ok_or(value)),
            dict: take_with(&mut fields, "dict", codes),
            route_to_code: take_with(&mut fields, "routeToCode", codes),
            code_to_route: take_with(&mut fields, "codeToRoute", routes),
            dict_version: take(&mut fields, "dictVersion"),
            use_dict: take_bool(&mut fields, "useDict"),
            protos: take(&mut fields, "protos"),
            use_proto: take_bool(&mut fields, "useProto"),
            serializer: take_text(&mut fields, "serializer"),
            send_limit: take_with(&mut fields, "send_limit", length),
            caps: take_texts(&mut fields, "caps"),
            other: fields,
        }
    }

    fn to_object(&self) -> ObjectWriter<'_> {
        let mut object = ObjectWriter::new(&self.other);
        object.put("heartbeat", self.heartbeat.map(|seconds| seconds.max(1)));
        object.put("servertime", self.servertime);

        object.put("dict", self.dict.as_ref().map(codes_value));
        object.put("routeToCode", self.route_to_code.as_ref().map(codes_value));
        let routes = self.code_to_route.as_ref().map(|routes| {
            let named = routes.iter();
            named.map(|(code, route)| (code.to_string(), Value::from(route.as_str()))).collect::<Fields>()
        });
        object.put("codeToRoute", routes);
        object.put("dictVersion", self.dict_version.clone());
        object.put("useDict", self.use_dict);

        object.put("protos", self.protos.clone());
        object.put("useProto", self.use_proto);
        object.put("serializer", self.serializer.as_deref());
        object.put("send_limit", self.send_limit);
        object.put_texts("caps", &self.caps);
        object
    }
}

/// Pre-encoded `sys` fields for [`HandshakeResponse::encode_with`]. They let a server encode large common
/// fields, such as its dictionary, only once. Each response then copies or shares them.
///
/// ```
/// use dunlin_wire::{EncodedSys, HandshakeResponse, ServerSys};
///
/// let dictionary = ServerSys { dict: Some([("Room.join".to_owned(), 1)].into()), ..ServerSys::default() };
/// let encoded = EncodedSys::from(&dictionary);
/// let sys = ServerSys { heartbeat: Some(30), ..ServerSys::default() };
/// let mut body = Vec::new();
/// let response = HandshakeResponse { code: 200, sys: Some(sys), ..HandshakeResponse::default() };
/// response.encode_with(&encoded, &mut body, &mut |out, field| out.extend_from_slice(field));
/// assert_eq!(body, br#"{"code":200,"sys":{"dict":{"Room.join":1},"heartbeat":30}}"#);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EncodedSys(BTreeMap<Box<str>, Bytes>);

impl From<&ServerSys> for EncodedSys {
    fn from(sys: &ServerSys) -> Self {
        Self(sys.to_object().encode_fields())
    }
}

/// An integer, or a float without a fraction, since Go and JavaScript may write either.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates, and the range was checked"
)]
fn whole_number(value: &Value) -> Option<u64> {
    if let Some(number) = value.as_u64() {
        return Some(number);
    }
    let float = value.as_f64()?;
    if (0.0..=9e15).contains(&float) { Some(float as u64) } else { None }
}

fn length(value: Value) -> Result<usize, Value> {
    whole_number(&value).and_then(|length| usize::try_from(length).ok()).ok_or(value)
}

fn heartbeat(value: Value) -> Result<u32, Value> {
    match value.as_f64() {
        Some(float) if float > 0.0 => {
            let seconds = whole_number(&value).unwrap_or(u64::MAX).max(1);
            Ok(u32::try_from(seconds).unwrap_or(u32::MAX))
        }
        _ => Err(value),
    }
}

/// Route names and codes. Pairs with an invalid code are left out.
fn codes(value: Value) -> Result<BTreeMap<String, u16>, Value> {
    let Value::Object(fields) = value else {
        return Err(value);
    };
    let pairs = fields.into_iter();
    Ok(pairs.filter_map(|(route, code)| Some((route, u16::try_from(code.as_u64()?).ok()?))).collect())
}

fn routes(value: Value) -> Result<BTreeMap<u16, String>, Value> {
    let Value::Object(fields) = value else {
        return Err(value);
    };
    let pairs = fields.into_iter();
    Ok(pairs.filter_map(|(code, route)| Some((code.parse().ok()?, route.as_str()?.to_owned()))).collect())
}

fn codes_value(codes: &BTreeMap<String, u16>) -> Fields {
    let pairs = codes.iter();
    pairs.map(|(route, code)| (route.clone(), Value::from(*code))).collect()
}
