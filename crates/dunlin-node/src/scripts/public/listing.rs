//! Finds the files that may be served.
//!
//! Invariant: hidden files, unknown file types and links that leave the directory are never listed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use dunlin_api::values::Size;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::types::{FileType, Types, WELL_KNOWN, split_encoding};
use crate::config::Config;

/// Every node keeps the files in memory, and sends them from the threads that serve its players.
const DEFAULT_SIZE_MAX: Size = Size(64 << 20);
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
    types: Types,
    size_max: Size,
    /// Whether a missing directory counts as an empty one.
    pub(super) is_optional: bool,
}

/// The directory's files, without their content.
#[derive(Default)]
pub(in crate::scripts) struct Listing {
    /// Types and file paths, by URL path.
    pub(in crate::scripts) files: BTreeMap<String, (FileType, PathBuf)>,
    pub(super) skipped: Vec<PathBuf>,
}

impl Directory {
    pub(super) fn of(config: &Config) -> Option<Self> {
        let root = config.scripts.public.clone()?;
        let types = Types::new(&config.scripts.content_types);
        let size_max = config.scripts.public_size_max.unwrap_or(DEFAULT_SIZE_MAX);
        Some(Self { root, types, size_max, is_optional: config.scripts.is_public_optional })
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
                if is_private(&name) && !(prefix.is_empty() && name == WELL_KNOWN) {
                    continue;
                }

                let path = entry.path();
                let url = format!("{prefix}{}", url_of(&name));
                let may_follow = may_follow(&path, &real_root);
                match self.types.of(&url) {
                    _ if may_follow && path.is_dir() => directories.push((path, url)),
                    Some(file_type) if may_follow && path.is_file() => {
                        total_len += path.metadata()?.len();
                        listing.files.insert(url, (file_type, path));
                    }
                    _ => listing.skipped.push(path),
                }
            }
        }

        let size_max = self.size_max;
        ensure!(
            total_len <= size_max.0,
            "it has over {size_max}; raise `scripts.public_size_max`, or serve it from a CDN"
        );
        Ok(listing)
    }
}

fn is_private(name: &str) -> bool {
    let name = split_encoding(name).map_or(name, |(inner, _)| inner);
    let is_project_file = matches!(name, "package.json" | "package-lock.json" | "tsconfig.json")
        || name.starts_with("vite.config.");
    name.starts_with('.') || name.ends_with(".d.ts") || name == "node_modules" || is_project_file
}

/// Whether a path, which may be a link, leads to a public place.
fn may_follow(path: &Path, real_root: &Path) -> bool {
    let Ok(real) = path.canonicalize() else { return false };
    let Ok(relative) = real.strip_prefix(real_root) else { return false };

    // Kubernetes mounts a volume's files as links into a directory whose name starts with two dots.
    let mut names = relative.iter().map(|name| name.to_string_lossy());
    !names.any(|name| name.starts_with('.') && !name.starts_with("..") && name != WELL_KNOWN)
}

/// Returns the URL path for a relative file path.
pub(super) fn url_of(path: &str) -> String {
    format!("/{}", utf8_percent_encode(path, ENCODED))
}
