//! A publish by the server API of dunlin or Centrifugo.

use anyhow::{Context, Result};
use serde::Deserialize;

use super::NAMESPACE;
use crate::api::Api;
use crate::dialect::Transport;

/// The answer to a publish, which clients can recover from.
#[derive(Debug, Deserialize)]
pub(super) enum Position {
    #[serde(rename = "position")]
    Dunlin(String),
    #[serde(rename = "result")]
    Centrifugo { offset: u64, epoch: String },
}

impl Api {
    /// Publishes an item and waits for the answer.
    pub(super) fn publish(&mut self, channel: usize, body: &str) -> Result<Position> {
        let (path, fields) = if self.transport == Transport::Centrifugo {
            ("/api/publish", r#""data":"#)
        } else {
            ("/v1/publish", r#""event":"onLine","body":"#)
        };
        self.send(path, &format!(r#"{{"channel":"{NAMESPACE}:{channel}",{fields}{body}}}"#))?;
        let answer = self.receive()?;
        serde_json::from_str(&answer).with_context(|| format!("a publish was answered with {answer}"))
    }
}
