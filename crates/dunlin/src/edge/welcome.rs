//! Builds the handshake response for an admitted client.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use dunlin_wire::api::{put_outdated, version_of};
use dunlin_wire::login::{CAP_CONFIRM, CAP_IDENTITY, CAP_USER, Renewal, put_user_tag};
use dunlin_wire::member::{CAP_MEMBER, CAP_STAY};
use dunlin_wire::resume::ResumeResponse;
use dunlin_wire::{
    CAP_AWAY, CAP_ERROR, CAP_RENEW, CAP_RESUME, CAP_UTF8, CAP_ZLIB, ClientSys, EncodedSys, HandshakeResponse,
    RouteDictionary, ServerSys,
};
use serde_json::{Value, json};

use super::{EdgeContext, Output, ShardHandle};
use crate::session::{Session, Transport};

/// The response's dictionary fields. They are encoded once, since thousands of routes take milliseconds.
#[derive(Debug)]
pub(crate) struct DictionaryFields {
    version: Value,
    /// For clients without the dictionary. nano clients read `dict`, and some pomelo clients need all five
    /// fields.
    whole: EncodedSys,
    /// For clients that have cached the dictionary.
    known: EncodedSys,
}

impl DictionaryFields {
    pub(crate) fn new(dictionary: &RouteDictionary) -> Self {
        let version = Value::from(dictionary.version());
        let codes: BTreeMap<String, u16> =
            dictionary.iter().map(|(route, code)| (route.to_owned(), code)).collect();
        let known = ServerSys { use_dict: Some(true), ..ServerSys::default() };
        let whole = ServerSys {
            dict: Some(codes.clone()),
            route_to_code: Some(codes),
            code_to_route: Some(dictionary.iter().map(|(route, code)| (code, route.to_owned())).collect()),
            dict_version: Some(version.clone()),
            ..known.clone()
        };
        Self { version, whole: EncodedSys::from(&whole), known: EncodedSys::from(&known) }
    }
}

/// The request-dependent parts of the response, stored while the validators run.
#[derive(Debug, Clone)]
pub(crate) struct Wanted {
    /// Protocol extensions that the client requested and this server supports.
    caps: Vec<String>,
    /// The client has cached the dictionary from a previous connection.
    has_dictionary: bool,
    /// The client has cached protobuf descriptors from a pomelo server.
    has_protos: bool,
    api_version: Option<String>,
}

impl Wanted {
    /// The API version that the client was built for.
    pub(crate) fn api_version(&self) -> Option<&str> {
        self.api_version.as_deref()
    }

    /// Whether the client wants to know of every change of its user.
    pub(crate) fn takes_identity(&self) -> bool {
        self.caps.iter().any(|cap| cap == CAP_IDENTITY)
    }

    /// Whether the client confirms the logouts that the server imposes.
    pub(crate) fn confirms_logouts(&self) -> bool {
        self.takes_identity() && self.caps.iter().any(|cap| cap == CAP_CONFIRM)
    }

    /// Whether the client wants to know when its login expires.
    pub(crate) fn takes_expiry(&self) -> bool {
        self.caps.iter().any(|cap| cap == CAP_RENEW)
    }
}

impl EdgeContext {
    pub(crate) fn wanted_by(&self, client: &ClientSys) -> Wanted {
        let known = [
            CAP_AWAY,
            CAP_CONFIRM,
            CAP_ERROR,
            CAP_IDENTITY,
            CAP_MEMBER,
            CAP_RENEW,
            CAP_STAY,
            CAP_USER,
            CAP_UTF8,
            CAP_ZLIB,
        ];
        let caps = client.caps.iter().filter(|cap| known.contains(&cap.as_str())).cloned().collect();
        let version = self.dictionary_fields.as_ref().map(|fields| &fields.version);
        let has_dictionary = version.is_some() && client.dict_version.as_ref() == version;
        let has_protos = client.proto_version.as_ref().is_some_and(|version| version.as_f64() != Some(0.0));
        Wanted { caps, has_dictionary, has_protos, api_version: version_of(client).map(str::to_owned) }
    }
}

impl ShardHandle {
    fn renewal_for(&self, session: &Session) -> Option<Renewal> {
        self.app.validator.as_ref()?;
        let reads_headers =
            !self.app.gate.upgrade_headers.is_empty() && session.transport() == Transport::WebSocket;
        Some(if reads_headers { Renewal::Reconnect } else { Renewal::Request })
    }

    /// Returns the services of all nodes that take bytes only within JSON.
    fn services_tagging_bytes(&self) -> BTreeSet<String> {
        let mut services =
            self.app.cluster.get().map(|cluster| cluster.services_tagging_bytes()).unwrap_or_default();
        if let Some(router) = self.app.own_routes.get() {
            services.extend(router.parts().rooms.tagging_bytes.iter().cloned());
        }
        services
    }

    pub(crate) fn welcome(
        &self,
        session: &Session,
        wanted: Wanted,
        user: Option<Value>,
        resume: Option<ResumeResponse>,
    ) -> Output {
        let is_pitaya = session.is_pitaya();
        let Wanted { caps, has_dictionary, has_protos, api_version } = wanted;
        let mut sys = ServerSys {
            heartbeat: Some(self.app.gate.heartbeat_secs()),
            servertime: SystemTime::now().duration_since(UNIX_EPOCH).ok().map(|since| since.as_secs()),
            ..ServerSys::default()
        };
        if is_pitaya {
            // pitaya clients require this field, but can't read compressed routes.
            sys.dict = Some(BTreeMap::new());
        }
        if has_protos {
            // Without this field, pomelo clients would encode with their cached descriptors.
            sys.protos = Some(json!({ "version": 0, "client": {}, "server": {} }));
        }
        if is_pitaya || !caps.is_empty() {
            sys.serializer = Some(self.app.serializer.name().to_owned());
        }
        if !caps.is_empty() {
            sys.send_limit = Some(self.app.gate.packet_body_in_max);
        }
        sys.caps = caps;

        if let Some(current) = api_version.and_then(|version| self.edge.api_versions.replacement_of(&version))
        {
            put_outdated(&mut sys, current);
        }
        if sys.caps.iter().any(|cap| cap == CAP_USER) {
            put_user_tag(&mut sys, &session.user_tag());
        }

        let tagging = if sys.caps.is_empty() { BTreeSet::new() } else { self.services_tagging_bytes() };
        if !tagging.is_empty() {
            sys.other.insert("bytes".to_owned(), json!(tagging));
        }

        // Every handshake takes a serial number, which outdates the validations of older connections.
        let mut login = session.next_login_state();
        if session.takes_identity() {
            login.renewal = self.renewal_for(session);
            login.put_into(&mut sys);
        }

        if let Some(resume) = resume {
            sys.caps.push(CAP_RESUME.to_owned());
            resume.put_into(&mut sys);
        }
        let response =
            HandshakeResponse { code: HandshakeResponse::CODE_OK, sys: Some(sys), user, message: None };
        let mut body = Output::from(Vec::with_capacity(256));
        match &self.edge.dictionary_fields {
            Some(fields) if session.abilities().takes_dictionary() => {
                let fields = if has_dictionary { &fields.known } else { &fields.whole };
                body.encode(|bytes, put| response.encode_with(fields, bytes, put));
            }
            _ => response.encode(&mut body.bytes),
        }
        body
    }
}
