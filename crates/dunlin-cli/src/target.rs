//! The server that `client` and `bench` connect to, and their clients' credentials.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use dunlin_client::{Client, ClientBuilder};
use dunlin_files::{Roots, TlsClientBuilder};
use dunlin_node::cli::{nonzero_duration, text};
use rustls::ClientConfig;
use serde_json::{Value, json};

use crate::client::Failure;

/// Default timeout for connecting and for responses.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Flags for the connection to a server.
#[derive(Debug, Clone, Args)]
pub(crate) struct Target {
    /// Server URL, including the port: ws://, wss://, tcp:// or tls://
    pub(crate) url: String,

    /// Login token, sent in the handshake as {"token": TOKEN}
    #[arg(long, global = true, value_name = "TOKEN", env = "DUNLIN_TOKEN", hide_env_values = true, value_parser = text)]
    pub(crate) token: Option<String>,

    /// Additional handshake data for your application
    #[arg(long, global = true, value_name = "JSON", value_parser = json)]
    pub(crate) user: Option<Value>,

    /// Additional CA certificate (PEM) to trust for wss and tls
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) tls_authority: Option<PathBuf>,

    /// Timeout for connecting and for each response [default: 10s]
    #[arg(long, global = true, value_name = "TIME", value_parser = nonzero_duration)]
    pub(crate) timeout: Option<Duration>,

    /// Print JSON, one value per line
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

impl Target {
    /// Reads and checks everything that clients of this server need.
    pub(crate) fn prepared(&self) -> Result<Prepared, Failure> {
        self.prepare().map_err(|error| Failure::input(format!("{error:#}")))
    }

    fn prepare(&self) -> Result<Prepared> {
        let is_tls = ["wss://", "tls://"].iter().any(|scheme| self.url.starts_with(scheme));
        Ok(Prepared {
            url: self.url.clone(),
            user: self.user()?,
            timeout: self.timeout(),
            tls: if is_tls { Some(tls(self.tls_authority.as_deref())?) } else { None },
        })
    }

    fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT_DEFAULT)
    }

    /// Returns the application's handshake data.
    fn user(&self) -> Result<Value> {
        let user = self.user.clone().unwrap_or(Value::Null);
        let Some(token) = &self.token else { return Ok(user) };
        match user {
            Value::Null => Ok(json!({ "token": token })),
            Value::Object(mut fields) => {
                fields.insert("token".to_owned(), token.as_str().into());
                Ok(fields.into())
            }
            _ => bail!("--token is added to --user, which must be an object such as {{\"name\":\"ann\"}}"),
        }
    }
}

/// A validated target, reusable for any number of clients.
#[derive(Debug, Clone)]
pub(crate) struct Prepared {
    url: String,
    user: Value,
    timeout: Duration,
    tls: Option<Arc<ClientConfig>>,
}

impl Prepared {
    /// Creates a client that is not connected yet.
    pub(crate) fn builder(&self) -> ClientBuilder {
        let builder = Client::builder(&self.url)
            .user(self.user.clone())
            .connect_timeout(self.timeout)
            .request_timeout(self.timeout);
        match &self.tls {
            Some(tls) => builder.tls_config(Arc::clone(tls)),
            None => builder,
        }
    }
}

fn json(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))
}

/// Builds the TLS configuration of a command with `--tls-authority`.
pub(crate) fn tls(authority: Option<&Path>) -> Result<Arc<ClientConfig>> {
    let roots = authority.map(Roots::with_public).transpose().context("invalid --tls-authority")?;
    Ok(Arc::new(TlsClientBuilder::trusting(&roots.unwrap_or_default()).build()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(token: Option<&str>, user: Option<Value>) -> Result<Value> {
        let token = token.map(str::to_owned);
        let url = "ws://127.0.0.1:1/".to_owned();
        Target { url, token, user, tls_authority: None, timeout: None, json: false }.user()
    }

    #[test]
    fn the_token_is_a_field_of_the_user_data() {
        assert_eq!(user(None, None).unwrap(), Value::Null);
        assert_eq!(user(None, Some(json!([1]))).unwrap(), json!([1]));
        assert_eq!(user(Some("t"), None).unwrap(), json!({ "token": "t" }));
        assert_eq!(user(Some("t"), Some(json!({ "a": 1 }))).unwrap(), json!({ "a": 1, "token": "t" }));
        assert!(user(Some("t"), Some(json!([1]))).is_err());
    }
}
