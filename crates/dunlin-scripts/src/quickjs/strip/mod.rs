//! [`Stripper`]: turns TypeScript into JavaScript. It starts `tsc` only for what `cache` lacks.

mod cache;
mod configs;
#[cfg(test)]
mod tests;
mod tsc;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use dunlin_wire::parse_json;

use self::cache::{Cache, Entry};
use self::configs::ConfigReader;
pub(super) use self::configs::{Configs, are_current};
use self::tsc::Tsc;
use crate::fault::ScriptError;

/// Compiles TypeScript modules as tsc does, without checking their types. Line numbers and import paths stay
/// the same.
///
/// It starts the compiler for the first file that isn't cached, which takes about 0.2 s, so use one for all
/// of your files. It compiles a file again only if it has changed, and reads each `tsconfig.json` once per
/// [`refresh`](Self::refresh).
#[derive(Default)]
pub struct Stripper {
    tsc: Option<Tsc>,
    cache: Option<Cache>,
    configs: ConfigReader,
    /// The options that change the output, as JSON, by their `tsconfig.json`.
    settings: BTreeMap<PathBuf, String>,
    compiled: BTreeMap<PathBuf, Compiled>,
}

struct Compiled {
    source: String,
    code: String,
}

impl Stripper {
    /// Returns a stripper that shares tsc's output with other processes, and with later ones. It does without
    /// if it can't write to `directory`, or if another user can.
    #[must_use]
    pub fn with_cache(directory: Option<PathBuf>) -> Self {
        Self { cache: directory.map(Cache::new), ..Self::default() }
    }

    /// Returns the JavaScript for `source`. The `tsconfig.json` nearest to `path` applies. Unless the result
    /// is cached, this blocks for about half a millisecond per line.
    ///
    /// # Errors
    ///
    /// [`ScriptError::Invalid`] with `name` and the line of what can't be compiled.
    pub fn strip(&mut self, name: &str, path: &Path, source: &str) -> Result<String, ScriptError> {
        let path = std::path::absolute(path).map_err(|error| ScriptError::at(name, error))?;
        if let Some(known) = self.compiled.get(&path)
            && known.source == source
        {
            return Ok(known.code.clone());
        }

        let code = self.compile(name, &path, source)?;
        self.compiled.insert(path, Compiled { source: source.to_owned(), code: code.clone() });
        Ok(code)
    }

    /// Forgets all results if a `tsconfig.json` has changed, appeared or disappeared.
    pub fn refresh(&mut self) {
        if !are_current(&self.configs()) {
            *self = Self { cache: self.cache.take(), ..Self::default() };
        }
    }

    /// Frees the compiler's memory, and keeps the results. The next file that needs it starts it again.
    pub fn stop(&mut self) {
        self.tsc = None;
    }

    /// Completes an API document with the types that `entry` and its imports have on disk. `project` is the
    /// JSON that `js/describe/document.js` takes.
    pub(crate) fn describe(&mut self, entry: &Path, project: &str) -> Result<String, ScriptError> {
        let name = entry.to_string_lossy();
        let path = entry.canonicalize().map_err(|error| ScriptError::at(&name, error))?;
        self.tsc(&name)?.describe(&name, &path, project)
    }

    pub(super) fn configs(&self) -> Configs {
        self.configs.read_so_far()
    }

    fn compile(&mut self, name: &str, path: &Path, source: &str) -> Result<String, ScriptError> {
        let settings = self.settings_of(name, path)?;
        let mut entry = self.lock(&["code", &settings, source]);
        if let Some(code) = entry.as_mut().and_then(Entry::read) {
            return Ok(code);
        }

        let code = self.tsc(name)?.compile(name, path, source)?;
        if let Some(entry) = entry {
            entry.write(&code);
        }
        Ok(code)
    }

    /// Returns an empty text if the file has no `tsconfig.json`.
    fn settings_of(&mut self, name: &str, path: &Path) -> Result<String, ScriptError> {
        let Some(config) = self.configs.nearest(path) else { return Ok(String::new()) };
        if let Some(settings) = self.settings.get(&config) {
            return Ok(settings.clone());
        }

        // Only tsc knows which other files a `tsconfig.json` extends, so the entry lists them.
        let mut entry = self.lock(&["settings", &config.to_string_lossy()]);
        let cached = entry.as_mut().and_then(Entry::read);
        let settings = match cached.and_then(|json| parse_json::<(String, Configs)>(json.as_bytes()).ok()) {
            Some((settings, configs)) if self.configs.matches(&configs) => settings,
            _ => {
                let settings = self.tsc(name)?.settings_of(name, path)?;
                if let (Some(entry), Ok(json)) = (entry, serde_json::to_string(&(&settings, self.configs())))
                {
                    entry.write(&json);
                }
                settings
            }
        };
        self.settings.insert(config, settings.clone());
        Ok(settings)
    }

    fn lock(&mut self, key: &[&str]) -> Option<Entry> {
        self.cache.as_mut()?.lock(key)
    }

    fn tsc(&mut self, name: &str) -> Result<&Tsc, ScriptError> {
        let tsc = self.tsc.take().map_or_else(|| Tsc::start(self.configs.clone()), Ok);
        Ok(self.tsc.insert(tsc.map_err(|error| ScriptError::at(name, error))?))
    }
}

impl fmt::Debug for Stripper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stripper").finish_non_exhaustive()
    }
}
