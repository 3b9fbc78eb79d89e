//! The flags of `dunlin client`, with their help.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use dunlin_client::ChannelPosition;
use serde_json::Value;

use crate::target::Target;

/// Flags of `client`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin client ws://127.0.0.1:3250/        open a prompt; `help` lists its commands
  dunlin client tcp://127.0.0.1:3250 request Chat.join '{\"room\":\"pond\"}'
  dunlin client ws://127.0.0.1:3250/ request Chat.join - < body.json
  dunlin client wss://chat.example/ watch onLine --count 3 --token T
  dunlin client ws://127.0.0.1:3250/ sync Table.join '\"pond\"'
  dunlin client ws://127.0.0.1:3250/ subscribe chat:pond --last 20 --presence
  dunlin client ws://127.0.0.1:3250/ < commands.txt

Exit codes: 0 success, 1 failure, 2 invalid command line, 4 error response from
the server, 5 no connection or no answer in time.")]
pub(crate) struct ClientArgs {
    #[command(flatten)]
    pub(crate) target: Target,

    /// File with routes for completion, one per line, in addition to those of the server
    #[arg(long, value_name = "FILE")]
    pub(crate) routes: Option<PathBuf>,

    /// File for the history of the prompt; without it the history is not kept
    #[arg(long, value_name = "FILE")]
    pub(crate) history: Option<PathBuf>,

    /// Send and print bodies unchanged, also if they are not JSON
    #[arg(long, global = true)]
    pub(crate) raw: bool,

    #[command(subcommand)]
    pub(crate) command: Option<ClientCommand>,
}

/// A single action; without one there is a prompt.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum ClientCommand {
    /// Send a request, and print the response
    Request(Message),
    /// Send a notification, which has no response
    Notify(Message),
    /// Print pushes as they arrive
    Watch {
        /// Print only pushes of this route
        route: Option<String>,
        /// Stop after this number of pushes; fewer within --timeout are a failure
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        count: Option<u64>,
    },
    /// Enter a room, and show its synchronized state as it changes
    ///
    /// A terminal shows the current value in place. A pipe, or --json, gets the whole value as one line of JSON for each change. The command ends with the
    /// room, or after --timeout.
    Sync {
        #[command(flatten)]
        message: Message,
        /// Key of the room; only for a service with `many`
        #[arg(long, value_name = "KEY")]
        room: Option<String>,
        /// Stop after this number of values; fewer within --timeout are a failure
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        count: Option<u64>,
    },
    /// Subscribe to a channel, and print its items as they arrive
    ///
    /// Each line has the position, the event, the user if a client has sent the item, and the body. After a lost connection the command gets the missed
    /// items, or prints `reset`. It ends after --timeout, or when the application removes the user.
    Subscribe(Subscribe),
}

/// Flags of `subscribe`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Subscribe {
    /// Name of the channel, such as chat:pond
    pub(crate) channel: String,
    /// Begin with this number of items from the history, also after a reset
    #[arg(long, value_name = "N")]
    pub(crate) last: Option<usize>,
    /// Begin with the items after this position
    #[arg(long, value_name = "POSITION")]
    pub(crate) since: Option<ChannelPosition>,
    /// Data for the application's check of the permission
    #[arg(long, value_name = "JSON", value_parser = |text: &str| text.parse::<Value>())]
    pub(crate) data: Option<Value>,
    /// Also print the users of the channel whenever they change
    #[arg(long)]
    pub(crate) presence: bool,
    /// Stop after this number of items; fewer within --timeout are a failure
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) count: Option<u64>,
}

/// A message to send.
#[derive(Debug, Clone, Args)]
pub(crate) struct Message {
    /// Route, such as Chat.join
    pub(crate) route: String,
    /// Body in JSON; - reads it from standard input
    #[arg(default_value = "{}")]
    pub(crate) body: String,
}
