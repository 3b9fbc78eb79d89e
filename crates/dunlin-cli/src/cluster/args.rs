//! The flags of commands that ask a cluster, with their help.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use dunlin_node::cli::{duration, path, trimmed};

pub(super) const DEFAULT_AT: &str = "http://127.0.0.1:7001";

/// The registry of a cluster, and how to connect to it.
#[derive(Debug, Clone, Args)]
pub(crate) struct RegistryArgs {
    /// URLs of voters; if one does not answer, the next is asked
    #[arg(long, global = true, value_name = "URL", value_delimiter = ',', env = "DUNLIN_AT", hide_env_values = true, default_value = DEFAULT_AT, value_parser = url)]
    pub(crate) at: Vec<String>,

    /// Settings of a node, as for `dunlin serve`; its registry is used instead of --at, also if that is etcd or PostgreSQL
    #[arg(long, short, global = true, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Time limit for an answer, such as 500ms or 5s
    #[arg(long, global = true, value_name = "TIME", default_value = "5s", value_parser = duration)]
    pub(crate) timeout: Duration,

    /// Print JSON, one value per line
    #[arg(long, global = true)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) tls: RegistryTlsArgs,
}

/// Files for mutual TLS with nodes. All three are required for https URLs.
#[derive(Debug, Clone, Args)]
pub(crate) struct RegistryTlsArgs {
    /// Certificate of the cluster's authority, for https URLs
    #[arg(long, global = true, value_name = "FILE", env = "DUNLIN_TLS_AUTHORITY", hide_env_values = true, value_parser = path())]
    pub(crate) tls_authority: Option<PathBuf>,

    /// Client certificate signed by that authority, such as that of a node
    #[arg(long, global = true, value_name = "FILE", env = "DUNLIN_TLS_CERTIFICATE", hide_env_values = true, value_parser = path())]
    pub(crate) tls_certificate: Option<PathBuf>,

    /// Private key of that certificate
    #[arg(long, global = true, value_name = "FILE", env = "DUNLIN_TLS_KEY", hide_env_values = true, value_parser = path())]
    pub(crate) tls_key: Option<PathBuf>,
}

/// Flags of `kv`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin kv put motd hello              set a key
  dunlin kv put motd - < motd.txt       set it to the content of a file
  dunlin kv get motd                    print its value; exit code 3 if there is none
  dunlin kv get rooms/ --prefix --json  print all keys with this prefix as JSON
  dunlin kv watch rooms/ --prefix       print their changes until Ctrl-C
  dunlin kv del rooms/ --prefix         delete them, and print their number")]
pub(crate) struct KvArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    #[command(subcommand)]
    pub(crate) command: KvCommand,
}

/// Commands on keys.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum KvCommand {
    /// Print the value of a key
    Get {
        #[command(flatten)]
        keys: Keys,
        /// Read from the voter that answers, without a leader; the value may be outdated
        #[arg(long)]
        stale: bool,
    },
    /// Set a key
    Put {
        /// Key to set
        key: String,
        /// New value; - reads it from standard input
        value: String,
    },
    /// Delete a key
    Del {
        #[command(flatten)]
        keys: Keys,
    },
    /// Print the changes of a key
    Watch {
        #[command(flatten)]
        keys: Keys,
        /// First revision to print, which may be a past one; 0 is the next change
        #[arg(long, value_name = "REVISION", default_value_t = 0)]
        from: u64,
    },
}

/// A key, or all keys with a prefix.
#[derive(Debug, Clone, Args)]
pub(crate) struct Keys {
    /// Key or prefix
    pub(crate) key: String,
    /// Select all keys that begin with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
}

/// Flags of `members`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin members                              list the voters with their leader
  dunlin members add 4 http://10.0.0.4:7001   add a voter before its node starts
  dunlin members remove 3                     remove a voter permanently
  dunlin members replace 3                    replace a lost voter by a new one")]
pub(crate) struct MembersArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    #[command(subcommand)]
    pub(crate) command: Option<MembersCommand>,
}

/// Changes of the voters.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum MembersCommand {
    /// Add a voter, as a learner until it has the log
    Add {
        /// ID of the new voter; must never have been used before
        id: u64,
        /// URL for the other voters
        #[arg(value_parser = url)]
        url: String,
    },
    /// Remove a voter permanently
    Remove {
        /// ID of the voter
        id: u64,
    },
    /// Replace a lost voter; its node then starts with an empty directory
    Replace {
        /// ID of the lost voter
        id: u64,
        /// URL of the new voter [default: that of the lost voter]
        #[arg(long, value_parser = url)]
        url: Option<String>,
    },
}

/// Flags of `leader`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin leader transfer 2   make voter 2 the leader")]
pub(crate) struct LeaderArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    #[command(subcommand)]
    pub(crate) command: LeaderCommand,
}

/// Commands on the leader.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum LeaderCommand {
    /// Transfer the leadership to a voter
    Transfer {
        /// ID of the new leader
        to: u64,
    },
}

/// Flags of `nodes`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin nodes           list all nodes with state and services
  dunlin nodes --stale   list them without a leader, as one voter knows them
  dunlin nodes --json | jq -r 'select(.state == \"draining\") | .name'

For a cluster with TLS, flags or variables name the files:
  export DUNLIN_TLS_AUTHORITY=ca.pem
  export DUNLIN_TLS_CERTIFICATE=node.pem DUNLIN_TLS_KEY=node.key
  dunlin nodes --at https://10.0.0.1:7001")]
pub(crate) struct NodesArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    /// Read from the voter that answers, without a leader; the list may be outdated
    #[arg(long)]
    pub(crate) stale: bool,
}

/// Flags of `drain`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin drain gate-1

The node accepts nothing new, finishes its requests, sends its clients to other
gates, and stops.")]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    /// Name of the node as in `dunlin nodes`, or its ID if several nodes have that name
    pub(crate) name: String,
}

/// Flags of `rooms`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin rooms                  list all rooms and channels
  dunlin rooms Table            list those of one service or namespace
  dunlin rooms chat:pond        find the node of a channel
  dunlin rooms move backend-1   move the rooms of a node to other nodes
  dunlin rooms end Table pond   end a room

The command reads the nodes from the registry, and then connects to each node
with rooms at its cluster port.")]
pub(crate) struct RoomsArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    /// List only this service, namespace or channel
    pub(crate) service: Option<String>,
    #[command(subcommand)]
    pub(crate) command: Option<RoomsCommand>,
}

/// Changes of rooms.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum RoomsCommand {
    /// Move the rooms of a node to other nodes, as far as their services support it
    Move {
        /// Name of the node as in `dunlin nodes`, or its ID if several nodes have that name
        node: String,
    },
    /// End a room; its members are notified
    End {
        /// Name of the service, or the namespace of a channel
        service: String,
        /// Key of the room
        key: String,
    },
}

fn url(text: &str) -> Result<String, String> {
    // The text is one item of a list, and the quotes may be around the whole list.
    let text = trimmed(text).trim_matches(['"', '\'']);
    let is_url = ["http://", "https://"]
        .iter()
        .any(|scheme| text.strip_prefix(scheme).is_some_and(|rest| !rest.is_empty()));
    if is_url { Ok(text.to_owned()) } else { Err("write a URL, such as http://10.0.0.1:7001".to_owned()) }
}
