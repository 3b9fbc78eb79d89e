//! Reloads settings on SIGHUP, and applies those that can change while the node runs.

use std::sync::Arc;

use dunlin::Node;
use dunlin::service::RateLimit;
use sd_notify::NotifyState;
use tokio::signal::unix::Signal;

use super::placed;
use crate::config::{Config, Severity, Sources, changed, problems};
use crate::logs::{self, LogHandle};

/// The reloadable state of a node.
pub(super) struct Reload {
    /// Not loaded, so that each clone reads the file again.
    sources: Sources,
    /// The settings that are in effect.
    config: Config,
    log: LogHandle,
    limit: RateLimit,
}

impl Reload {
    pub(super) fn new(sources: Sources, config: Config, log: LogHandle, limit: RateLimit) -> Self {
        Self { sources, config, log, limit }
    }

    /// Reloads the settings on each signal.
    pub(super) async fn run(mut self, node: Arc<Node>, mut hangups: Signal) {
        while hangups.recv().await.is_some() {
            sd_notify::notify(&[NotifyState::Reloading]).ok();
            self.reload(&node);
            sd_notify::notify(&[NotifyState::Ready]).ok();
        }
    }

    fn reload(&mut self, node: &Node) {
        let sources = self.sources.clone();
        let config = match sources.load() {
            Ok(config) => config,
            Err(error) => {
                return tracing::error!(
                    error = format!("{:#}", anyhow::Error::from(error)),
                    "cannot reload the settings; the old ones stay in effect"
                );
            }
        };

        let problems = problems(&config);
        let errors = problems.iter().filter(|problem| problem.severity == Severity::Error);
        let errors: Vec<String> = errors.map(|problem| placed(&sources, problem)).collect();
        if !errors.is_empty() {
            return tracing::error!(
                error = errors.join("; "),
                "cannot reload the settings; the old ones stay in effect"
            );
        }

        if let Err(error) = node.reload_tls() {
            tracing::error!(
                error = format!("{:#}", anyhow::Error::from(error)),
                "cannot reload the certificates; the old ones stay in use"
            );
        }
        self.apply(&config);
    }

    /// Applies the reloadable settings, and logs any other changes.
    fn apply(&mut self, config: &Config) {
        if let Err(error) = self.log.set_level(&logs::of_node(&config.log.level)) {
            tracing::error!(%error, "cannot change the log level");
        }
        self.limit.set_calls(config.clients.calls_per_second_max.0);
        self.config.log.level.clone_from(&config.log.level);
        self.config.clients.calls_per_second_max = config.clients.calls_per_second_max;
        let waiting = changed(&self.config, config);
        if waiting.is_empty() {
            tracing::info!("reloaded the settings");
        } else {
            tracing::warn!(
                settings = waiting.join(", "),
                "reloaded the settings; some changes take effect only after a restart"
            );
        }
    }
}
