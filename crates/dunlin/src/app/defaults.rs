//! An application's [`Defaults`], and what its code has configured on top of them.

use std::time::Duration;

use dunlin_wire::Defaults;

use super::App;
use crate::context::{GateConfig, Resume};

impl App {
    /// Creates an application with a release's recommended behavior. Prefer it to [`new`](Self::new).
    ///
    /// With 0.1.4, clients can [resume](GateConfig::resume) their sessions, a shutdown is
    /// [delayed](GateConfig::stop_delay) by 2 s, is [strict](GateConfig::strict_stop) and may take 20 s, a
    /// cluster rebalances, and an [isolated](GateConfig::leaves_when_isolated) gate disconnects its clients.
    /// [`rejoin`](crate::service::RoomMount::rejoin) covers shutdowns, and sets the pace of its clients.
    /// A starting node [checks](GateConfig::checks_rooms) that it can read the cluster's rooms.
    /// The channels, HTTP services and Pusher apps that you add use the same release's defaults.
    ///
    /// With 0.1.5, the [server's own calls](crate::service::CallOrigin::Server) bypass your layers, and their
    /// sessions can't log in or join groups. The last of two nodes
    /// [keeps serving](GateConfig::serves_in_even_split) without the registry. [Pages](Self::page) use HTTP
    /// keep-alive, and have no `Content-Security-Policy` unless you set one. A full node
    /// [rejects new rooms](GateConfig::rejects_when_full).
    ///
    /// ```
    /// use dunlin::{App, Defaults};
    ///
    /// // What you configure overrides the defaults.
    /// let app = App::with_defaults(Defaults::V0_1_5).configure(|gate| gate.stop_delay = None);
    /// assert!(app.gate_config().resume.is_some() && app.gate_config().stop_delay.is_none());
    /// ```
    #[must_use]
    pub fn with_defaults(defaults: Defaults) -> Self {
        Self::new().record_defaults(defaults).with(|parts| {
            if defaults >= Defaults::V0_1_4 {
                parts.config.stop_delay = Some(Duration::from_secs(2));
                parts.config.strict_stop = true;
                parts.config.stop_timeout = Duration::from_secs(20);
                parts.config.leaves_when_isolated = true;
                parts.config.checks_rooms = true;
                parts.config.resume = Some(Resume::default());
                #[cfg(feature = "cluster")]
                parts.cluster.is_balanced.get_or_insert(true);
            }
            if defaults >= Defaults::V0_1_5 {
                parts.config.serves_in_even_split = true;
                parts.config.rejects_when_full = true;
            }
        })
    }

    /// Sets the release that [`defaults`](Self::defaults) returns, without changing any configuration.
    #[doc(hidden)] // Hidden because only `dunlin-node` applies a release's defaults itself.
    #[must_use]
    pub fn record_defaults(self, defaults: Defaults) -> Self {
        self.with(|parts| parts.defaults = Some(defaults))
    }

    /// Returns the release whose defaults the application uses, or `None` once it has started.
    #[must_use]
    pub fn defaults(&self) -> Option<Defaults> {
        self.parts.lock().as_ref()?.defaults
    }

    /// Returns what you have [configured](Self::configure) so far. Call it before the application starts.
    #[must_use]
    pub fn gate_config(&self) -> GateConfig {
        self.parts.lock().as_ref().map(|parts| parts.config.clone()).unwrap_or_default()
    }
}

pub(super) fn recommend() {
    tracing::info!(
        "recommended defaults are off; to turn them on, set node.defaults = \"0.1.5\" or use \
         App::with_defaults (see docs/reference/defaults.md)"
    );
}
