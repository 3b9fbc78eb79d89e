//! `dunlin erase`: erases channel items. It uses the server API, which checks the key and writes the audit
//! log.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use clap::{ArgGroup, Args};
use dunlin_http::{RequestBody, Transport};
use dunlin_net::masked_url;
use dunlin_node::cli::{OutputClosed, escaped, nonzero_duration, path, text};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::target::tls;

/// Maximum response length. A node responds with just a number or an error.
const RESPONSE_LEN_MAX: usize = 64 << 10;

/// Flags of `erase`.
#[derive(Clone, Args)]
#[command(group = ArgGroup::new("items").required(true))]
#[command(after_help = "Examples:
  export DUNLIN_KEY=$(dunlin key privacy --may erase)
  dunlin erase chat:pond --id line-77       erase one item
  dunlin erase chat:pond --all              erase the whole history
  dunlin erase --user ann --all-channels    erase all of a user's items

Erasing cannot be undone. If the command fails, you can safely retry it.")]
pub(crate) struct EraseArgs {
    /// Channel name, such as chat:pond
    #[arg(required_unless_present = "all_channels")]
    channel: Option<String>,

    /// Erase the item at this position
    #[arg(long, group = "items")]
    position: Option<String>,

    /// Erase the item that was published with this ID
    #[arg(long, group = "items")]
    id: Option<String>,

    /// Erase the items that this user sent or authored
    #[arg(long, group = "items", value_name = "UID")]
    user: Option<String>,

    /// Erase the channel's whole history
    #[arg(long, group = "items")]
    all: bool,

    /// With --user, erase the user's items from every channel
    #[arg(long, conflicts_with_all = ["channel", "position", "id", "all"])]
    all_channels: bool,

    /// URL of any node's server API
    #[arg(long, value_name = "URL", env = "DUNLIN_API", hide_env_values = true, value_parser = text)]
    #[arg(default_value = "http://127.0.0.1:7080")]
    api: String,

    /// API key with the `erase` permission
    #[arg(long, env = "DUNLIN_KEY", hide_env_values = true, value_parser = text)]
    key: String,

    /// Additional CA certificate (PEM) to trust for https
    #[arg(long, value_name = "FILE", value_parser = path())]
    tls_authority: Option<PathBuf>,

    /// How long to wait for the response
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = nonzero_duration)]
    timeout: Duration,

    /// Print the response as JSON
    #[arg(long)]
    json: bool,
}

/// Omits the key.
impl std::fmt::Debug for EraseArgs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EraseArgs").field("channel", &self.channel).finish_non_exhaustive()
    }
}

/// Erases the items and prints the count.
pub(crate) async fn run(args: &EraseArgs, out: &mut impl Write) -> Result<()> {
    let response = timeout(args.timeout, request(args)).await;
    let response = response.unwrap_or_else(|_| Err(anyhow!("no response within {:?}", args.timeout)));
    let (status, reply) =
        response.with_context(|| format!("request to the server API at {} failed", masked_url(&args.api)))?;

    let count = if status.is_success() { reply["count"].as_u64() } else { None };
    let written = match (count, reply["message"].as_str()) {
        (Some(_), _) if args.json => writeln!(out, "{reply}"),
        (Some(count), _) => writeln!(out, "erased items: {count}"),
        (None, Some(message)) => {
            bail!("cannot erase: {} (code {})", escaped(format_args!("{message}")), status.as_u16())
        }
        (None, None) => bail!("the response (status {status}) is not from dunlin's server API; check --api"),
    };
    written.context(OutputClosed)
}

/// Returns the response's status and body. A non-JSON body becomes `null`.
async fn request(args: &EraseArgs) -> Result<(StatusCode, Value)> {
    let EraseArgs { channel, position, id, user, all, all_channels, .. } = args;
    let body = json!({
        "channel": channel, "all_channels": all_channels, "position": position, "id": id, "user": user, "all": all,
    });
    let request = Request::post(format!("{}/v1/erase", args.api.trim_end_matches('/')))
        .header(AUTHORIZATION, format!("Bearer {}", args.key))
        .header(CONTENT_TYPE, "application/json")
        .body(RequestBody::from(body.to_string()))
        .context("invalid --api or --key")?;
    let transport = Transport::builder().tls(tls(args.tls_authority.as_deref())?);
    let (head, body) = transport.build().round_trip(request).await?.into_parts();
    let body = Limited::new(body, RESPONSE_LEN_MAX).collect().await.map_err(|error| anyhow!(error))?;
    Ok((head.status, serde_json::from_slice(&body.to_bytes()).unwrap_or_default()))
}
