//! Finds the files that may be served.
//!
//! Invariant: hidden files, unknown file types and links that leave the directory are never listed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::types::content_type;
use crate::config::Config;
use crate::config::compat::Legacy;

/// Every node keeps the files in memory, and sends them from the threads that serve its players.
const TOTAL_MIB_MAX: u64 = 64;
const ENTRIES_MAX: usize = 10_000;

/// The characters that a URL's path must encode.
const ENCODED: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'%')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'`')
    .add(b'{')
    .add(b'}');

/// The public directory, and the settings that apply to it.
#[derive(Clone)]
pub(in crate::scripts) struct Directory {
    pub(super) root: PathBuf,
    pub(super) legacy: Legacy,
    /// Whether a missing directory counts as an empty one.
    pub(super) is_optional: bool,
}

/// The directory's files, without their content.
#[derive(Default)]
pub(in crate::scripts) struct Listing {
    /// Content types and file paths, by URL path.
    pub(in crate::scripts) files: BTreeMap<String, (&'static str, PathBuf)>,
    pub(super) skipped: Vec<PathBuf>,
}

impl Directory {
    pub(super) fn of(config: &Config) -> Option<Self> {
        let root = config.scripts.public.clone()?;
        let legacy = Legacy::of(config.node.defaults);
        Some(Self { root, legacy, is_optional: config.scripts.is_public_optional })
    }

    pub(in crate::scripts) fn list(&self) -> Result<Listing> {
        if self.is_optional && !self.root.exists() {
            return Ok(Listing::default());
        }
        self.walk().with_context(|| format!("cannot read {}", self.root.display()))
    }

    fn walk(&self) -> Result<Listing> {
        let real_root = self.root.canonicalize()?;
        let mut listing = Listing::default();
        let mut count = 0;
        let mut total_len = 0;

        let mut directories = vec![(self.root.clone(), String::new())];
        while let Some((directory, prefix)) = directories.pop() {
            for entry in fs::read_dir(directory)? {
                let entry = entry?;
                count += 1;
                ensure!(count <= ENTRIES_MAX, "it has over {ENTRIES_MAX} files; serve them from a CDN");
                let name = entry.file_name().to_string_lossy().into_owned();
                if self.is_private(&name) {
                    continue;
                }

                let path = entry.path();
                let url = format!("{prefix}{}", url_of(&name));
                let may_follow = self.may_follow(&path, &real_root);
                match content_type(&name, self.legacy) {
                    _ if may_follow && path.is_dir() => directories.push((path, url)),
                    Some(content_type) if may_follow && path.is_file() => {
                        total_len += path.metadata()?.len();
                        listing.files.insert(url, (content_type, path));
                    }
                    _ => listing.skipped.push(path),
                }
            }
        }

        ensure!(total_len <= TOTAL_MIB_MAX << 20, "it has over {TOTAL_MIB_MAX} MiB; serve it from a CDN");
        Ok(listing)
    }

    fn is_private(&self, name: &str) -> bool {
        let is_project_file = matches!(name, "package.json" | "package-lock.json" | "tsconfig.json")
            || name.starts_with("vite.config.");
        name.starts_with('.')
            || name.ends_with(".d.ts")
            || name == "node_modules"
            || (is_project_file && !self.legacy.serves_project_files)
    }

    /// Whether a path, which may be a link, leads to a public place.
    fn may_follow(&self, path: &Path, real_root: &Path) -> bool {
        let Ok(real) = path.canonicalize() else { return false };
        let Ok(relative) = real.strip_prefix(real_root) else { return false };

        // Kubernetes mounts a volume's files as links into a directory whose name starts with two dots.
        let mut names = relative.iter().map(|name| name.to_string_lossy());
        let is_hidden = names.any(|name| name.starts_with('.') && !name.starts_with(".."));
        !is_hidden || self.legacy.follows_links_to_hidden_files
    }
}

/// Returns the URL path for a relative file path.
pub(super) fn url_of(path: &str) -> String {
    format!("/{}", utf8_percent_encode(path, ENCODED))
}
