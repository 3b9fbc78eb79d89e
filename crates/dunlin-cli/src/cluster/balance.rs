//! `dunlin balance`: asks the nodes to rebalance, and shows each one's load.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use dunlin::internal::{LoadShare, Operator};
use dunlin::{NodeRecord, NodeTable, TlsConfig};
use dunlin_registry::Registry;
use dunlin_registry::nodes::NodeState;
use futures_util::future::try_join_all;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::args::RegistryArgs;
use super::columns::Columns;
use super::members::read_nodes;
use super::print_line;
use super::rooms::url;

/// Interval between polls, long enough for each node to run a balancing round.
const PAUSE: Duration = Duration::from_millis(2_500);
/// How long the nodes keep acting on the request.
const WAIT_MAX: Duration = Duration::from_secs(115);

/// Flags of `balance`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin balance          rebalance now and wait for the result
  dunlin balance --show   show each node's load, and why nothing is moving

The command connects to each node's cluster port. It waits up to two minutes, and
fails if the load is still uneven. To have nodes rebalance automatically, set
`cluster.balance`.")]
pub(crate) struct BalanceArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    /// Show the load without moving anything
    #[arg(long)]
    show: bool,
}

type Loads<'a> = Vec<(&'a NodeRecord, Vec<LoadShare>)>;

pub(super) async fn run(
    registry: &impl Registry,
    tls: Option<&TlsConfig>,
    args: &BalanceArgs,
    out: &mut impl Write,
) -> Result<ExitCode> {
    let (nodes, _) = read_nodes(registry, false).await.context("cannot list the nodes")?;
    let operator = Operator::new(tls, args.at.timeout).context("cannot set up TLS")?;

    let mut loads = ask_all(&nodes, async |url| operator.load(url).await).await?;
    if !args.show {
        ask_all(&nodes, async |url| operator.balance(url).await).await?;
        // One node's last moves may overload another, which notices only in its next round.
        let deadline = Instant::now() + WAIT_MAX;
        let mut quiet_count = 0;
        while quiet_count < 2 && Instant::now() < deadline {
            sleep(PAUSE).await;
            loads = ask_all(&nodes, async |url| operator.load(url).await).await?;
            quiet_count = if has_state(&loads, |state| ["checking", "moving"].contains(&state)) {
                0
            } else {
                quiet_count + 1
            };
        }
    }

    if args.at.json {
        for (node, shares) in &loads {
            print_line(out, format_args!("{}", json!({ "node": node.name, "load": shares })))?;
        }
    } else {
        print_line(out, format_args!("{}", table(&loads)))?;
    }

    if !args.show && has_state(&loads, |state| !["even", "unfit"].contains(&state)) {
        bail!("the load is still uneven; each node's state shows why");
    }
    Ok(ExitCode::SUCCESS)
}

/// Queries all serving nodes concurrently. Returns those that can carry load, by name.
async fn ask_all<'a>(
    nodes: &'a NodeTable,
    ask: impl AsyncFn(&'a str) -> dunlin::Result<Vec<LoadShare>>,
) -> Result<Loads<'a>> {
    let serves = |node: &&NodeRecord| node.state() == NodeState::Up && !nodes.is_cut_off(node.node_id());
    let asking = nodes.iter().filter(serves).map(async |node| {
        let shares = ask(url(nodes, node)).await;
        anyhow::Ok((node, shares.with_context(|| format!("cannot read the load of {}", node.name))?))
    });
    let mut loads: Loads<'a> = try_join_all(asking).await?;
    loads.retain(|(_, shares)| !shares.is_empty());
    loads.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
    Ok(loads)
}

fn has_state(loads: &Loads<'_>, is_meant: impl Fn(&str) -> bool) -> bool {
    loads.iter().flat_map(|(_, shares)| shares).any(|share| is_meant(&share.state))
}

/// Formats each node's counts, with a legend for states other than `even`.
fn table(loads: &Loads<'_>) -> String {
    let mut columns = Columns::new(["NODE", "SESSIONS", "ROOMS", "CHANNELS"]);
    let mut reasons = BTreeSet::new();
    for (node, shares) in loads {
        let mut cell = |kind: &str| match shares.iter().find(|share| share.kind == kind) {
            None => "-".to_owned(),
            Some(share) if share.state == "even" => share.count.to_string(),
            Some(LoadShare { count, state, reason, .. }) => {
                reasons.insert(format!("\n{state}: {reason}"));
                format!("{count} ({state})")
            }
        };
        columns.add([node.name.clone(), cell("sessions"), cell("rooms"), cell("channels")]);
    }
    let gap = if reasons.is_empty() { "" } else { "\n" };
    format!("{columns}{gap}{}", reasons.into_iter().collect::<String>())
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;
    use dunlin::{App, ClusterConfig, Node};
    use dunlin_channels::{ChannelRules, WithChannels as _};
    use dunlin_registry::MemoryRegistry;
    use serde_json::Value;

    use super::*;

    async fn node(name: &str, registry: &MemoryRegistry) -> Node {
        let mut config = ClusterConfig::new(name, "127.0.0.1:0").registry(registry.clone());
        // A busy machine must not change the cluster's membership.
        (config.timing.lease_ttl, config.timing.silence_max) =
            (Duration::from_secs(60), Duration::from_secs(30));
        let app = App::for_tests().balance(false).channels("chat", ChannelRules::anyone());
        app.cluster(config).listen("127.0.0.1:0").start().await.unwrap()
    }

    async fn output(registry: &MemoryRegistry, line: &str) -> (String, bool) {
        let command = BalanceArgs::augment_args(clap::Command::new("balance"));
        let args = BalanceArgs::from_arg_matches(&command.get_matches_from(line.split(' '))).unwrap();
        let mut out = Vec::new();
        let is_ok = run(registry, None, &args, &mut out).await.is_ok();
        (String::from_utf8(out).unwrap(), is_ok)
    }

    #[tokio::test]
    #[ignore = "real time: runs alone"]
    async fn the_command_moves_what_it_can_without_the_setting_and_says_why_the_rest_stays() {
        let registry = MemoryRegistry::new();
        let one = node("one", &registry).await;
        let mut clients = Vec::new();
        for key in ["pond", "lake"] {
            // A session that can't resume can't move.
            let builder =
                dunlin_client::Client::builder(&format!("ws://{}", one.addrs()[0])).without_resume();
            let client = builder.connect().await.unwrap();
            client.request::<_, Value>("$channel:chat.subscribe", &json!({ "key": key })).await.unwrap();
            clients.push(client);
        }
        let _two = node("two", &registry).await;
        let (shown, is_ok) = output(&registry, "balance --show --json --timeout 30s").await;
        let first: Value = serde_json::from_str(shown.lines().next().unwrap()).unwrap();
        assert_eq!((&first["node"], &first["load"][1]["count"], is_ok), (&json!("one"), &json!(2), true));

        let expected = "NODE  SESSIONS       ROOMS  CHANNELS\n\
                        one   2 (immovable)  -      1\n\
                        two   0              -      1\n\
                        \n\
                        immovable: the node has too many, but none of them can move unnoticed\n";
        assert_eq!(output(&registry, "balance --timeout 30s").await, (expected.to_owned(), false));
        clients.pop();
        assert!(output(&registry, "balance --timeout 30s").await.1);
    }
}
