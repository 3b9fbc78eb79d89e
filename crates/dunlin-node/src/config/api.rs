//! Validates `[api]`, the server API.

use dunlin_api::{ApiConfig, ApiError};
use dunlin_files::chain;

use super::apply::OFF;
use super::check::{Problem, is_any_pipe, of_certificates};
use super::sections::Config;

impl Config {
    /// The settings of the server API, or `None` if the node has no port for it.
    pub(crate) fn api_port(&self) -> Option<&ApiConfig> {
        self.api.as_ref().filter(|api| api.listen != OFF)
    }
}

/// Validates the section, except for its address.
pub(super) fn problems(api: &ApiConfig) -> Vec<Problem> {
    let key = if api.key.is_some() { "api.key" } else { "api.keys_file" };
    if api.keys_file.is_none() && api.key.is_none() {
        return vec![Problem::error(key, "is required; `dunlin key NAME` creates the file. Or set api.key")];
    }

    let tls = api.tls.clone().filter(|tls| !is_any_pipe([&tls.certificate, &tls.key]));
    let api = ApiConfig { tls, ..api.clone() };
    match api.check() {
        Err(error @ ApiError::Keys(_)) => vec![Problem::error(key, chain(&error))],
        checked => of_certificates("api.tls", checked),
    }
}
