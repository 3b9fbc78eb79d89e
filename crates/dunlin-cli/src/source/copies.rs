//! Updates the files of dunlin that a project keeps among its own: the web client's modules, and the rooms'
//! types.
//!
//! Invariant: modules of different versions don't work together, so an update replaces all of them or none.
//! A file counts as unedited if a record, or this command's source, has its checksum.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::origin::{Checksums, Origin, checksum};
use super::{FILES, web_client};

/// Records the checksums of the copies, in the project's root.
const RECORD: &str = ".dunlin-copies.json";

/// The directories that can have modules, beside a `dunlin.js`.
const MODULE_FOLDERS: [&str; 4] = ["", "page/", "public/", "src/main/resources/static/"];

/// A project's copy of the whole client package.
pub(crate) const PACKAGE_FOLDER: &str = "third-party/dunlin-client/";

/// The source of a project's `dunlin.d.ts`, unless that belongs to a `dunlin.js`.
const ROOM_TYPES: &str = "crates/dunlin-scripts/js/dunlin.d.ts";

/// The checksums of the files that release 0.1.6 has copied into projects, which it didn't record.
const UNRECORDED: &str = include_str!("checksums-0.1.6.txt");

/// A file that a project has copied from the source.
struct CopiedFile {
    /// Its path in the project.
    path: String,
    /// Its content in this command's source.
    text: &'static str,
    /// The checksum of its present content, if it exists.
    found: Option<String>,
}

/// All copied files of a project.
pub(crate) struct Copies<'a> {
    project: &'a Path,
    record: Option<Origin>,
    files: Vec<CopiedFile>,
}

impl<'a> Copies<'a> {
    /// Finds the copies. It ignores symbolic links, whose targets are updated in their own place.
    pub(crate) fn find(project: &'a Path) -> Self {
        let mut copies = Self { project, record: Origin::read(&project.join(RECORD)), files: Vec::new() };
        for folder in MODULE_FOLDERS {
            if copies.has_file(&format!("{folder}dunlin.js")) {
                copies.add_modules(folder);
            }
        }
        if copies.has_file(&format!("{PACKAGE_FOLDER}dunlin.js")) {
            for (name, text) in web_client() {
                copies.add(format!("{PACKAGE_FOLDER}{name}"), text);
            }
        }
        if copies.has_file("dunlin.d.ts") && !project.join("dunlin.js").exists() {
            copies.add("dunlin.d.ts".to_owned(), &FILES[ROOM_TYPES]);
        }
        copies
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Returns the reason not to replace the copies, phrased to complete a sentence about them. Files that
    /// the user has copied are recognized by `source`, the record of the project's copy of the source.
    pub(super) fn objection(&self, source: Option<&Origin>) -> Option<String> {
        if let Some(newer) = self.record.as_ref().and_then(Origin::newer_than_command) {
            return Some(format!("are {newer}"));
        }

        let recorded = self.record.iter().chain(source).flat_map(Origin::checksums);
        let unrecorded = UNRECORDED.lines().filter_map(|line| line.split(' ').next());
        let known: BTreeSet<&str> = recorded.chain(unrecorded).collect();
        let is_edited = |file: &&CopiedFile| {
            file.is_outdated() && file.found.as_deref().is_some_and(|found| !known.contains(found))
        };
        let edited: Vec<_> = self.files.iter().filter(is_edited).map(|file| &*file.path).collect();
        if edited.is_empty() {
            return None;
        }
        Some(format!("were edited, or come from an unknown version:\n  {}", edited.join("\n  ")))
    }

    /// Replaces the outdated copies and writes the record. Returns the paths of the replaced files.
    pub(crate) fn update(self) -> Result<Vec<String>> {
        if self.is_empty() {
            return Ok(Vec::new());
        }

        let mut replaced = Vec::new();
        let mut checksums = Checksums::new();
        for file in &self.files {
            if file.is_outdated() {
                self.write(&file.path, file.text)?;
                replaced.push(file.path.clone());
            }
            checksums.insert(file.path.clone(), checksum(file.text.as_bytes()));
        }

        // The record comes last, so that an interrupted update can be repeated.
        self.write(RECORD, &Origin::new(checksums).to_json()?)?;
        Ok(replaced)
    }

    /// Adds the modules that a directory has. The project's own files are in the same directory.
    fn add_modules(&mut self, folder: &str) {
        for (name, text) in web_client() {
            let path = format!("{folder}{name}");
            let is_module = name.ends_with(".js") || name.ends_with(".d.ts");
            if is_module && self.has_file(&path) && !self.is_namesake(name, &path) {
                self.add(path, text);
            }
        }
    }

    /// Whether a file only has a module's name, such as React's `react.js` or the page's own `room.js`.
    fn is_namesake(&self, name: &str, path: &str) -> bool {
        let mark = match name.split('.').next() {
            Some("react" | "pusher") => "dunlin",
            Some("room") => "gives a page its room in one call",
            _ => return false,
        };
        fs::read_to_string(self.project.join(path)).is_ok_and(|text| !text.contains(mark))
    }

    fn add(&mut self, path: String, text: &'static str) {
        if !self.is_linked(&path) {
            let found = fs::read(self.project.join(&path)).ok().map(|content| checksum(&content));
            self.files.push(CopiedFile { path, text, found });
        }
    }

    fn has_file(&self, path: &str) -> bool {
        self.project.join(path).is_file()
    }

    /// Whether a file, or one of its directories within the project, is a symbolic link.
    fn is_linked(&self, path: &str) -> bool {
        let mut parts = Path::new(path).ancestors().filter(|part| !part.as_os_str().is_empty());
        parts.any(|part| self.project.join(part).is_symlink())
    }

    fn write(&self, path: &str, text: &str) -> Result<()> {
        let whole = self.project.join(path);
        let written =
            whole.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&whole, text));
        written.with_context(|| format!("cannot write {path}"))
    }
}

impl CopiedFile {
    fn is_outdated(&self) -> bool {
        self.found != Some(checksum(self.text.as_bytes()))
    }
}
