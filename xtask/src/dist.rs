//! `cargo xtask dist`: builds the files of a release for one target.
//!
//! It writes an archive with the binary, shell completions, man pages, settings and an SBOM; npm packages; a
//! deb and an rpm package, if nfpm is installed; an OCI image, if the binary is static; and their checksums.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;
use sha2::{Digest, Sha256};

mod archive;
mod components;
mod image;
mod licenses;
mod npm;

use self::components::Components;
use crate::lab::{self, Program, build_with, root};

/// The timeout for each command except the build.
const COMMAND_TIME: Duration = Duration::from_secs(120);

/// Shells, with the names that they expect for completion scripts.
const COMPLETIONS: [(&str, &str); 5] = [
    ("bash", "dunlin.bash"),
    ("elvish", "dunlin.elv"),
    ("fish", "dunlin.fish"),
    ("powershell", "_dunlin.ps1"),
    ("zsh", "_dunlin"),
];

/// Further files of the archive, from the workspace.
const FILES: [&str; 3] = ["README.md", "packaging/dunlin.service", "packaging/dunlin.toml"];

/// The licenses of the TypeScript compiler, which the binary embeds.
const BUNDLED_LICENSES: &str = "crates/dunlin-scripts/vendor/LICENSES";

/// The license texts that the workspace contains: each one's path there, and its shipped name.
const LICENSES: [(&str, &str); 3] = [
    ("LICENSE-APACHE", "LICENSE-APACHE"),
    ("LICENSE-MIT", "LICENSE-MIT"),
    (BUNDLED_LICENSES, "LICENSE-TYPESCRIPT"),
];

/// What the packages run when they are installed or removed. The archive does not contain them.
const SCRIPTS: [&str; 3] = ["postinstall.sh", "preremove.sh", "postremove.sh"];

/// The formats of Linux packages.
const PACKAGES: [&str; 2] = ["deb", "rpm"];

/// Arguments of `cargo xtask dist`.
#[derive(Debug, clap::Args)]
pub(crate) struct DistArguments {
    /// The target triple, which this machine must be able to run. Default: this machine's with musl, if installed, for a static binary; otherwise this machine's
    #[arg(long, value_name = "TRIPLE")]
    target: Option<String>,
    /// A binary for the target to package as it is, instead of an optimized build
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The output folder
    #[arg(long, value_name = "DIR", default_value = "target/packages")]
    out: PathBuf,
}

/// One release for one target.
#[derive(Debug)]
struct Release {
    root: PathBuf,
    out: PathBuf,
    target: String,
    /// The name of the archive's folder, and the start of the names of other files.
    name: String,
    /// The time of the last commit in Unix seconds, which all files get, so that the same commit gives the same files.
    time: u64,
}

/// Builds all files.
///
/// # Errors
///
/// If a file cannot be built or written.
#[expect(clippy::print_stdout, reason = "it is the output of this command")]
pub(crate) fn run(arguments: &DistArguments) -> Result<()> {
    let release = Release::new(arguments)?;
    let binary = match &arguments.binary {
        Some(binary) => binary.canonicalize().with_context(|| format!("cannot find {}", binary.display()))?,
        None => release.build()?,
    };
    let folder = release.out.join(&release.name);
    release.fill(&folder, &binary)?;

    let mut files = vec![release.archive(&folder)?];
    files.extend(npm::write_all(&release, &folder)?);
    if release.target.contains("-linux-") {
        match release.packages(&folder)? {
            Some(packages) => files.extend(packages),
            None => println!(
                "no deb and rpm packages: nfpm is not installed (`go install github.com/goreleaser/nfpm/v2/cmd/nfpm@latest`)"
            ),
        }
    }
    if release.is_static() {
        let image = release.out.join(format!("{}.oci.tar", release.name));
        image::write(&image, &folder, &release.root, arch(&release.target)?, release.time)?;
        files.push(image);
    }
    std::fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
    files.push(release.checksums(&files)?);
    for file in files {
        println!("{}", file.display());
    }
    Ok(())
}

impl Release {
    fn new(arguments: &DistArguments) -> Result<Self> {
        let root = root()?;
        let target = match &arguments.target {
            Some(target) => target.clone(),
            None => default_target()?,
        };
        let name = format!("dunlin-{}-{target}", env!("CARGO_PKG_VERSION"));
        let time = output("git", ["-C", &*root.to_string_lossy(), "log", "-1", "--format=%ct"])?;
        let time = time.trim().parse().context("git prints no time")?;
        Ok(Self { out: root.join(&arguments.out), root, target, name, time })
    }

    fn build(&self) -> Result<PathBuf> {
        let selection = ["--package", "dunlin-cli", "--bin", "dunlin", "--features", "full"];
        let flags = format!("target.{}.rustflags={}", self.target, json!(self.path_prefixes()?));
        let options = ["--locked", "--profile", "dist", "--target", &self.target, "--config", &flags];
        build_with(Program::new("dunlin-cli", "dunlin"), &[&selection[..], &options].concat())
    }

    /// Compiler flags that replace the folders of this machine in the binary, so that it is the same wherever it was built.
    fn path_prefixes(&self) -> Result<[String; 2]> {
        let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
        let home =
            home.or_else(|| Some(std::env::home_dir()?.join(".cargo"))).context("cargo has no folder")?;
        let replace = |folder: &Path, name| format!("--remap-path-prefix={}={name}", folder.display());
        Ok([replace(&home, "/cargo"), replace(&self.root, "/dunlin")])
    }

    /// Whether the binary needs no libraries.
    fn is_static(&self) -> bool {
        self.target.ends_with("-linux-musl")
    }

    /// Fills the folder that the archive and the packages are made from.
    fn fill(&self, folder: &Path, binary: &Path) -> Result<()> {
        if folder.exists() {
            std::fs::remove_dir_all(folder).with_context(|| format!("cannot remove {}", folder.display()))?;
        }
        let completions = folder.join("completions");
        std::fs::create_dir_all(&completions)
            .with_context(|| format!("cannot create {}", completions.display()))?;

        copy(binary, &folder.join("dunlin"))?;
        for file in FILES {
            let name = Path::new(file).file_name().context("a file has a name")?;
            copy(&self.root.join(file), &folder.join(name))?;
        }
        for (source, name) in LICENSES {
            copy(&self.root.join(source), &folder.join(name))?;
        }

        for (shell, file) in COMPLETIONS {
            write(&completions.join(file), output(binary, ["completions", shell])?.as_bytes())?;
        }
        output(binary, [OsStr::new("man"), folder.join("man").as_os_str()])?;

        let components = Components::of(&self.root, &self.target)?;
        write(&folder.join(licenses::FILE), licenses::collect(&components.packages)?.as_bytes())?;
        write(&folder.join("dunlin.cdx.json"), &serde_json::to_vec_pretty(&components.list(&self.root)?)?)
    }

    fn archive(&self, folder: &Path) -> Result<PathBuf> {
        let path = self.out.join(format!("{}.tar.gz", self.name));
        let mut archive = archive::Archive::new(self.time);
        archive.add_path(folder, &self.name)?;
        write(&path, &archive::compress(&archive.finish()?)?)?;
        Ok(path)
    }

    /// Makes packages with nfpm. `None` if it is not installed.
    fn packages(&self, folder: &Path) -> Result<Option<Vec<PathBuf>>> {
        for script in SCRIPTS {
            copy(&self.root.join("packaging/scripts").join(script), &folder.join(script))?;
        }
        copy(&self.root.join("packaging/package.toml"), &folder.join("package.toml"))?;

        let mut files = Vec::new();
        for format in PACKAGES {
            let path = self.out.join(format!("{}.{format}", self.name));
            let mut nfpm = Command::new("nfpm");
            nfpm.current_dir(folder).args(["package", "--packager", format, "--config"]);
            nfpm.arg(self.root.join("packaging/nfpm.yaml")).arg("--target").arg(&path);
            nfpm.env("ARCH", arch(&self.target)?).env("VERSION", env!("CARGO_PKG_VERSION"));
            nfpm.env("SOURCE_DATE_EPOCH", self.time.to_string());

            match nfpm.output() {
                Ok(output) => ensure!(
                    output.status.success(),
                    "nfpm failed:\n{}{}",
                    String::from_utf8_lossy(&output.stdout),
                    String::from_utf8_lossy(&output.stderr)
                ),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
                Err(error) => return Err(error).context("cannot run nfpm"),
            }
            files.push(path);
        }
        Ok(Some(files))
    }

    /// Writes the checksums of the files in the format of `sha256sum`.
    fn checksums(&self, files: &[PathBuf]) -> Result<PathBuf> {
        let mut lines = String::new();
        for file in files {
            let content = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
            let name = file.file_name().context("a file has a name")?.to_string_lossy();
            lines += &format!("{}  {name}\n", sha256(&content));
        }
        let path = self.out.join(format!("{}.sha256", self.name));
        write(&path, lines.as_bytes())?;
        Ok(path)
    }
}

/// The musl target of this machine if it is installed, or else the machine's own target.
#[expect(clippy::print_stdout, reason = "it is the output of this command")]
fn default_target() -> Result<String> {
    let host = output("rustc", ["--print", "host-tuple"])?.trim().to_owned();
    let Some(machine) = host.strip_suffix("-linux-gnu") else { return Ok(host) };
    let musl = format!("{machine}-linux-musl");
    let libraries = output("rustc", ["--print", "target-libdir", "--target", &musl])?;
    if Path::new(libraries.trim()).is_dir() {
        return Ok(musl);
    }
    println!(
        "no static binary and no image: the target {musl} is not installed (`rustup target add {musl}`). The files are for systems with the C library of this machine, or a newer one"
    );
    Ok(host)
}

/// The architecture of a target in the terms of Debian and OCI.
fn arch(target: &str) -> Result<&'static str> {
    match target.split('-').next() {
        Some("x86_64") => Ok("amd64"),
        Some("aarch64") => Ok("arm64"),
        _ => bail!("there are no packages for {target}"),
    }
}

/// Runs a command and returns its output.
fn output<const N: usize>(program: impl AsRef<OsStr>, arguments: [impl AsRef<OsStr>; N]) -> Result<String> {
    let mut command = Command::new(program);
    command.args(arguments);
    let text = format!("{command:?}");
    lab::output(command, COMMAND_TIME).context(text)
}

fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

fn write(path: &Path, content: &[u8]) -> Result<()> {
    std::fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    std::fs::copy(from, to).with_context(|| format!("cannot copy {}", from.display())).map(drop)
}
