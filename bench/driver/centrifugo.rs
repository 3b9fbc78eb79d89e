//! The peer Centrifugo, built from its Go module.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::Result;
use serde_json::{Value, json};

use super::channels::KEY;
use super::programs::Programs;

pub(super) fn build(programs: &Programs) -> Result<()> {
    programs.build_go("centrifugo", "github.com/centrifugal/centrifugo/v6")
}

/// A configuration in which anonymous clients may subscribe to the namespace `bench`, which has these further
/// options. The rest is default.
pub(super) fn config(addr: SocketAddr, mut namespace: Value) -> Value {
    namespace["name"] = "bench".into();
    namespace["allow_subscribe_for_client"] = true.into();
    namespace["allow_subscribe_for_anonymous"] = true.into();
    json!({
        "http_server": { "address": addr.ip(), "port": addr.port() },
        "http_api": { "key": KEY },
        "usage_stats": { "disabled": true },
        "log": { "level": "warn" },
        // The load generator does not respond to pings.
        "client": { "allow_anonymous_connect_without_token": true, "ping_interval": "10m" },
        "channel": { "namespaces": [namespace] },
    })
}

/// The command that serves with this configuration.
pub(super) fn command(programs: &Programs, config: &Value) -> Result<Command> {
    let mut command = programs.tied_command(&programs.go_binary("centrifugo"));
    command.arg("--config").arg(programs.write("centrifugo.json", &config.to_string())?);
    Ok(command)
}
