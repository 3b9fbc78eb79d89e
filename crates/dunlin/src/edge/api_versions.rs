//! Tracks the API versions that a node supports, and counts connected clients per version.
//!
//! Versions are opaque strings, so a node can't tell an older one from a newer one. Invariant: there are at
//! most [`LABELS_MAX`] metric labels, whatever clients send.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Each label is a metric series. Slots are never reused, because the series would outlive its label.
const LABELS_MAX: usize = 32;
/// An API document's ID is 8 bytes long. The limit leaves room for a version such as `2.14.0-beta.1`.
const LABEL_LEN_MAX: usize = 32;

/// The label for clients that send no version.
const NONE: &str = "none";
/// The label for versions that aren't valid labels, or that arrive after all slots are taken.
const OTHER: &str = "other";

/// The label under which a connection is counted. It uses one byte per connection.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ApiLabel(u8);

impl ApiLabel {
    /// Returns `None` for the default label, which marks an uncounted connection.
    fn index(self) -> Option<usize> {
        usize::from(self.0).checked_sub(1)
    }
}

#[derive(Debug)]
pub(crate) struct ApiVersions {
    /// The ID of the application's API document.
    own: Option<String>,
    /// The other supported versions, or `None` if the application lists none.
    listed: Option<Vec<String>>,
    /// Labels in order of first use, each with its connection count.
    counts: [(OnceLock<String>, AtomicU64); LABELS_MAX],
}

impl ApiVersions {
    pub(crate) fn new() -> Self {
        let versions = Self { own: None, listed: None, counts: Default::default() };
        versions.label(NONE);
        versions.label(OTHER);
        versions
    }

    #[cfg(feature = "schema")]
    pub(crate) fn set_own(&mut self, id: String) {
        self.label(&id);
        self.own = Some(id);
    }

    /// Adds supported versions, and reserves their labels before clients can use up all slots.
    pub(crate) fn serve(&mut self, versions: &[&str]) {
        for version in versions {
            self.label(version);
        }
        self.listed.get_or_insert_default().extend(versions.iter().map(|&version| version.to_owned()));
    }

    /// Returns the current version if the application lists its supported versions and `client` isn't one.
    pub(crate) fn replacement_of(&self, client: &str) -> Option<&str> {
        let mut served = self.own.iter().chain(self.listed.as_ref()?).peekable();
        let current = *served.peek()?;
        if served.any(|version| version == client) { None } else { Some(current.as_str()) }
    }

    /// Counts the handshake of a new session.
    pub(crate) fn count_handshake(&self, client: &dunlin_wire::ClientSys) {
        let Some(own) = &self.own else { return };
        let api = client.other.get("api").map_or(NONE, |id| if id == own { "current" } else { OTHER });
        metrics::counter!("dunlin_client_api_total", "api" => api).increment(1);
    }

    /// Counts an admitted client's connection, replacing any previous count under `counted`.
    pub(crate) fn add_client(&self, counted: &mut ApiLabel, version: Option<&str>) {
        self.remove_client(counted);
        *counted = self.label(version.unwrap_or(NONE)).or_else(|| self.label(OTHER)).unwrap_or_default();
        if let Some(count) = self.count_of(*counted) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Stops counting a connection. A second call has no effect.
    pub(crate) fn remove_client(&self, counted: &mut ApiLabel) {
        if let Some(count) = self.count_of(std::mem::take(counted)) {
            count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn clients(&self) -> BTreeMap<String, u64> {
        let counts = self.counts.iter();
        counts
            .filter_map(|(label, count)| Some((label.get()?.clone(), count.load(Ordering::Relaxed))))
            .collect()
    }

    fn count_of(&self, label: ApiLabel) -> Option<&AtomicU64> {
        self.counts.get(label.index()?).map(|(_, count)| count)
    }

    /// Finds a version's label, or claims the next free slot.
    fn label(&self, version: &str) -> Option<ApiLabel> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_+".contains(&byte);
        if !(1..=LABEL_LEN_MAX).contains(&version.len()) || !version.bytes().all(is_plain) {
            return None;
        }
        let mut labels = (1..=u8::MAX).zip(&self.counts);
        let (number, _) =
            labels.find(|(_, (label, _))| label.get_or_init(|| version.to_owned()) == version)?;
        Some(ApiLabel(number))
    }
}
