//! [`Project`]: one version of the files that Node has imported.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use dunlin_files::decode_text;

use super::keeper::Started;
use super::outside::NodeAccess;
use super::supervisor::Supervisor;
use super::trace::Trace;
use crate::ScriptOptions;
use crate::fault::ScriptError;
use crate::web::WebApp;

pub(crate) struct Project {
    pub(crate) supervisor: Arc<Supervisor>,
    /// The result of the runner's `describe`.
    pub(crate) described: String,
    pub(crate) warnings: Vec<String>,
    pub(crate) web_app: Option<WebApp>,
    /// `None` for a file that is missing or binary.
    texts: BTreeMap<PathBuf, Option<String>>,
    /// Whether a file was written while Node started, so that `texts` may be newer than the running code.
    may_be_outdated: bool,
    trace: Option<Trace>,
}

impl Project {
    /// Starts a process, and adds each path that it tries to import to `files`.
    pub(crate) fn load(
        entry: &Path,
        options: &ScriptOptions,
        files: &mut BTreeSet<PathBuf>,
    ) -> Result<Self, ScriptError> {
        let entry =
            entry.canonicalize().map_err(|source| ScriptError::Read { path: entry.to_owned(), source })?;
        let mut options = options.clone();
        let trace = options.trace_directory.as_deref().map(|folder| {
            Trace::create(folder, &entry)
                .map_err(|source| ScriptError::Read { path: folder.to_owned(), source })
        });
        let trace = trace.transpose()?;
        if let Some(trace) = &trace {
            trace.add_to(&mut options.node);
        }

        let result = Self::start(entry, &options, files);
        if let (Err(_), Some(trace)) = (&result, &trace) {
            // The fix may be in a file that only the failed code reads.
            files.extend(trace.paths().filter(|path| !path.iter().any(|name| name == "node_modules")));
        }
        Ok(Self { trace, ..result? })
    }

    fn start(
        entry: PathBuf,
        options: &ScriptOptions,
        files: &mut BTreeSet<PathBuf>,
    ) -> Result<Self, ScriptError> {
        let began = SystemTime::now();
        let (started, imported) = Started::new(&entry, options, NodeAccess::Starting)?;
        files.extend(imported.files.iter().cloned());
        let described = imported.classes?;
        let web_app = imported.web.map(|web| WebApp { has_login: web.has_login });

        let texts = imported.files.iter().map(|path| (path.clone(), read(path))).collect();
        let mut written = imported.files.iter().filter_map(|path| path.metadata().ok()?.modified().ok());
        let may_be_outdated = written.any(|time| time >= began);

        let supervisor = Arc::new(Supervisor::new(started, described.clone(), entry, options)?);
        Ok(Self {
            supervisor,
            described,
            warnings: imported.warnings,
            web_app,
            texts,
            may_be_outdated,
            trace: None,
        })
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.texts.values().filter_map(Option::as_deref)
    }

    /// Returns all that the process has read so far, if it is traced.
    pub(crate) fn dependencies(&self) -> Vec<PathBuf> {
        self.trace.iter().flat_map(Trace::paths).collect()
    }

    /// Whether the files still equal the running code.
    pub(crate) fn is_current(&self) -> bool {
        !self.may_be_outdated
            && self.texts.iter().all(|(path, text)| read(path) == *text)
            && self.trace.as_ref().is_none_or(Trace::is_current)
    }
}

fn read(path: &Path) -> Option<String> {
    decode_text(&std::fs::read(path).ok()?)
}
