//! The `dunlin` command line and its help.

use clap::{Parser, Subcommand};
use dunlin_demo::DemoArgs;
use dunlin_node::cli::dunlin_version;

use crate::bench::BenchArgs;
use crate::certs::CertsArgs;
use crate::client::ClientArgs;
use crate::cluster::{
    BackupArgs, BalanceArgs, DrainArgs, KvArgs, LeaderArgs, MembersArgs, NodesArgs, RestoreArgs, RoomsArgs,
};
use crate::docs::{CompletionsArgs, ManArgs};
use crate::erase::EraseArgs;
use crate::key::KeyArgs;
use crate::new::NewArgs;
use crate::secret::SecretArgs;
use crate::source::SourceArgs;
use crate::store::StoreArgs;
use crate::token::TokenArgs;

#[cfg(test)]
mod flags;

/// The name of the command.
pub(crate) const NAME: &str = "dunlin";

/// The headings of `dunlin --help`, each with its commands.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Start a project", &["new", "dev", "demo", "gen", "source"]),
    ("Run a node", &["serve", "check-config", "health", "store"]),
    ("Create credentials", &["key", "secret", "token", "certs"]),
    ("Talk to a running server", &["client", "bench", "erase"]),
    ("Operate a cluster", &["nodes", "rooms", "balance", "drain", "kv"]),
    ("Manage the registry", &["members", "leader", "backup", "restore"]),
    ("Shell and help", &["completions", "man", "help"]),
];

/// dunlin, a realtime server framework
#[derive(Debug, Parser)]
#[command(name = NAME, version = dunlin_version(), arg_required_else_help = true, subcommand_required = true)]
#[command(help_template = help_template())]
#[command(after_help = "Try it:
  dunlin demo
  dunlin new pond-chat
  dunlin new issue-board --board

Exit codes: 0 success, 1 failure, 2 invalid arguments or settings, 3 key not
found, 4 error response (`client`), 5 connection failed or timed out (`client`
and `bench`), 6 unclean shutdown (`serve`) or breaking change (`gen check`).
Cluster commands exit with 1 if the registry is unreachable.")]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// All commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Node(dunlin_node::cli::Command),
    #[command(flatten)]
    Tool(Tool),
}

/// The commands other than the node commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Tool {
    /// Back up a cluster's registry to a file
    Backup(BackupArgs),
    /// Rebalance sessions, rooms and channels across the nodes
    Balance(BalanceArgs),
    /// Load-test a server
    Bench(BenchArgs),
    /// Create a CA and TLS certificates for development
    Certs(CertsArgs),
    /// Connect to a server to send requests and watch pushes or channels
    Client(ClientArgs),
    /// Print a shell completion script
    Completions(CompletionsArgs),
    /// Run a three-node demo cluster that you can break from the browser
    ///
    /// Runs three nodes in one process. Each is a gate, a backend and a voter. The nodes share a pond, where
    /// bots swim over real sockets. From the demo's web page you can kill the leader, cut a link or drain a
    /// node, and see what gets lost.
    Demo(DemoArgs),
    /// Shut a node down gracefully
    Drain(DrainArgs),
    /// Erase a channel item, a channel's history, or a user's items
    Erase(EraseArgs),
    /// Create a key for the server API
    Key(KeyArgs),
    /// Read, set, delete and watch registry keys
    Kv(KvArgs),
    /// Transfer leadership to another voter
    Leader(LeaderArgs),
    /// Write the man pages to a directory
    Man(ManArgs),
    /// List, add, remove or replace a cluster's voters
    Members(MembersArgs),
    /// Create a project: a chat, a game or a live issue board
    New(NewArgs),
    /// List a cluster's nodes
    Nodes(NodesArgs),
    /// Restore the registry from a backup or from a surviving voter
    Restore(RestoreArgs),
    /// List, move or end a cluster's rooms
    Rooms(RoomsArgs),
    /// Create the secret that signs a node's requests to your web app
    Secret(SecretArgs),
    /// Copy dunlin's library source into a project, or update the copy
    Source(SourceArgs),
    /// Print the PostgreSQL schema, or copy a file store to PostgreSQL
    Store(StoreArgs),
    /// Sign a login token for development
    Token(TokenArgs),
}

/// The layout of `dunlin --help`. clap lists all subcommands under one heading, so this writes the groups.
fn help_template() -> String {
    // clap adds its own `help` only when it builds the command.
    let help = clap::Command::new("help").about("Print this message or the help of a command");
    let all = Command::augment_subcommands(clap::Command::new(NAME)).subcommand(help);
    let header = all.get_styles().get_header();
    let literal = all.get_styles().get_literal();
    let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    for (heading, names) in GROUPS {
        lines.push(format!("\n{header}{heading}:{header:#}"));
        for name in names {
            if let Some(about) = all.find_subcommand(name).and_then(clap::Command::get_about) {
                lines.push(format!("  {literal}{name:<12}{literal:#}  {about}"));
            }
        }
    }
    lines.push(format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}"));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let mut command = Cli::command();
        command.build();
        let mut names: Vec<_> = command.get_subcommands().map(clap::Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        names.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, names);
    }

    #[test]
    fn invalid_urls_and_durations_are_rejected_with_an_example() {
        let parse = |line: &str| Cli::try_parse_from(line.split(' '));
        assert!(
            parse("dunlin members --at http://10.0.0.1:7001,http://10.0.0.2:7001 --timeout 500ms").is_ok()
        );
        let error = parse("dunlin nodes --at 10.0.0.1:7001").unwrap_err().to_string();
        assert!(error.contains("such as http://10.0.0.1:7001"), "{error}");
        let error = parse("dunlin nodes --timeout soon").unwrap_err().to_string();
        assert!(error.contains("such as 500ms or 5s"), "{error}");
    }

    /// The long help of a command and its subcommands.
    fn helps(command: &mut clap::Command, all: &mut Vec<(String, String)>) {
        let name = command.get_bin_name().unwrap_or("dunlin").replace(' ', "-");
        all.push((name, command.render_long_help().to_string()));
        for subcommand in command.get_subcommands_mut().filter(|command| command.get_name() != "help") {
            helps(subcommand, all);
        }
    }

    #[test]
    fn the_help_of_every_command_is_as_reviewed() {
        let mut command = Cli::command().term_width(100);
        command.build();
        let mut all = Vec::new();
        helps(&mut command, &mut all);
        for (name, help) in all {
            insta::assert_snapshot!(format!("help-{name}"), help);
        }
    }

    #[test]
    fn every_command_shows_an_example_of_itself() {
        let mut command = Cli::command();
        command.build();
        for command in command.get_subcommands().filter(|command| command.get_name() != "help") {
            let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let example = format!("\n  dunlin {}", command.get_name());
            assert!(examples.contains(&example), "{}: {examples}", command.get_name());
        }
    }

    /// Splits a line as a shell does, up to a comment.
    fn words(line: &str) -> Vec<String> {
        let mut words = Vec::new();
        for (n, piece) in line.split('\'').enumerate() {
            match n % 2 {
                0 => words.extend(piece.split_whitespace().map(str::to_owned)),
                _ => words.push(piece.to_owned()),
            }
        }
        let len = words.iter().position(|word| word == "#" || word == ">").unwrap_or(words.len());
        words.truncate(len);
        words
    }

    #[test]
    fn the_documentation_has_a_valid_example_of_every_command() {
        let page = include_str!("../../../docs/cli.md");
        let examples: Vec<_> = page.lines().filter(|line| line.starts_with("dunlin ")).map(words).collect();
        for example in &examples {
            Cli::try_parse_from(example).unwrap_or_else(|error| panic!("{example:?}: {error}"));
        }
        let command = Cli::command();
        let names = command.get_subcommands().map(clap::Command::get_name);
        for name in names.filter(|name| *name != "help") {
            assert!(examples.iter().any(|words| words[1] == name), "no example of {name}");
            assert!(page.contains(&format!("](#{name})")), "{name} is not in the table");
        }
    }
}
