//! `dunlin certs`: creates a CA and certificates for development.
//!
//! `issue.rs` creates certificates without accessing files or the clock. `files.rs` writes them, and
//! overwrites a key only on request.
//!
//! Invariants: the CA's files are written once and never changed. Every certificate written verifies against
//! the CA in the same directory.

mod files;
mod issue;
#[cfg(test)]
mod tests;

use std::fmt;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::Args;
use dunlin_files::{Credentials, read_text};
use dunlin_node::cli::OutputClosed;
use time::OffsetDateTime;

use self::files::{Existing, Secrecy};
use self::issue::{Authority, Pair, Purpose};

/// Flags of `certs`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin certs                                  create certs/, valid for 90 days
  dunlin certs /etc/dunlin --san gate.internal  add a hostname
  dunlin certs --days 30 --force                renew, keeping the same CA

Use these certificates only for development. Anyone who can read ca.key can add
nodes to any cluster that trusts ca.pem.")]
pub(crate) struct CertsArgs {
    /// Output directory; created if it does not exist
    #[arg(value_name = "DIR", default_value = "certs")]
    pub(crate) dir: PathBuf,

    /// Hostname or IP address to include in addition to localhost; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) san: Vec<String>,

    /// Number of days until the certificates expire
    #[arg(long, value_name = "N", default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=825))]
    pub(crate) days: u16,

    /// Replace existing node and gate certificates; the CA is never replaced
    #[arg(long)]
    pub(crate) force: bool,
}

/// The file stem and purpose of each leaf certificate.
const LEAVES: [(&str, Purpose); 2] = [("node", Purpose::Node), ("gate", Purpose::Gate)];

/// Writes a new file that only its owner may read. Fails if it exists.
pub(crate) fn write_secret(path: &Path, text: &str) -> Result<()> {
    files::write(path, text, Secrecy::Secret, Existing::Reject)
}

/// Creates the files, and prints how to use them.
pub(crate) fn run(args: &CertsArgs, out: &mut impl Write) -> Result<()> {
    let created = create(args)?;
    write!(out, "{created}").context(OutputClosed)
}

/// The created files, whose `Display` explains how to use them.
#[derive(Debug)]
pub(crate) struct CreatedFiles {
    dir: PathBuf,
    is_authority_new: bool,
    days: u16,
}

/// Creates the missing files, and with `--force` replaces node and gate certificates.
pub(crate) fn create(args: &CertsArgs) -> Result<CreatedFiles> {
    let dir = std::path::absolute(&args.dir).context("invalid directory")?;
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;

    let present = files::existing(&dir, LEAVES.map(|(stem, _)| stem));
    if !present.is_empty() && !args.force {
        bail!(
            "{} already in {}; use --force to reissue the certificates with the same CA",
            present,
            dir.display()
        );
    }

    let now = OffsetDateTime::now_utc();
    let (authority, is_authority_new) = authority(&dir, now)?;
    // Issue all certificates before writing any, so that an invalid name changes nothing.
    let issue = |(stem, purpose)| anyhow::Ok((stem, authority.issue(purpose, &args.san, args.days, now)?));
    let leaves = LEAVES.into_iter().map(issue).collect::<Result<Vec<_>>>()?;

    let existing = if args.force { Existing::Replace } else { Existing::Reject };
    if is_authority_new {
        write(&dir, "ca", authority.pair(), Existing::Reject)?;
    }
    for (stem, pair) in &leaves {
        write(&dir, stem, pair, existing)?;
    }
    Ok(CreatedFiles { dir, is_authority_new, days: args.days })
}

/// Loads the directory's CA, or creates one.
fn authority(dir: &Path, now: OffsetDateTime) -> Result<(Authority, bool)> {
    let [certificate, key] = [dir.join("ca.pem"), dir.join("ca.key")];
    match (certificate.exists(), key.exists()) {
        (false, false) => Ok((Authority::new(now)?, true)),
        (true, true) => {
            let read = || {
                Credentials::read(&certificate, &key, now.into())?;
                Authority::from_pair(Pair { certificate: read_text(&certificate)?, key: read_text(&key)? })
            };
            let authority = read().with_context(|| {
                format!(
                    "ca.pem and ca.key in {} were not created by `dunlin certs`; use another directory",
                    dir.display()
                )
            })?;
            Ok((authority, false))
        }
        (true, false) => bail!("{} is missing, but its ca.pem exists", key.display()),
        (false, true) => bail!("{} is missing, but its ca.key exists", certificate.display()),
    }
}

/// Writes the key first, since that is the file that must not be overwritten.
fn write(dir: &Path, stem: &str, pair: &Pair, existing: Existing) -> Result<()> {
    files::write(&dir.join(format!("{stem}.key")), &pair.key, Secrecy::Secret, existing)?;
    files::write(&dir.join(format!("{stem}.pem")), &pair.certificate, Secrecy::Public, existing)
}

impl fmt::Display for CreatedFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { dir, is_authority_new, days } = self;
        let path = |name: &str| quoted(&dir.join(name));
        let authority = if *is_authority_new { "new, valid for ten years" } else { "unchanged" };

        writeln!(f, "FOR DEVELOPMENT ONLY: anyone who can read ca.key can add nodes to your cluster.\n")?;
        writeln!(f, "In {}:", dir.display())?;
        writeln!(f, "  ca.pem    ca.key     the CA, {authority}")?;
        writeln!(f, "  node.pem  node.key   for nodes and for commands such as `dunlin nodes`, {days} days")?;
        writeln!(f, "  gate.pem  gate.key   for clients and browsers, {days} days\n")?;

        writeln!(f, "In every node's dunlin.toml:\n")?;
        writeln!(
            f,
            "[clients]\ntls = {{ certificate = {}, key = {} }}\n",
            path("gate.pem"),
            path("gate.key")
        )?;
        writeln!(f, "[cluster.tls]\nauthority = {}", path("ca.pem"))?;
        writeln!(f, "certificate = {}\nkey = {}\n", path("node.pem"), path("node.key"))?;

        let ca = dir.join("ca.pem");
        writeln!(f, "Try it:\n  dunlin client wss://localhost:3250/ --tls-authority {}", ca.display())
    }
}

/// Formats a path as a TOML string, which accepts JSON escapes.
fn quoted(path: &Path) -> String {
    serde_json::Value::from(path.to_string_lossy()).to_string()
}
