//! The page's actions: adding and removing clients, making calls, publishing, and injecting faults.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures_util::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::playground::faults::{ClientFault, GateFault};
use crate::playground::report::Publish;
use crate::playground::run::Playground;
use crate::playground::simulated::Call;
use crate::playground::world::ClientId;

#[derive(Debug, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub(crate) enum Action {
    Add { count: usize, user: Option<Value> },
    Remove { client: ClientId },
    Call { clients: Vec<ClientId>, call: Call },
    Forget { client: ClientId, label: String },
    Publish(Publish),
    BreakClients { clients: Vec<ClientId>, fault: ClientFault },
    BreakGate { fault: GateFault },
}

impl Action {
    /// Returns each client's call outcome, a fault ID, or null.
    pub(crate) async fn run(self, playground: &Arc<Playground>) -> Result<Value> {
        match self {
            Self::Add { count, user } => {
                let user = user.as_ref().unwrap_or(&playground.user);
                for _ in 0..count {
                    playground.add_simulated(user)?;
                }
            }
            Self::Remove { client } if playground.simulated(client).is_some() => {
                playground.remove_simulated(client).await;
            }
            Self::Remove { client } => playground.world.lock().remove_absent(client),
            Self::Call { clients, call } => return Ok(call_all(playground, &clients, &call).await.into()),
            Self::Forget { client, label } => {
                playground.simulated(client).context("no such client")?.forget(&label);
            }
            Self::Publish(item) => {
                playground.nodes().context("only clients can publish on this server")?.publish(item)?;
            }
            Self::BreakClients { clients, fault } => {
                return Ok(playground.break_clients(fault, clients)?.into());
            }
            Self::BreakGate { fault } => return Ok(playground.break_gate(fault)?.into()),
        }

        Ok(Value::Null)
    }
}

async fn call_all(playground: &Playground, clients: &[ClientId], call: &Call) -> Vec<Value> {
    let calls = clients.iter().filter_map(|id| playground.simulated(*id)).map(|simulated| async move {
        let began = Instant::now();
        let outcome = simulated.call(call.clone()).await;
        let is_error = outcome.is_err();
        let took_ms = began.elapsed().as_secs_f64() * 1e3;
        let (Ok(text) | Err(text)) = outcome;
        json!({ "client": simulated.name, "is_error": is_error, "text": text, "took_ms": took_ms })
    });
    join_all(calls).await
}
