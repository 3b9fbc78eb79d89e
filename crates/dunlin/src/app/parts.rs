//! An application before it starts: what `builder.rs` collects, and `start.rs` consumes.

use std::sync::Arc;
use std::time::Duration;

use dunlin_wire::RouteDictionary;

use super::StartError;
#[cfg(feature = "cluster")]
use super::cluster::ClusterSettings;
use super::extension::Extensions;
use super::node::Node;
use crate::adapter::AdapterPath;
use crate::context::{GateConfig, Hooks, Validate};
use crate::edge::{ApiVersions, Borrower, Listen, Pages};
use crate::login::Logins;
use crate::service::ServiceSet;
use crate::session::revocations::{Listener, RevocationLog};

pub(super) type OnStarted = Box<dyn Fn(&Node) + Send + Sync>;

pub(crate) struct Parts {
    pub(super) services: ServiceSet,
    pub(super) config: GateConfig,
    pub(super) is_stop_delay_set: bool,
    pub(super) has_spare_room_thread: bool,
    pub(super) room_thread_stack: Option<usize>,
    pub(super) listens: Vec<Listen>,
    pub(crate) hooks: Hooks,
    pub(crate) api_versions: ApiVersions,
    pub(super) on_started: Vec<OnStarted>,
    pub(super) defers_readiness: bool,
    pub(super) pages: Pages,
    pub(super) adapters: Vec<AdapterPath>,
    pub(super) web_app: Option<Borrower>,
    pub(super) dictionary: Vec<(String, u16)>,
    /// These run before `validators`.
    pub(super) first_checks: Vec<Arc<dyn Validate>>,
    pub(super) validators: Vec<Arc<dyn Validate>>,
    pub(super) logins: Option<Logins>,
    /// A store for revocations besides the room store.
    pub(super) revocation_log: Option<Arc<dyn RevocationLog>>,
    pub(super) revocation_listener: Option<Listener>,
    pub(super) extensions: Extensions,
    #[cfg(feature = "cluster")]
    pub(crate) cluster: ClusterSettings,
}

impl Parts {
    pub(super) fn new() -> Self {
        Self {
            services: ServiceSet::new(),
            config: GateConfig::default(),
            is_stop_delay_set: false,
            has_spare_room_thread: false,
            room_thread_stack: None,
            listens: Vec::new(),
            hooks: Hooks::default(),
            api_versions: ApiVersions::new(),
            on_started: Vec::new(),
            defers_readiness: false,
            pages: Pages::default(),
            adapters: Vec::new(),
            web_app: None,
            dictionary: Vec::new(),
            first_checks: Vec::new(),
            validators: Vec::new(),
            logins: None,
            revocation_log: None,
            revocation_listener: None,
            extensions: Extensions::default(),
            #[cfg(feature = "cluster")]
            cluster: ClusterSettings::default(),
        }
    }

    /// Changes the settings, and notes whether `change` assigns `stop_delay`.
    pub(super) fn configure(&mut self, change: impl FnOnce(&mut GateConfig)) {
        if self.is_stop_delay_set {
            return change(&mut self.config);
        }

        // Assigning the default must count too, so `change` sees a value that is off by a nanosecond.
        let default = self.config.stop_delay;
        let marked = default.map(|delay| delay + Duration::from_nanos(1));
        self.config.stop_delay = marked;
        change(&mut self.config);

        if self.config.stop_delay == marked {
            self.config.stop_delay = default;
        } else {
            self.is_stop_delay_set = true;
        }
    }

    /// Rejects settings that are invalid or unsafe.
    pub(super) fn check(&self) -> Result<(), StartError> {
        if self.config.takes_cookies_from_any_origin() {
            return Err(StartError::CookiesFromAnyOrigin);
        }
        self.check_page_headers()
    }

    pub(super) fn check_page_headers(&self) -> Result<(), StartError> {
        self.pages
            .invalid_header()
            .map_or(Ok(()), |(name, problem)| Err(StartError::PageHeader { name, problem }))
    }

    pub(super) fn dictionary(&mut self) -> Result<Option<RouteDictionary>, StartError> {
        let pairs = std::mem::take(&mut self.dictionary);
        if pairs.is_empty() {
            return Ok(None);
        }
        Ok(Some(RouteDictionary::from_pairs(pairs)?))
    }
}
