//! Commands that query a running cluster's nodes, voters and registry keys.
//!
//! - `reach.rs` connects to the registry selected by the flags in `args.rs`.
//! - `kv.rs` implements the key commands, and `members.rs` the voter and node commands. `missing.rs` groups
//!   missing links, and `columns.rs` formats tables. `drain.rs` stops a node.
//! - `rooms.rs` and `balance.rs` implement the room and load commands, which contact the nodes directly.
//! - `copies.rs` keeps those two from reaching another cluster through a copy of its database.
//! - `backup.rs` writes the registry to a file, and `restore.rs` creates a new group of voters from it.

mod args;
mod backup;
mod balance;
mod columns;
mod copies;
mod drain;
mod kv;
mod members;
mod missing;
mod reach;
mod restore;
mod rooms;

use std::io::{Write, stdout};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow};
use dunlin::TlsConfig;
use dunlin_node::cli::OutputClosed;
use dunlin_registry::{Registry, RegistryError};

use self::args::RegistryArgs;
pub(crate) use self::args::{DrainArgs, KvArgs, LeaderArgs, MembersArgs, NodesArgs, RoomsArgs};
pub(crate) use self::backup::BackupArgs;
pub(crate) use self::balance::BalanceArgs;
use self::reach::{RegistryClient, listed, registry_client, single_server};
pub(crate) use self::restore::{RestoreArgs, restore};

/// Exit code of `kv get` if there is no such key.
const NOT_FOUND: u8 = 3;

/// How long a failed command waits for a voter's status, to improve its advice.
const STATUS_TIMEOUT: Duration = Duration::from_millis(300);

/// A command with its flags.
pub(crate) enum Query {
    Backup(BackupArgs),
    Balance(BalanceArgs),
    Drain(DrainArgs),
    Kv(KvArgs),
    Leader(LeaderArgs),
    Members(MembersArgs),
    Nodes(NodesArgs),
    Rooms(RoomsArgs),
}

impl Query {
    fn at(&self) -> &RegistryArgs {
        match self {
            Self::Backup(args) => &args.at,
            Self::Balance(args) => &args.at,
            Self::Drain(args) => &args.at,
            Self::Kv(args) => &args.at,
            Self::Leader(args) => &args.at,
            Self::Members(args) => &args.at,
            Self::Nodes(args) => &args.at,
            Self::Rooms(args) => &args.at,
        }
    }
}

/// Runs a command and prints the result.
pub(crate) async fn run(query: Query) -> Result<ExitCode> {
    if let Query::Rooms(args) = &query
        && let Some(config) = single_server(&args.at)?.map(Box::new)
    {
        return Box::pin(rooms::run_single(&config, args, &mut stdout())).await;
    }

    let (client, asked, tls) = registry_client(query.at())?;
    let registry: Arc<dyn Registry> = match &client {
        RegistryClient::Voters(registry) => Arc::new(registry.clone()),
        RegistryClient::Etcd(registry) => Arc::new(registry.clone()),
        RegistryClient::Postgres(registry) => Arc::new(registry.clone()),
    };
    let error = match ask(&client, &registry, tls.as_ref(), &query).await {
        Err(error) if is_unavailable(&error) => error,
        result => return result,
    };
    let cause = registry.outage_cause();
    let reason = cause.map_or_else(|| format!("{error:#}"), |cause| format!("{error}: {cause}"));
    let advice = advice(&client, &query).await;
    Err(anyhow!("{reason}; tried {} for {:?}; {advice}", listed(&asked), query.at().timeout))
}

async fn ask(
    client: &RegistryClient,
    registry: &impl Registry,
    tls: Option<&TlsConfig>,
    query: &Query,
) -> Result<ExitCode> {
    // Some commands need voters. With another registry, the error names the tool to use instead.
    let voters = |for_etcd: &str, for_postgres: &str| match client {
        RegistryClient::Voters(voters) => Ok(voters),
        RegistryClient::Etcd(_) => Err(no_voters("etcd", for_etcd)),
        RegistryClient::Postgres(_) => Err(no_voters("PostgreSQL", for_postgres)),
    };
    let group = || voters("etcdctl member", "dunlin nodes");

    // Voters and etcd expire copied records on their own.
    if matches!((client, query), (RegistryClient::Postgres(_), Query::Balance(_) | Query::Rooms(_))) {
        Box::pin(copies::reject_copy(registry, tls, query.at().timeout)).await?;
    }

    let out = &mut stdout();
    match query {
        Query::Backup(args) => backup::run(voters("etcdctl snapshot save", "pg_dump")?, args, out).await,
        Query::Balance(args) => balance::run(registry, tls, args, out).await,
        Query::Drain(args) => drain::run(registry, group().ok(), tls, args, out).await,
        Query::Kv(args) => kv::run(registry, args, out).await,
        Query::Leader(args) => members::transfer(group()?, args).await,
        Query::Members(args) => members::members(group()?, args, out).await,
        Query::Nodes(args) => members::nodes(registry, args, out).await,
        Query::Rooms(args) => rooms::run(registry, tls, args, out).await,
    }
}

fn no_voters(registry: &str, tool: &str) -> Error {
    anyhow!("this cluster has no voters: its registry is {registry}; use `{tool}`")
}

fn is_unavailable(error: &Error) -> bool {
    matches!(error.downcast_ref::<RegistryError>(), Some(RegistryError::TimedOut | RegistryError::NoLeader))
}

/// Says what to check when the registry is unavailable.
async fn advice(client: &RegistryClient, query: &Query) -> &'static str {
    let voters = match client {
        RegistryClient::Voters(voters) => voters,
        RegistryClient::Etcd(_) => return "check that etcd is running, and the settings in `cluster.etcd`",
        RegistryClient::Postgres(_) => return "check that the database is running and reachable",
    };

    let status = voters.clone().with_timeout(STATUS_TIMEOUT).status().await;
    if status.is_ok_and(|status| status.is_disk_full) {
        return "free some space on that voter's disk, or use another voter; `kv get --stale` still works";
    }

    // A voter reports its status even without a quorum, which rules out a wrong address.
    let is_change = matches!(query, Query::Members(args) if args.command.is_some());
    if is_change && voters.status().await.is_ok() {
        return "a voter is reachable, but a membership change needs a quorum: start a majority of the \
                voters, or use `dunlin restore --from-dir` if they are permanently lost";
    }

    match (query.at().has_settings(), &query.at().tls.tls_authority) {
        (true, _) => {
            "check that a majority of the voters is running, and look for connection or TLS errors in \
             their logs"
        }
        (false, Some(_)) => "check --at and the TLS files, and that a majority of the voters is running",
        (false, None) if matches!(query, Query::Rooms(_)) => {
            "for a single server, pass its settings with --config; for a cluster, check --at (TLS needs \
             https://), and that a majority of the voters is running"
        }
        (false, None) => {
            "check --at (a TLS cluster needs https://), and that a majority of the voters is running"
        }
    }
}

/// Prints one line of output.
fn print_line(out: &mut impl Write, line: std::fmt::Arguments<'_>) -> Result<()> {
    writeln!(out, "{line}").context(OutputClosed)
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use dunlin::{App, ClusterConfig, VoterConfig};

    use super::*;
    use crate::cli::{Cli, Command, Tool};

    fn parse_query(line: &str) -> Query {
        match Cli::try_parse_from(line.split(' ')).unwrap().command {
            Command::Tool(Tool::Members(args)) => Query::Members(args),
            Command::Tool(Tool::Nodes(args)) => Query::Nodes(args),
            _ => panic!("{line}"),
        }
    }

    #[tokio::test]
    async fn an_unreachable_database_or_etcd_is_named_instead_of_the_timeout() {
        let (dir, addr) = (tempfile::tempdir().unwrap(), dunlin_test_ports::reserve().unwrap());
        let file = dir.path().join("node.toml");
        let database = format!("cluster.registry = 'postgres'\nstore.postgres_url = 'postgres://a@{addr}/b'");
        let etcd = format!("cluster.etcd.members = ['http://{addr}']");
        for (settings, expected) in [(database, "check that the database"), (etcd, "etcd member 127.")] {
            std::fs::write(&file, settings).unwrap();
            let query = parse_query(&format!("dunlin nodes --timeout 100ms --config {}", file.display()));
            let error = Box::pin(run(query)).await.unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("--timeout"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_failed_membership_change_blames_the_address_only_if_no_voter_responds() {
        let (dir, addr) = (tempfile::tempdir().unwrap(), dunlin_test_ports::reserve().unwrap());
        let url = format!("http://{addr}");
        let query = parse_query(&format!("dunlin members replace 3 --at {url} --timeout 100ms"));
        let error = Box::pin(run(query)).await.unwrap_err().to_string();
        assert!(error.contains("check --at"), "{error}");

        let cluster = ClusterConfig::new("alone", addr.to_string())
            .voters([(1, url.as_str())])
            .voter(VoterConfig::new(1, dir.path().join("voter")));
        let node = App::for_tests().cluster(cluster).start().await.unwrap();
        let query = parse_query(&format!("dunlin members replace 3 --at {url} --timeout 30s"));
        let (client, ..) = registry_client(query.at()).unwrap();
        let text = advice(&client, &query).await;
        assert!(text.contains("needs a quorum") && !text.contains("--at"), "{text}");
        node.stop().await;
    }
}
