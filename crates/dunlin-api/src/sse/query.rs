//! Parses stream requests.

use dunlin::internal::adapter::Request;
use dunlin::{ChannelPosition, Error, Result};
use dunlin_channels::split_name;
use serde_json::{Value, json};

use super::id::{END_SUFFIX, read_id};
use crate::adapter::http::{headers, query};

/// Maximum channels per stream. Every event carries all of their positions.
const CHANNELS_MAX: usize = 16;

pub(super) struct Query {
    /// The channels, each with the position to start after.
    pub(super) channels: Vec<(String, Option<ChannelPosition>)>,
    pub(super) options: Options,
    pub(super) token: Option<String>,
    /// Whether the client has already received the whole stream.
    pub(super) is_complete: bool,
}

#[derive(Debug, Default)]
pub(super) struct Options {
    pub(super) last: Option<u32>,
    pub(super) data: Option<Box<Value>>,
    pub(super) is_from_start: bool,
    pub(super) has_envelopes: bool,
    /// Whether the body is chunked, only `$end` completes it, and every event has data.
    pub(super) is_strict: bool,
}

impl Query {
    pub(super) fn read(request: &Request<'_>) -> Result<Self> {
        let mut names = Vec::new();
        let mut since = None;
        let mut token = None;
        let mut options = Options::default();
        for (name, value) in query(request) {
            match &*name {
                "channel" => add_channel(&mut names, &value)?,
                "since" => since = if value.is_empty() { None } else { Some(value) },
                "token" => token = Some(value.into_owned()),
                "last" => options.last = Some(value.parse().map_err(|_| invalid("last", "a number"))?),
                "envelope" => {
                    options.has_envelopes =
                        value.parse().map_err(|_| invalid("envelope", "true or false"))?;
                }
                "strict" => {
                    options.is_strict = value.parse().map_err(|_| invalid("strict", "true or false"))?;
                }
                "data" => {
                    options.data =
                        Some(dunlin_wire::parse_json(value.as_bytes()).map_err(|_| invalid("data", "JSON"))?);
                }
                // Pages add their own parameters, for example for cache busting.
                _ => {}
            }
        }
        if names.is_empty() {
            return Err(Error::bad_request("specify a channel in the URL, such as ?channel=orders:7"));
        }
        if options.is_strict && !request.head.is_http_1_1 {
            return Err(Error::bad_request("strict=true needs HTTP/1.1: set proxy_http_version in nginx"));
        }
        options.is_from_start = since.take_if(|since| since == "start").is_some();
        if options.is_from_start && names.len() > 1 {
            return Err(Error::bad_request("since=start works only with a single channel"));
        }
        if options.is_from_start {
            options.last = Some(u32::MAX);
        }

        let [last_id, authorization] = headers(request, ["last-event-id", "authorization"]);
        let id = last_id.or(since.as_deref());
        let positions = id.map(|id| read_id(id, names.len()));
        let position = |index: usize| positions.as_ref()?.get(index).copied();
        let bearer = authorization.and_then(|value| value.split_once(' '));
        let bearer = bearer.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        Ok(Self {
            channels: names.into_iter().enumerate().map(|(index, name)| (name, position(index))).collect(),
            options,
            token: token.or_else(|| bearer.map(|(_, token)| token.trim().to_owned())),
            is_complete: id.is_some_and(|id| id.ends_with(END_SUFFIX)),
        })
    }
}

fn add_channel(names: &mut Vec<String>, name: &str) -> Result<()> {
    split_name(name)?;
    if names.len() == CHANNELS_MAX {
        return Err(Error::bad_request(format!("a stream can subscribe to at most {CHANNELS_MAX} channels")));
    }
    if names.iter().any(|other| other == name) {
        return Err(
            Error::bad_request("the URL lists a channel twice").with_details(json!({ "channel": name }))
        );
    }
    names.push(name.to_owned());
    Ok(())
}

fn invalid(parameter: &str, expected: &str) -> Error {
    Error::bad_request(format!("expected {expected} in the parameter `{parameter}`"))
}
