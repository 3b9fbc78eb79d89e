//! A publish by the server API of dunlin or Centrifugo, or by the HTTP API of Pusher's protocol.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use md5::{Digest as _, Md5};
use ring::hmac;
use serde::Deserialize;

use super::NAMESPACE;
use crate::api::Api;
use crate::dialect::Transport;

/// The response to a publish, which clients can recover from.
#[derive(Debug, Deserialize)]
pub(super) enum Position {
    #[serde(rename = "position")]
    Dunlin(String),
    #[serde(rename = "result")]
    Centrifugo { offset: u64, epoch: String },
}

impl Api {
    /// Publishes an item and waits for the response.
    pub(super) fn publish(&mut self, channel: usize, body: &str) -> Result<Position> {
        let (path, fields) = if self.transport.is_of_centrifugo() {
            ("/api/publish", r#""data":"#)
        } else {
            ("/v1/publish", r#""event":"onLine","body":"#)
        };
        self.send(path, &format!(r#"{{"channel":"{NAMESPACE}:{channel}",{fields}{body}}}"#))?;
        let response = self.receive()?;
        serde_json::from_str(&response).with_context(|| format!("a publish was answered with {response}"))
    }

    /// Like [`publish`](Self::publish), but also supports a server whose response has no position.
    pub(super) fn trigger(&mut self, channel: usize, body: &str) -> Result<()> {
        if self.transport != Transport::Pusher {
            return self.publish(channel, body).map(drop);
        }
        let json =
            serde_json::json!({ "name": "onLine", "channel": channel.to_string(), "data": body }).to_string();
        let (time, md5) = (SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs(), hex(&Md5::digest(&json)));
        let path = format!("/apps/{NAMESPACE}/events");
        let query = format!("auth_key={NAMESPACE}&auth_timestamp={time}&auth_version=1.0&body_md5={md5}");
        let signature = hex(hmac::sign(&self.secret, format!("POST\n{path}\n{query}").as_bytes()).as_ref());
        // Sockudo closes the connection after each response, so both servers get a new one.
        self.reconnect()?;
        self.send(&format!("{path}?{query}&auth_signature={signature}"), &json)?;
        self.receive().map(drop)
    }
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}
