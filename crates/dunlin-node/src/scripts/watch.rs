//! Follows edits in a node of the playground.
//!
//! Running rooms take new code in place. Routes, options and public files are fixed when a node starts, so
//! they need the playground's restart. An edit of the settings is only reported, because some of them belong
//! to the playground itself. Invariant: a restart is requested only while all files compile.

use std::mem::take;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use dunlin::{App, Node};
use dunlin_scripts::{Reload, Scripts, Stripper};
use serde_json::Value;
use tokio::runtime::Handle;

use super::Scripted;
use super::public::{Directory, Public};
use crate::playground::Edits;

const POLL_INTERVAL: Duration = Duration::from_millis(75);
/// The rooms' packages can have thousands of files, so only one poll in this many looks at them.
const DEPENDENCY_PERIOD: usize = 8;

/// A file with its inode, length and modification time, if it exists.
type Stamp = (PathBuf, Option<(u64, u64, Option<SystemTime>)>);

/// Watches a node's scripts and public files.
pub(crate) struct Watcher {
    rooms: Option<Scripts>,
    /// The public directory, and the version that the node serves.
    public: Option<(Directory, String)>,
    stripper: Stripper,
    /// The application's own API document, which lacks what only the scripts know.
    document: Option<Value>,
    /// The completed document that the playground has.
    types: Option<String>,
    settings: Option<Stamp>,
    edits: Edits,
    /// The error that the playground is showing.
    error: Option<String>,
}

impl Watcher {
    pub(crate) fn new(scripted: Scripted, app: &App, settings: Option<PathBuf>, edits: Edits) -> Self {
        let Scripted { rooms, mut public } = scripted;
        let document = rooms.as_ref().and_then(|_| app.api_document().ok()).map(|document| document.json);

        let stripper = public.as_mut().map(|public| take(&mut public.stripper)).unwrap_or_default();
        let public = public.map(|public| (public.directory, public.version));
        let settings = settings.map(stamp);
        Self { rooms, public, stripper, document, types: None, settings, edits, error: None }
    }

    /// Watches until the process exits. Compiling blocks, so this takes a thread.
    pub(crate) fn start(self, node: &Arc<Node>) -> Result<()> {
        if self.rooms.is_some() || self.public.is_some() {
            let thread = thread::Builder::new().name("dunlin-watch".to_owned());
            let node = Arc::downgrade(node);
            let runtime = Handle::current();
            thread.spawn(move || self.run(&node, &runtime)).context("cannot watch the scripts")?;
        }
        Ok(())
    }

    fn run(mut self, node: &Weak<Node>, runtime: &Handle) {
        self.report_types();

        // Nothing counts as handled yet, because a file may have changed while the node was starting.
        let mut handled = Vec::new();
        let mut previous = Vec::new();
        let mut dependencies = Vec::new();
        for poll in (0..DEPENDENCY_PERIOD).cycle() {
            thread::sleep(POLL_INTERVAL);
            if poll == 0 || previous != handled {
                dependencies = self.rooms.iter().flat_map(Scripts::dependencies).map(stamp).collect();
                self.report_settings();
            }

            let mut current = self.stamps();
            current.extend_from_slice(&dependencies);
            // An editor or a bundler may still be writing, so the files must be stable for one interval.
            if current == previous && current != handled {
                handled.clone_from(&current);
                self.handle_edit();
                runtime.spawn(release_rooms(node.clone()));
                if self.error.is_none() {
                    self.report_types();
                }
            }
            previous = current;
        }
    }

    fn stamps(&self) -> Vec<Stamp> {
        let mut paths = self.rooms.as_ref().map(Scripts::files).unwrap_or_default();
        if let Some(Ok(listing)) = self.public.as_ref().map(|(directory, _)| directory.list()) {
            paths.extend(listing.files.into_values().map(|(_, path)| path));
        }
        paths.sort();
        paths.into_iter().map(stamp).collect()
    }

    /// Sends the playground the routes and their types, because `gen json` doesn't load scripts.
    fn report_types(&mut self) {
        let (Some(rooms), Some(document)) = (&self.rooms, &self.document) else { return };
        let types = rooms.describe(document, &mut self.stripper).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the rooms' types; the playground lists only their routes");
            document.to_string()
        });

        if self.types.as_ref() != Some(&types) {
            self.edits.set_types(types.clone());
            self.types = Some(types);
        }
    }

    fn report_settings(&mut self) {
        let Some(known) = &mut self.settings else { return };
        let current = stamp(known.0.clone());
        if current == *known {
            return;
        }

        *known = current;
        let file = known.0.display();
        tracing::warn!(%file, "the settings have changed; restart `dev` to apply them");
        self.edits.show(&format!("{file} has changed. Restart `dev` to apply it."));
    }

    fn handle_edit(&mut self) {
        let shown = self.error.take();
        match self.reload() {
            Ok(Reload::NeedsRestart) => self.edits.request_restart(),
            Ok(Reload::Unchanged) if shown.is_none() => {}
            Ok(Reload::Applied | Reload::Unchanged) => {
                tracing::info!("reloaded the scripts");
                self.edits.show("Reloaded the scripts.");
            }
            Err(error) => {
                let error = format!("{error:#}");
                if shown.as_ref() != Some(&error) {
                    tracing::error!(%error, "cannot reload; the previous code keeps running");
                    self.edits.show(&format!("Cannot reload, so the previous code keeps running: {error}"));
                }
                self.error = Some(error);
            }
        }
    }

    fn reload(&mut self) -> Result<Reload> {
        // The page comes first: if it is broken, the rooms must keep the shared code that it was served with.
        let is_page_edited = match &self.public {
            Some((directory, version)) => {
                Public::read(directory.clone(), &mut self.stripper)?.version != *version
            }
            None => false,
        };
        let rooms = self.rooms.as_ref().map_or(Ok(Reload::Unchanged), Scripts::reload)?;
        Ok(if is_page_edited { Reload::NeedsRestart } else { rooms })
    }
}

/// The edit may be the fix for a room that kept failing.
async fn release_rooms(node: Weak<Node>) {
    let Some(node) = node.upgrade() else { return };
    for room in node.failing_rooms() {
        // A failure is logged.
        node.release_room(&room.service, &room.key).await.ok();
    }
}

fn stamp(path: PathBuf) -> Stamp {
    let file = path.metadata().ok();
    (path, file.map(|file| (file.ino(), file.len(), file.modified().ok())))
}
