//! `dunlin secret`: creates the secret that a node and a web application share.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use dunlin_files::{EnvFile, read_text, replace_secret};
use dunlin_node::cli::OutputClosed;

use crate::certs::write_secret;

/// Flags of `secret`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin secret dunlin.secret
  DUNLIN_SECRET=\"$(cat dunlin.secret)\" flask --app app run --port 8000
  dunlin secret dunlin.secret --add     add a second secret to start a rotation

To give the secret to a node, set `secret_file` in `[http_services.NAME]` or
`[clients.login]`.")]
pub(crate) struct SecretArgs {
    /// File to create, which only its owner can read
    pub(crate) file: PathBuf,

    /// Add a secret to an existing file, preserving the file's mode, owner and links
    #[arg(long)]
    pub(crate) add: bool,
}

/// Creates the file, unless it exists, or adds a secret to it.
pub(crate) fn run(args: &SecretArgs, out: &mut impl Write) -> Result<()> {
    let secret = dunlin_api::new_secret().context("cannot create a secret")?;
    if args.add {
        add(&args.file, &secret)?;
    } else {
        write_secret(&args.file, &format!("{secret}\n"))?;
    }
    writeln!(out, "wrote {}", args.file.display()).context(OutputClosed)
}

fn add(file: &Path, secret: &str) -> Result<()> {
    let text = read_text(file)?;
    ensure!(
        EnvFile::parse(&text).is_none(),
        "{} is a .env file, in which a node would ignore the added line; create the secret in a new file, and \
         copy it into the variable",
        file.display()
    );
    let text: String = text.lines().chain([secret]).flat_map(|line| [line, "\n"]).collect();
    replace_secret(file, text.as_bytes()).with_context(|| format!("cannot write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn added_secret_follows_the_old_lines_and_the_file_keeps_its_mode() {
        let folder = tempfile::tempdir().unwrap();
        let args = SecretArgs { file: folder.path().join("secret"), add: true };
        assert!(run(&args, &mut Vec::new()).is_err(), "a mistyped path is no rotation");
        fs::write(&args.file, "\u{feff}# chat\r\nwhsec_old").unwrap();
        fs::set_permissions(&args.file, fs::Permissions::from_mode(0o640)).unwrap();
        run(&args, &mut Vec::new()).unwrap();
        assert!(fs::read_to_string(&args.file).unwrap().starts_with("# chat\nwhsec_old\nwhsec_"));
        assert_eq!(args.file.metadata().unwrap().permissions().mode() & 0o777, 0o640);
        fs::write(&args.file, "DUNLIN_SECRET=whsec_old").unwrap();
        assert!(run(&args, &mut Vec::new()).unwrap_err().to_string().contains("is a .env file"));
    }

    #[test]
    fn secret_is_written_for_its_owner_alone_and_never_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let args = SecretArgs { file: folder.path().join("secret"), add: false };
        run(&args, &mut Vec::new()).unwrap();
        let text = fs::read_to_string(&args.file).unwrap();
        assert!(text.starts_with("whsec_"));
        assert_eq!(args.file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(run(&args, &mut Vec::new()).is_err());
        assert_eq!(fs::read_to_string(&args.file).unwrap(), text);
    }
}
