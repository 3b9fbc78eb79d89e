//! Setup shared by all of a node's Pusher applications. [`Applications`] routes requests by key and ID, and
//! only lets the node join a cluster that has the same applications under the same names.
//!
//! That check misses nodes that dropped out during a registry outage. If such a node rejoins with conflicting
//! settings, it never connects to the nodes that differ, and those in the minority log the conflict and stop.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use dunlin::internal::Extension;
use dunlin::{App, Cluster, OriginPolicy, Result, Timers, service};
use dunlin_channels::Channels;
use tokio::time::Instant;

use super::name::UserPrefixes;
use super::{Account, api, socket};

/// How often a node checks whether it has been cut off from the cluster.
const ABSENCE_CHECK: Duration = Duration::from_secs(1);
/// The health check paths of Reverb (first) and Soketi, and the paths they alias.
const HEALTH_PATHS: [(&str, &str); 4] =
    [("/up", "/readyz"), ("/ready", "/readyz"), ("/accept-traffic", "/readyz"), ("/", "/healthz")];

#[derive(Default)]
pub(super) struct Applications(pub(super) Vec<Arc<Account>>);

impl Extension for Applications {
    fn install(self, mut app: App) -> Result<App, Box<dyn std::error::Error + Send + Sync>> {
        let mut seen = HashSet::new();
        for account in &self.0 {
            let Account { app_id, key, .. } = &**account;
            let section = account.section();
            for (what, value) in [("name", &section), ("ID", app_id), ("key", key)] {
                if !seen.insert((what, value.clone())) {
                    return Err(format!("two Pusher applications share the {what} `{value}`").into());
                }
            }

            // A mismatched ID or key would make two applications share channels. A mismatched name would give
            // one application two sets.
            app = app
                .cluster_wide(&format!("{section}.app_id"), app_id)
                .cluster_wide(&format!("{section}.key"), key)
                .cluster_wide(&format!("the section with the Pusher key {key}"), &section);

            // Libraries can add a prefix, such as pusher-js's `wsPath`.
            let path = format!("*{}{key}", socket::PATH);
            app = serve_sockets(app, &path, account, account.origin.clone());
            app = serve_sockets(app, &format!("{path}/"), account, account.origin.clone());
            app = serve_api(app, &format!("*{}{app_id}/", api::PATH), account);
        }

        self.check_secrets()?;
        // The first matching path wins. These fallbacks reject unknown keys and IDs in Pusher's error format.
        if let Some(first) = self.0.first() {
            app = serve_api(serve_sockets(app, socket::PATH, first, OriginPolicy::Any), api::PATH, first);
            app = serve_bare_terminate(app, &self.0);
        }

        let app = HEALTH_PATHS.into_iter().fold(app, |app, (path, meant)| app.health_alias(path, meant));
        let accounts = self.0;
        let prefixes = UserPrefixes(accounts.iter().filter_map(|account| account.user_prefix()).collect());
        Ok(app.state(prefixes).service(Absence(accounts)))
    }
}

impl Applications {
    fn check_secrets(&self) -> Result<(), String> {
        for (index, account) in self.0.iter().enumerate() {
            let section = account.section();
            if let Some(other) =
                self.0.iter().take(index).find(|other| other.secrets.shares_one_with(&account.secrets))
            {
                return Err(format!(
                    "the Pusher applications `{}` and `{section}` share a secret, so they accept each \
                     other's signatures; give each its own",
                    other.section()
                ));
            }
        }
        Ok(())
    }
}

fn serve_sockets(app: App, path: &str, account: &Arc<Account>, origin: OriginPolicy) -> App {
    let account = account.clone();
    app.adapter(path, Some(origin), move || Box::new(socket::Socket::new(account.clone(), fastrand::u64(..))))
}

fn serve_api(app: App, path: &str, account: &Arc<Account>) -> App {
    let account = account.clone();
    app.adapter(path, Some(OriginPolicy::Any), move || Box::new(api::ApiRequest::new(account.clone())))
}

fn serve_bare_terminate(app: App, accounts: &[Arc<Account>]) -> App {
    let accounts: Arc<[_]> = accounts.into();
    app.adapter(api::BARE_TERMINATE_PATH, Some(OriginPolicy::Any), move || {
        Box::new(api::ApiRequest::by_key(accounts.clone()))
    })
}

/// Resets clients that may have missed events while this node was down or outside of the cluster.
struct Absence(Vec<Arc<Account>>);

#[service(name = "$pusher-absence")]
impl Absence {
    /// While a node is outside of the cluster, the others find none of its channels, and drop their events.
    #[after_init]
    async fn watch_for_absence(&self, channels: Channels, cluster: Cluster, timers: Timers) -> Result<()> {
        let mut accounts = self.0.clone();
        let mut present_at = None;
        accounts.retain(|account| account.has_bookmarks);
        for account in &accounts {
            account.restart.begin(cluster.clone(), account.service());
        }

        timers.every(ABSENCE_CHECK, move || {
            for account in &accounts {
                account.restart.expire();
            }

            let now = Instant::now();
            // Until the node is back, it cannot know whether it was missed.
            let is_back = !cluster.may_have_been_absent(now);
            if is_back
                && present_at.replace(now).is_some_and(|at| cluster.may_have_been_absent(at))
                && let channels @ 1.. = channels.end_occupied_here()
            {
                tracing::warn!(
                    channels,
                    "the node lost contact with the cluster for a while; its Pusher channels were reset"
                );
            }
            async {}
        })?;
        Ok(())
    }
}
