//! The files in `scripts.public`, which the client port serves from memory.
//!
//! Invariant: no request reaches the file system. `listing.rs`, `types.rs` and `source_maps.rs` decide what
//! stays private.

mod listing;
#[cfg(feature = "dev")]
mod recovery;
mod source_maps;
#[cfg(test)]
mod tests;
mod types;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use dunlin::bytes::Bytes;
use dunlin::{App, ContentEncoding};
use dunlin_files::decode_text;
use dunlin_gen::fingerprint;
use dunlin_scripts::Stripper;

pub(super) use self::listing::Directory;
use self::listing::{Listing, url_of};
use self::types::{FileType, JAVASCRIPT, extension_of, inherent_encoding, split_encoding};
use crate::config::{Config, Problem};

/// A script's placeholder for a hash of all public files, which it passes as its client's `api` option.
const VERSION: &str = "DUNLIN_PAGE_VERSION";

/// Hash bytes in a version, as in an API document's ID.
const VERSION_LEN: usize = 4;

/// The skipped files that a warning names. Each has another extension.
const SKIPPED_NAMES_MAX: usize = 20;

/// The directory's content, ready to serve.
pub(super) struct Public {
    pub(super) directory: Directory,
    pub(super) version: String,
    /// Has the compiled `.ts` files, so that the playground compiles only those that are edited.
    pub(super) stripper: Stripper,
    /// Whether a script contains the version.
    is_versioned: bool,
    /// Content types and bodies, by URL path.
    files: BTreeMap<String, (String, Bytes)>,
    /// The `.br`, `.gz` and `.svgz` files, by their own URL paths.
    compressed: BTreeMap<String, Compressed>,
    fallback: Option<Bytes>,
    skipped: Vec<PathBuf>,
}

struct Compressed {
    content_type: String,
    encoding: ContentEncoding,
    body: Bytes,
}

impl Public {
    /// Reads the files that the settings name, and adds what fails to `problems`. `room_files` are the files
    /// that the rooms import.
    pub(super) fn load(config: &Config, room_files: &[PathBuf], problems: &mut Vec<Problem>) -> Option<Self> {
        if config.scripts.fallback.is_some() && config.scripts.public.is_none() {
            problems.push(Problem::error("scripts.fallback", "requires `scripts.public`"));
        }
        for (extension, name) in &config.scripts.content_types {
            if !name.contains('/') || name.contains(char::is_control) {
                let message = format!("needs a type such as application/octet-stream for `{extension}`");
                problems.push(Problem::error("scripts.content_types", message));
            }
        }
        let mut stripper = Stripper::with_cache(super::cache_directory());
        let mut public = match Self::read(Directory::of(config)?, &mut stripper) {
            Ok(public) => public,
            Err(error) => {
                problems.push(Problem::error("scripts.public", format!("{error:#}")));
                return None;
            }
        };

        stripper.stop();
        public.stripper = stripper;

        public.redact_source_maps(room_files);
        if !room_files.is_empty() {
            public.remove_inline_maps(problems);
        }
        #[cfg(feature = "dev")]
        if crate::playground::Child::of_this_process().is_some() && !public.files.is_empty() {
            public.add_recovery();
        }
        problems.extend(public.warning().map(|message| Problem::warning("scripts.public", message)));

        if let Some(name) = &config.scripts.fallback {
            public.fallback = public.html(name);
            let awaits_build = public.directory.is_optional && public.files.is_empty();
            if public.fallback.is_none() && !awaits_build {
                let message = "must name an HTML file relative to `scripts.public`, such as index.html";
                problems.push(Problem::error("scripts.fallback", message));
            }
        }
        Some(public)
    }

    /// Reads a directory, and strips the types from its `.ts` files.
    pub(super) fn read(directory: Directory, stripper: &mut Stripper) -> Result<Self> {
        let Listing { files: listed, skipped } = directory.list()?;
        let mut files = BTreeMap::new();
        let mut compressed = BTreeMap::new();
        let mut hashes = String::new();
        stripper.refresh();
        for (url, (FileType { content_type, encoding }, path)) in listed {
            let body =
                read_body(&path, stripper).with_context(|| format!("cannot load {}", path.display()))?;
            hashes += &url;
            hashes += &fingerprint(&body, VERSION_LEN);
            match encoding.or_else(|| inherent_encoding(&url, &content_type, &body)) {
                Some(encoding) => drop(compressed.insert(url, Compressed { content_type, encoding, body })),
                None => drop(files.insert(url, (content_type, body))),
            }
        }

        let version = fingerprint(hashes.as_bytes(), VERSION_LEN);
        let mut is_versioned = false;
        for (url, (_, body)) in files.iter_mut().filter(|(_, (content_type, _))| content_type == JAVASCRIPT) {
            if let Ok(text) = str::from_utf8(body)
                && text.contains(VERSION)
            {
                *body = text.replace(VERSION, &version).into();
                forget_compressed(&mut compressed, url);
                is_versioned = true;
            }
        }
        let stripper = Stripper::default();
        Ok(Self { directory, version, stripper, is_versioned, files, compressed, fallback: None, skipped })
    }

    fn redact_source_maps(&mut self, room_files: &[PathBuf]) {
        for (url, (_, body)) in &mut self.files {
            if url.to_ascii_lowercase().ends_with(".map")
                && let Some(redacted) = source_maps::redacted(body, room_files)
            {
                *body = redacted;
            }
        }
    }

    fn remove_inline_maps(&mut self, problems: &mut Vec<Problem>) {
        let mut urls = Vec::new();
        for (url, (content_type, body)) in &mut self.files {
            let has_code = *content_type == JAVASCRIPT || content_type.starts_with("text/html");
            if has_code && let Some(stripped) = source_maps::without_inline_maps(body) {
                urls.push(url);
                *body = stripped;
                forget_compressed(&mut self.compressed, url);
            }
        }

        let Some(first) = urls.first() else { return };
        let message = format!(
            "omits the inline source maps in {} of its files, such as {first}, which may contain the \
            rooms' code; let your bundler write `.map` files instead",
            urls.len()
        );
        problems.push(Problem::warning("scripts.public", message));
    }

    fn html(&self, name: &str) -> Option<Bytes> {
        let relative = name.trim_start_matches("./").trim_start_matches('/');
        let (content_type, body) = self.files.get(&url_of(relative))?;
        if content_type.starts_with("text/html") { Some(body.clone()) } else { None }
    }

    /// Describes the files that aren't served although they seem meant to be.
    fn warning(&self) -> Option<String> {
        if !self.directory.root.exists() {
            return Some("does not exist yet; build it before you run `serve`".to_owned());
        }

        let mut extensions = BTreeSet::new();
        let mut names: Vec<_> = self.skipped.iter().map(|path| path.to_string_lossy()).collect();
        names.sort();
        names.retain(|name| {
            extensions.insert(extension_of(split_encoding(name).map_or(name, |(inner, _)| inner)))
        });
        names.truncate(SKIPPED_NAMES_MAX);

        let count = self.skipped.len();
        if count == 0 {
            return None;
        }
        Some(format!(
            "skipped {count} of its files, such as {}: unknown type, or a link to another place; list \
             further types in `scripts.content_types`",
            names.join(", ")
        ))
    }

    pub(super) fn mount(&self, mut app: App) -> App {
        for (url, (content_type, body)) in &self.files {
            for path in paths_of(url) {
                app = app.page(path, content_type, body.clone());
            }
        }
        // Unity's loader asks for such a file by its own name, and other pages by that of its content.
        for (url, Compressed { content_type, encoding, body }) in &self.compressed {
            let inner = split_encoding(url).into_iter().flat_map(|(inner, _)| paths_of(inner));
            for path in inner.chain([url.as_str()]) {
                app = app.compressed_page(path, content_type, *encoding, body.clone());
            }
        }
        if let Some(html) = &self.fallback {
            app = app.fallback_page(html.clone());
        }
        if self.is_versioned { app.api_versions(&[self.version.as_str()]) } else { app }
    }
}

/// Returns the paths at which a file is served.
fn paths_of(url: &str) -> impl Iterator<Item = &str> {
    let directory = url.strip_suffix("index.html").filter(|directory| directory.ends_with('/'));
    directory.into_iter().chain([url])
}

/// Drops the compressed copies of a file that we have changed, since they still have its old content.
fn forget_compressed(compressed: &mut BTreeMap<String, Compressed>, url: &str) {
    for suffix in [".br", ".gz"] {
        compressed.remove(&format!("{url}{suffix}"));
    }
}

fn read_body(path: &Path, stripper: &mut Stripper) -> Result<Bytes> {
    if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("ts")) {
        let text = decode_text(&fs::read(path)?).context("save it as UTF-8")?;
        return Ok(stripper.strip(&path.to_string_lossy(), path, &text)?.into());
    }
    Ok(fs::read(path)?.into())
}
