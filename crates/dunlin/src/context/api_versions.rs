//! The versions of the application's API that a node serves, and the number of connected clients of each.
//!
//! Versions are texts without an order, so a node cannot distinguish an earlier one from a later one.
//! Invariant: clients are counted under at most [`LABELS_MAX`] labels, whatever they send.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Each label is a series of a metric. They are never reused, because a series would outlive its label.
const LABELS_MAX: usize = 32;
/// The ID of an API document has 8 bytes. The limit leaves room for a version such as `2.14.0-beta.1`.
const LABEL_LEN_MAX: usize = 32;

/// The label of clients that send no version.
const NONE: &str = "none";
/// The label of versions that are unfit for a label, or for which none is left.
const OTHER: &str = "other";

/// The label under which a connection is counted. It takes one byte of each connection.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ApiLabel(u8);

impl ApiLabel {
    /// The default is that of a connection that is not counted.
    fn index(self) -> Option<usize> {
        usize::from(self.0).checked_sub(1)
    }
}

/// The versions of a node.
#[derive(Debug)]
pub(crate) struct ApiVersions {
    /// The ID of the program's API document.
    own: Option<String>,
    /// The further versions that are served; `None` if the application has not said which.
    listed: Option<Vec<String>>,
    /// Labels in the order of their first use, each with its number of connections.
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

    /// Adds served versions. They get their labels now, so that clients cannot use up all labels first.
    pub(crate) fn serve(&mut self, versions: &[&str]) {
        for version in versions {
            self.label(version);
        }
        self.listed.get_or_insert_default().extend(versions.iter().map(|&version| version.to_owned()));
    }

    /// The current version, if the application has said which ones it serves and `client` is not among them.
    pub(crate) fn replacement_of(&self, client: &str) -> Option<&str> {
        let mut served = self.own.iter().chain(self.listed.as_ref()?).peekable();
        let current = *served.peek()?;
        served.all(|version| version != client).then_some(current.as_str())
    }

    /// Counts the handshake for a new session.
    pub(crate) fn count_handshake(&self, client: &dunlin_wire::ClientSys) {
        let Some(own) = &self.own else { return };
        let api = client.other.get("api").map_or(NONE, |id| if id == own { "current" } else { OTHER });
        metrics::counter!("dunlin_client_api_total", "api" => api).increment(1);
    }

    /// Counts the connection of an admitted client, in place of the one that `counted` stands for.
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

    /// The number of connected clients by label.
    pub(crate) fn clients(&self) -> BTreeMap<String, u64> {
        let counts = self.counts.iter();
        counts
            .filter_map(|(label, count)| Some((label.get()?.clone(), count.load(Ordering::Relaxed))))
            .collect()
    }

    fn count_of(&self, label: ApiLabel) -> Option<&AtomicU64> {
        self.counts.get(label.index()?).map(|(_, count)| count)
    }

    /// Finds the label of a version, or takes the next free one.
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
