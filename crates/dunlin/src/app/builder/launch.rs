//! The ways to run a finished [`App`]: on its listeners, or in-process for tests. Read next: `app/start.rs`.

use std::sync::Arc;

use dunlin_wire::ClientConfig;

use super::App;
use crate::app::node::Node;
use crate::app::{ConnectError, LocalClient, ServeError, StartError, start};
use crate::edge::Listen;

impl App {
    /// Starts the application, listens on its addresses, and returns the running node.
    ///
    /// # Errors
    ///
    /// [`StartError`] if startup fails. Nothing is left running.
    ///
    /// # Cancel safety
    ///
    /// Not cancel safe: services that have already started don't run their shutdown hooks.
    pub async fn start(self) -> Result<Node, StartError> {
        start::start(self.take_parts()?, true).await
    }

    /// Serves clients on `addr` and all [`listen`](Self::listen) addresses until SIGINT or SIGTERM, then
    /// shuts down gracefully. A second signal aborts the shutdown.
    ///
    /// # Errors
    ///
    /// [`ServeError`] if startup fails, the node can't continue, or the shutdown is aborted or unclean.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes all connections immediately, and skips the services' shutdown hooks.
    pub async fn serve(self, addr: impl Into<Listen>) -> Result<(), ServeError> {
        self.listen(addr).start().await?.run_until_signal().await
    }

    /// Connects an in-process client. The first call starts the application on the current runtime. Messages
    /// take the same path as they do over a socket, and tests can pause the clock.
    ///
    /// # Errors
    ///
    /// [`ConnectError`] if the application fails to start or rejects the client.
    ///
    /// # Cancel safety
    ///
    /// The first call is not cancel safe, because it [starts](App::start) the application.
    pub async fn connect(&self) -> Result<LocalClient, ConnectError> {
        self.connect_with(ClientConfig::default()).await
    }

    /// Same as [`App::connect`], with custom client settings and handshake data.
    ///
    /// # Errors
    ///
    /// Same as [`App::connect`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`App::connect`].
    pub async fn connect_with(&self, config: ClientConfig) -> Result<LocalClient, ConnectError> {
        self.local().await?.connect_with(config).await
    }

    /// Returns the application as an in-process node that opens no client ports. The first call starts it.
    ///
    /// # Errors
    ///
    /// [`StartError`] if startup fails.
    ///
    /// # Cancel safety
    ///
    /// The first call is not cancel safe, because it [starts](App::start) the application.
    pub async fn local(&self) -> Result<Arc<Node>, StartError> {
        let start = async { Ok(Arc::new(start::start(self.take_parts()?, false).await?)) };
        self.local.get_or_try_init(|| start).await.cloned()
    }
}
