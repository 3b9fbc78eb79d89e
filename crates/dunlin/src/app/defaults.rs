//! An application's [`Defaults`], and what its code has configured on top of them.

use dunlin_wire::Defaults;

use super::App;
use crate::context::GateConfig;

impl App {
    /// Creates an application with a release's recommended behavior. Prefer it to [`new`](Self::new).
    ///
    /// The manual and these docs describe the newest defaults: clients [resume](GateConfig::resume) their
    /// sessions, a shutdown is [delayed](GateConfig::stop_delay) and [strict](GateConfig::strict_stop), a
    /// cluster rebalances, and so on. `docs/reference/defaults.md` lists what older ones do instead. The
    /// channels, HTTP services and Pusher apps that you add use the same release's defaults.
    ///
    /// Examples use [`Defaults::NEWEST`]. In your program, name that release, so that an upgrade of dunlin
    /// doesn't change its behavior.
    ///
    /// ```
    /// use dunlin::{App, Defaults};
    ///
    /// // What you configure overrides the defaults.
    /// let app = App::with_defaults(Defaults::NEWEST).configure(|gate| gate.stop_delay = None);
    /// assert!(app.gate_config().resume.is_some() && app.gate_config().stop_delay.is_none());
    /// ```
    #[must_use]
    pub fn with_defaults(defaults: Defaults) -> Self {
        Self::new().record_defaults(defaults)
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
