//! `dunlin token`: signs login tokens for development, in place of a login server.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use dunlin_node::cli::OutputClosed;
use dunlin_node::cli::nonzero_duration;
use serde_json::Value;

#[cfg(feature = "jwt")]
mod sign;

/// Flags of `token`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin token ann --key certs/gate.key
  dunlin token ann --key login.key --claim aud=game --claim level=7 --lifetime 8h

To try it, run `dunlin certs`, give a node the public key, and sign with the private key:
  dunlin serve --set clients.listen=127.0.0.1:3250 --set clients.jwt.keys=certs/gate.pem
  dunlin client ws://127.0.0.1:3250/ --token \"$(dunlin token ann --key certs/gate.key)\"")]
pub(crate) struct TokenArgs {
    /// User ID to put in the `sub` claim
    pub(crate) user: String,

    /// Signing key: a PEM private key, or a shared secret as plain text or in a key set (JWKS)
    #[arg(long, value_name = "FILE")]
    pub(crate) key: PathBuf,

    /// Key ID (`kid`), for servers that accept several keys
    #[arg(long, value_name = "NAME")]
    pub(crate) kid: Option<String>,

    /// Additional claim, as text or JSON; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = claim)]
    pub(crate) claim: Vec<(String, Value)>,

    /// How long the token is valid
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = nonzero_duration)]
    pub(crate) lifetime: Duration,
}

/// Signs and prints a token.
pub(crate) fn run(args: &TokenArgs, out: &mut impl Write) -> Result<()> {
    writeln!(out, "{}", token(args)?).context(OutputClosed)
}

#[cfg(feature = "jwt")]
use self::sign::token;

#[cfg(not(feature = "jwt"))]
fn token(_: &TokenArgs) -> Result<String> {
    anyhow::bail!("signing tokens requires a build with `--features jwt`")
}

fn claim(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, such as aud=game")?;
    Ok((name.to_owned(), serde_json::from_str(value).unwrap_or_else(|_| value.into())))
}
