//! `[api]`. The fields' docs become those in `docs/configuration.md`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::{Secret, list, unless_empty};

/// The server API. The fields are those of `[api]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApiConfig {
    /// Address of the server API (`host:port`). Use `off` for a gate that receives API commands only through
    /// other nodes.
    pub listen: String,
    /// API key file, written by `dunlin key`. Reloaded when it changes.
    pub keys_file: Option<PathBuf>,
    /// Inline API key of at least 32 characters, or several separated by commas. Overrides `api.keys_file`.
    /// One of the two is required unless `api.listen` is `off`.
    #[serde(deserialize_with = "unless_empty")]
    pub key: Option<Secret>,
    /// Permissions granted to `api.key`, in the format of `dunlin key --may`.
    #[serde(deserialize_with = "list")]
    pub key_may: Vec<String>,
    /// The server API's certificate and key, as PEM files. Reloaded when they change.
    pub tls: Option<ApiTls>,
}

/// The server API's certificate, and the CAs for client certificates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApiTls {
    /// Certificate chain (PEM), leaf first.
    pub certificate: PathBuf,
    /// Private key (PEM).
    pub key: PathBuf,
    /// CA certificates for mutual TLS. A client certificate replaces the API key, and its common name selects
    /// the key.
    #[serde(default)]
    pub clients_authority: Option<PathBuf>,
}

impl ApiConfig {
    /// Creates a configuration from a `host:port` address and a key file, which is reloaded when it changes.
    /// While the file is unreadable or invalid, all requests fail with 503.
    pub fn new(listen: impl Into<String>, keys_file: impl Into<PathBuf>) -> Self {
        Self { listen: listen.into(), keys_file: Some(keys_file.into()), ..Self::default() }
    }
}

impl Default for ApiConfig {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7080".to_owned(),
            keys_file: None,
            key: None,
            key_may: vec!["*".to_owned()],
            tls: None,
        }
    }
}
