//! `dunlin drain`: says what a node's stop costs, and asks the node to stop.

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use dunlin::TlsConfig;
use dunlin_admin::{DrainCost, VoterGroup};
use dunlin_registry::grpc::RemoteRegistry;
use dunlin_registry::nodes::{Nodes, ask_to_stop_after, mark_stopping};
use dunlin_registry::store::Member;
use dunlin_registry::{Consistency, Registry};
use futures_util::future::join_all;
use serde_json::json;

use super::args::DrainArgs;
use super::members::one_node;
use super::{print_line, reach};

/// How long to wait for each voter's own status. The operator may be able to reach only some voters.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the command. `voters` is `None` if the registry is etcd or PostgreSQL.
pub(super) async fn run(
    registry: &impl Registry,
    voters: Option<&RemoteRegistry>,
    tls: Option<&TlsConfig>,
    args: &DrainArgs,
    out: &mut impl Write,
) -> Result<ExitCode> {
    let members = match voters {
        Some(voters) => voters.status().await.context("cannot list the voters")?.members,
        None => Vec::new(),
    };
    let full = join_all(members.iter().map(|member| id_if_disk_is_full(member, tls))).await;
    let full: Vec<u64> = full.into_iter().flatten().collect();

    drain(registry, &group_of(&members, &full), args, out).await?;
    Ok(ExitCode::SUCCESS)
}

/// Asks the member itself, because the others don't know. Returns `None` if it doesn't respond.
async fn id_if_disk_is_full(member: &Member, tls: Option<&TlsConfig>) -> Option<u64> {
    let client = reach::voters(&member.urls, tls).ok()?.with_timeout(DISK_TIMEOUT);
    let status = client.status().await.ok()?;
    status.is_disk_full.then_some(status.id)
}

async fn drain(
    registry: &impl Registry,
    voters: &VoterGroup,
    args: &DrainArgs,
    out: &mut impl Write,
) -> Result<()> {
    // Each further round means that another voter's drain has come first.
    let (name, cost) = loop {
        let mut table =
            Nodes::read(registry, Consistency::Linearizable).await.context("cannot list the nodes")?;
        let known = mark_stopping(registry, &mut table).await.context("cannot list the nodes")?;
        let node = one_node(&table, &args.name)?;

        let cost = DrainCost::of(node, &table, voters);
        if let Some(objection) = &cost.objection
            && !args.force
        {
            bail!(
                "cannot drain {} without --force. {objection} `dunlin members` lists the voters.",
                node.name
            );
        }
        if ask_to_stop_after(registry, node, known).await.context("cannot ask the node to stop")? {
            break (node.name.clone(), cost);
        }
    };

    if args.at.json {
        return print_line(out, format_args!("{}", json!(cost)));
    }
    print_line(out, format_args!("Asked {name} to drain."))?;
    cost.objection.iter().chain(&cost.effects).try_for_each(|line| print_line(out, format_args!("{line}")))
}

/// `full` has the IDs of the members whose disk is full.
fn group_of(members: &[Member], full: &[u64]) -> VoterGroup {
    let idle = members.iter().filter(|member| member.is_learner || full.contains(&member.id));
    VoterGroup {
        size: members.iter().filter(|member| !member.is_learner).count(),
        idle_urls: idle.flat_map(|member| member.urls.iter().cloned()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};
    use dunlin::{NodeRecord, NodeRole, NodeState};
    use dunlin_registry::MemoryRegistry;
    use dunlin_registry::nodes::Announced;

    use super::*;

    #[test]
    fn a_voter_with_a_full_disk_raises_the_quorum_but_does_not_help_to_reach_it() {
        let member = |id| Member { id, urls: vec![format!("http://n{id}")], ..Member::default() };
        let voters = group_of(&[member(1), member(2), member(3)], &[2]);
        assert_eq!(voters.size, 3);
        assert_eq!(voters.idle_urls, ["http://n2"]);
    }

    #[tokio::test]
    async fn the_second_of_three_voters_drains_only_with_force_even_before_the_first_has_begun() {
        let registry = MemoryRegistry::new();
        let members: Vec<_> = (1..=3).map(|id| Member { id, ..Member::default() }).collect();
        let voters = group_of(&members, &[]);
        let mut announced = Vec::new();
        for id in 1..=3 {
            let roles = vec![NodeRole::Voter.into()];
            let mut record = NodeRecord { id, name: format!("n{id}"), roles, ..NodeRecord::default() };
            record.set_state(NodeState::Up);
            announced
                .push(Announced::announce(registry.clone(), record, Duration::from_secs(60)).await.unwrap());
        }
        let output = async |line: &str| {
            let command = DrainArgs::augment_args(clap::Command::new("drain"));
            let args = DrainArgs::from_arg_matches(&command.get_matches_from(line.split(' '))).unwrap();
            let mut out = Vec::new();
            let result = drain(&registry, &voters, &args, &mut out).await;
            result.map(|()| String::from_utf8(out).unwrap())
        };

        let printed = output("drain n1").await.unwrap();
        assert!(printed.contains("one more failure loses the quorum"), "{printed}");

        let error = output("drain n2").await.unwrap_err().to_string();
        assert!(error.contains("--force") && error.contains("leaves 1 of 3 voters"), "{error}");

        // The rejected drain has not stopped n2.
        let printed = output("drain n3 --force").await.unwrap();
        assert!(printed.starts_with("Asked n3") && printed.contains("leaves 1 of 3 voters"), "{printed}");
    }
}
