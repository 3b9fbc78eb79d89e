//! Where the programs of a run come from: binaries and examples of this workspace, Go modules, npm packages.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use super::process::output;

/// Timeout for a cargo build: an optimized one of everything, on a slow machine.
const CARGO_TIME: Duration = Duration::from_secs(3600);

/// Timeout for a Go build or an npm install, which may have to download. Centrifugo takes five minutes on one
/// core.
const FETCH_TIME: Duration = Duration::from_secs(900);

/// Environment variable that makes [`build_optimized`] build without optimization when it is `dev`. `.ci/run` sets it: there the programs must
/// run and be right, and libraries that the tests use already are not compiled a second time.
const PROFILE_VARIABLE: &str = "DUNLIN_XTASK_PROFILE";

/// A small example. A selected example makes cargo enable the features of development dependencies, as `cargo test --workspace` does.
const SMALL_EXAMPLE: &str = "three_nodes";

/// A binary of the workspace.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Program {
    package: &'static str,
    name: &'static str,
}

impl Program {
    pub(crate) const fn new(package: &'static str, name: &'static str) -> Self {
        Self { package, name }
    }

    /// Arguments of cargo that select the program with the features and profile of `cargo test`.
    fn in_workspace(self) -> Vec<&'static str> {
        vec!["--workspace", "--profile=test", "--bin", self.name, "--example", SMALL_EXAMPLE]
    }
}

/// Root directory of the workspace.
///
/// # Errors
///
/// When xtask was not compiled in a workspace.
pub(crate) fn root() -> Result<PathBuf> {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    Ok(manifest.parent().context("xtask has no parent directory")?.to_owned())
}

/// Cargo, as it started this process, in the root of the workspace.
///
/// # Errors
///
/// Same as [`root`].
pub(crate) fn cargo() -> Result<Command> {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root()?);
    // `cargo run` has set these for this program. The build script of ring watches them, so all crates above it would be compiled again.
    for (name, _) in std::env::vars_os() {
        if name
            .to_str()
            .is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_"))
        {
            command.env_remove(name);
        }
    }
    Ok(command)
}

/// Builds a program and returns its path. It links the same libraries as `cargo test --workspace`: the features of all packages are enabled.
///
/// # Errors
///
/// When the build fails.
pub(crate) fn build(program: Program) -> Result<PathBuf> {
    build_with(program, &program.in_workspace())
}

/// Builds a binary for measurements and load: with optimization, and with the features of its own package only.
///
/// # Errors
///
/// Same as [`build`].
pub(crate) fn build_optimized(program: Program) -> Result<PathBuf> {
    build_optimized_with(program, "")
}

/// The same with further features.
///
/// # Errors
///
/// Same as [`build`].
pub(crate) fn build_optimized_with(program: Program, features: &str) -> Result<PathBuf> {
    build_with_profile(program, "dist", features)
}

/// The same with another profile than `dist`.
///
/// # Errors
///
/// Same as [`build`].
pub(crate) fn build_with_profile(program: Program, profile: &str, features: &str) -> Result<PathBuf> {
    let mut arguments = if std::env::var(PROFILE_VARIABLE).as_deref() == Ok("dev") {
        program.in_workspace()
    } else {
        vec!["--profile", profile, "--package", program.package, "--bin", program.name]
    };
    arguments.extend(["--features", features]);
    build_with(program, &arguments)
}

/// Builds a program with these arguments of `cargo build`, which select it.
///
/// # Errors
///
/// Same as [`build`].
pub(crate) fn build_with(program: Program, arguments: &[&str]) -> Result<PathBuf> {
    run_build(cargo()?, program.name, arguments)
}

fn run_build(mut cargo: Command, name: &str, arguments: &[&str]) -> Result<PathBuf> {
    cargo.arg("build").args(arguments).args(["--message-format", "json-render-diagnostics"]);
    let messages = output(cargo, CARGO_TIME).with_context(|| format!("cannot build {name}"))?;
    executable(&messages, name).with_context(|| format!("cargo reported no executable named {name}"))
}

/// The path of a program in cargo's messages.
fn executable(messages: &str, name: &str) -> Option<PathBuf> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let built = messages.filter(|message| message["target"]["name"] == name);
    built.filter_map(|message| Some(message["executable"].as_str()?.into())).next_back()
}

/// Builds a package of a Go module, by default the module itself (`.`), as `bin/NAME` in the module's directory.
///
/// # Errors
///
/// When Go is missing, a dependency cannot be downloaded, or the build fails.
pub(crate) fn build_go(module: &Path, name: &str, package: &str) -> Result<PathBuf> {
    build_go_with(module, name, &[package])
}

/// Builds `bin/NAME` in a Go module with these arguments of `go build`, which end with the package.
///
/// # Errors
///
/// Same as [`build_go`].
pub(crate) fn build_go_with(module: &Path, name: &str, arguments: &[&str]) -> Result<PathBuf> {
    let program = module.join("bin").join(name);
    let mut go = Command::new("go");
    go.args(["build", "-o"]).arg(&program).args(arguments).current_dir(module);
    output(go, FETCH_TIME)?;
    Ok(program)
}

/// Installs the packages that the lock file of `dir` names, unless they are installed. Install scripts of packages are not run.
///
/// # Errors
///
/// When npm is missing, or a package cannot be downloaded.
pub(crate) fn install_npm(dir: &Path) -> Result<()> {
    let modified = |file: &str| dir.join(file).metadata().and_then(|metadata| metadata.modified()).ok();
    let installed = modified("node_modules/.package-lock.json");
    if installed.is_some() && installed >= modified("package-lock.json") {
        return Ok(());
    }
    let mut npm = Command::new("npm");
    npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]).current_dir(dir);
    output(npm, FETCH_TIME).map(drop)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::executable;

    #[test]
    fn executable_is_the_one_of_the_named_target() {
        let messages = r#"
{"reason":"compiler-artifact","target":{"name":"node"},"executable":null}
{"reason":"compiler-artifact","target":{"name":"other"},"executable":"/t/other"}
{"reason":"compiler-artifact","target":{"name":"node"},"executable":"/t/node"}
{"reason":"build-finished","success":true}"#;
        assert_eq!(executable(messages, "node"), Some(PathBuf::from("/t/node")));
        assert_eq!(executable(messages, "third"), None);
    }
}
