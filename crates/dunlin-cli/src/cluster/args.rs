//! Flags and help for the cluster commands.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use dunlin_node::cli::{duration, path, setting, trimmed};

pub(super) const DEFAULT_AT: &str = "http://127.0.0.1:7001";

/// The registry of a cluster, and how to connect to it.
#[derive(Debug, Clone, Args)]
pub(crate) struct RegistryArgs {
    /// Comma-separated voter URLs, tried in order until one responds
    #[arg(long, global = true, value_name = "URL", value_delimiter = ',', env = "DUNLIN_AT", hide_env_values = true, default_value = DEFAULT_AT, value_parser = url)]
    pub(crate) at: Vec<String>,

    /// Use the registry from this node configuration file instead of --at; also works for etcd and PostgreSQL
    #[arg(long, short, global = true, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Override one node setting; can be repeated, and replaces --at as --config does
    #[arg(long, global = true, value_name = "KEY=VALUE", value_parser = setting)]
    pub(crate) set: Vec<(String, String)>,

    /// How long to wait for a response, such as 500ms or 5s
    #[arg(long, global = true, value_name = "TIME", default_value = "5s", value_parser = duration)]
    pub(crate) timeout: Duration,

    /// Print JSON, one value per line
    #[arg(long, global = true)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) tls: RegistryTlsArgs,
}

impl RegistryArgs {
    /// Whether the flags select the registry through a node's settings.
    pub(super) const fn has_settings(&self) -> bool {
        self.config.is_some() || !self.set.is_empty()
    }
}

/// Files for mutual TLS with nodes. All three are required for https URLs.
#[derive(Debug, Clone, Args)]
pub(crate) struct RegistryTlsArgs {
    /// The cluster's CA certificate, for https URLs
    #[arg(long, global = true, value_name = "FILE", env = "DUNLIN_TLS_AUTHORITY", hide_env_values = true, value_parser = path())]
    pub(crate) tls_authority: Option<PathBuf>,

    /// Client certificate signed by the cluster's CA, such as a node's certificate
    #[arg(long, global = true, value_name = "FILE", env = "DUNLIN_TLS_CERTIFICATE", hide_env_values = true, value_parser = path())]
    pub(crate) tls_certificate: Option<PathBuf>,

    /// Private key for --tls-certificate
    #[arg(long, global = true, value_name = "FILE", env = "DUNLIN_TLS_KEY", hide_env_values = true, value_parser = path())]
    pub(crate) tls_key: Option<PathBuf>,
}

/// Flags of `kv`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin kv put motd hello              set a key
  dunlin kv put motd - < motd.txt       set it to the contents of a file
  dunlin kv get motd                    print its value; exit with 3 if it is missing
  dunlin kv get rooms/ --prefix --json  print all keys with this prefix as JSON
  dunlin kv watch rooms/ --prefix       print changes to them until Ctrl-C
  dunlin kv del rooms/ --prefix         delete them and print how many there were")]
pub(crate) struct KvArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    #[command(subcommand)]
    pub(crate) command: KvCommand,
}

/// Commands on keys.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum KvCommand {
    /// Print a key's value
    Get {
        #[command(flatten)]
        keys: Keys,
        /// Read from the first voter that responds, even without a leader; the value may be stale
        #[arg(long)]
        stale: bool,
    },
    /// Set a key
    Put {
        /// Key to set
        key: String,
        /// New value; use - to read it from standard input
        value: String,
    },
    /// Delete a key
    Del {
        #[command(flatten)]
        keys: Keys,
    },
    /// Print changes to a key as they happen
    Watch {
        #[command(flatten)]
        keys: Keys,
        /// Revision to start from, which can be in the past; 0 starts with the next change
        #[arg(long, value_name = "REVISION", default_value_t = 0)]
        from: u64,
    },
}

/// A key, or all keys with a prefix.
#[derive(Debug, Clone, Args)]
pub(crate) struct Keys {
    /// Key or prefix
    pub(crate) key: String,
    /// Select all keys that start with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
}

/// Flags of `members`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin members                              list the voters and show the leader
  dunlin members add 4 http://10.0.0.4:7001   add a voter before you start its node
  dunlin members remove 3                     remove a voter permanently
  dunlin members replace 3                    replace a lost voter with a new one

Voters are the nodes that store the cluster's registry and replicate it with Raft.")]
pub(crate) struct MembersArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    #[command(subcommand)]
    pub(crate) command: Option<MembersCommand>,
}

/// Changes of the voters.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum MembersCommand {
    /// Add a voter; it stays a non-voting learner until it has caught up
    Add {
        /// ID for the new voter; never reuse an ID
        id: u64,
        /// URL where the other voters can reach it
        #[arg(value_parser = url)]
        url: String,
    },
    /// Remove a voter permanently
    Remove {
        /// ID of the voter to remove
        id: u64,
    },
    /// Replace a lost voter, so that its node can start with an empty directory
    Replace {
        /// ID of the lost voter
        id: u64,
        /// URL of the new voter [default: the lost voter's URL]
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
    /// Make another voter the leader
    Transfer {
        /// ID of the new leader
        to: u64,
    },
}

/// Flags of `nodes`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin nodes           list all nodes with their state and services
  dunlin nodes --stale   show one voter's view, even if there is no leader
  dunlin nodes --json | jq -r 'select(.state == \"draining\") | .name'

If the cluster uses TLS, pass the files as flags or environment variables:
  export DUNLIN_TLS_AUTHORITY=ca.pem
  export DUNLIN_TLS_CERTIFICATE=node.pem DUNLIN_TLS_KEY=node.key
  dunlin nodes --at https://10.0.0.1:7001")]
pub(crate) struct NodesArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    /// Read from the first voter that responds, even without a leader; the list may be stale
    #[arg(long)]
    pub(crate) stale: bool,
}

/// Flags of `drain`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin drain gate-1

The node stops accepting new work, finishes its running requests, sends its
clients to other gates, and exits. The command prints what that costs.")]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    /// Node name as shown by `dunlin nodes`, or the node's ID if the name is not unique
    pub(crate) name: String,
    /// Drain a voter even if the registry then loses its quorum
    #[arg(long)]
    pub(crate) force: bool,
}

/// Flags of `rooms`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin rooms                  list all rooms and channels
  dunlin rooms Table            list only one service or namespace
  dunlin rooms chat:pond        find the node that hosts a channel
  dunlin rooms members Table a  list who is in the room a, and its host
  dunlin rooms user ann         list the rooms in which a user has a seat
  dunlin rooms move backend-1   move a node's rooms to other nodes
  dunlin rooms end Table pond   end a room, or delete a parked one
  dunlin rooms --failing        list the rooms that are parked, slow or unsavable
  dunlin rooms release Table    let a service's parked rooms open again

The command looks up the nodes in the registry, then connects to the cluster port
of each node that hosts rooms. For a single server, run it on that machine with
the server's --config, and it uses the admin port.")]
pub(crate) struct RoomsArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,
    /// List only this service, namespace or channel
    pub(crate) service: Option<String>,
    /// List the stored rooms that failed to load because a node cannot read them
    #[arg(long)]
    pub(crate) unreadable: bool,
    /// List the rooms that are parked, have strikes, are slow, or cannot be saved
    #[arg(long, visible_alias = "parked", conflicts_with = "unreadable")]
    pub(crate) failing: bool,
    #[command(subcommand)]
    pub(crate) command: Option<RoomsCommand>,
}

/// Commands on rooms.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum RoomsCommand {
    /// List a room's members and spectators, with their gates and its host
    Members {
        /// Service name
        service: String,
        /// Room key
        key: String,
    },
    /// List the rooms in which a user has a seat, with their hosts
    User {
        /// User ID
        uid: String,
    },
    /// Move a node's rooms to other nodes, if their services support moving
    Move {
        /// Node name as shown by `dunlin nodes`, or the node's ID if the name is not unique
        node: String,
    },
    /// Let parked rooms open again from their last save, and forget their strikes
    Release {
        /// Service name
        service: String,
        /// Room key. Without it, all of the service's rooms are released
        key: Option<String>,
    },
    /// End a room and notify its members, or delete one that is parked or unreadable
    End {
        /// Service name, or a channel's namespace
        service: String,
        /// Room key
        key: String,
    },
}

fn url(text: &str) -> Result<String, String> {
    // The text is one item of a list, and the quotes may be around the whole list.
    let text = trimmed(text).trim_matches(['"', '\'']);
    let is_url = ["http://", "https://"]
        .iter()
        .any(|scheme| text.strip_prefix(scheme).is_some_and(|rest| !rest.is_empty()));
    if is_url { Ok(text.to_owned()) } else { Err("expected a URL, such as http://10.0.0.1:7001".to_owned()) }
}
