//! Reads a script and its imports, and serves them to runtimes.
//!
//! Invariants: only modules inside the project's folder are read, and only before any of them runs. Their
//! `tsconfig.json` may be outside it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dunlin_files::decode_text;
use parking_lot::Mutex;
use rquickjs::loader::{ImportAttributes, Loader, Resolver};
use rquickjs::{Context, Ctx, Error, Module, Runtime};

use super::strip::{Configs, Stripper, are_current};
use super::unsupported::USE_NODE;
use crate::fault::ScriptError;

pub(crate) const NATIVES: &str = "dunlin:natives.js";
pub(crate) const RUNNER: &str = "dunlin:main.js";
pub(crate) const GLOBALS: &str = "dunlin:globals.js";
const API: &str = "dunlin:api.js";
const BUILT_IN: [(&str, &str); 19] = [
    (GLOBALS, include_str!("../../js/quickjs/globals.js")),
    ("dunlin:fields.js", include_str!("../../js/fields.js")),
    (API, include_str!("../../js/api.js")),
    (NATIVES, include_str!("../../js/quickjs/natives.js")),
    (RUNNER, include_str!("../../js/quickjs/main.js")),
    ("dunlin:bytes.js", include_str!("../../js/bytes.js")),
    ("dunlin:errors.js", include_str!("../../js/errors.js")),
    ("dunlin:foreign.js", include_str!("../../js/foreign.js")),
    ("dunlin:handles.js", include_str!("../../js/handles.js")),
    ("dunlin:hidden.js", include_str!("../../js/hidden.js")),
    ("dunlin:hooks.js", include_str!("../../js/hooks.js")),
    ("dunlin:joins.js", include_str!("../../js/joins.js")),
    ("dunlin:embedder.js", include_str!("../../js/embedder.js")),
    ("dunlin:payloads.js", include_str!("../../js/payloads.js")),
    ("dunlin:queues.js", include_str!("../../js/queues.js")),
    ("dunlin:runner.js", include_str!("../../js/runner.js")),
    ("dunlin:state.js", include_str!("../../js/state.js")),
    ("dunlin:synced.js", include_str!("../../js/synced.js")),
    ("dunlin:web.js", include_str!("../../js/web.js")),
];

/// A script's modules, named by their paths within the project.
#[derive(PartialEq, Eq)]
pub(crate) struct Sources {
    pub(crate) entry: String,
    modules: BTreeMap<String, Source>,
    configs: Configs,
}

#[derive(PartialEq, Eq)]
struct Source {
    text: String,
    code: String,
    /// The module that each import's specifier names.
    imports: BTreeMap<String, String>,
}

impl Sources {
    /// Reuses the stripped code of `previous`, and adds each path that it tries to `files`.
    pub(crate) fn read(
        entry: &Path,
        root: Option<&Path>,
        previous: Option<&Self>,
        files: &mut BTreeSet<PathBuf>,
    ) -> Result<Self, ScriptError> {
        let unreadable = |path: &Path, source| ScriptError::Read { path: path.to_owned(), source };
        let canonical = |path: &Path| path.canonicalize().map_err(|source| unreadable(path, source));
        let path = canonical(entry)?;
        let root = canonical(root.or(path.parent()).unwrap_or(&path))?;
        let entry =
            name_of(&path, &root).map_err(|problem| ScriptError::at(&entry.to_string_lossy(), problem))?;
        let previous = previous.filter(|previous| are_current(&previous.configs));

        let mut modules = BTreeMap::new();
        let mut unread = vec![entry.clone()];
        let mut stripper = Stripper::default();
        while let Some(name) = unread.pop() {
            if name == API || modules.contains_key(&name) {
                continue;
            }
            let path = root.join(&name);
            files.insert(path.clone());
            let bytes = std::fs::read(&path).map_err(|source| unreadable(&path, source))?;
            let text = decode_text(&bytes).ok_or_else(|| ScriptError::at(&name, "save it as UTF-8"))?;
            let code = match previous.and_then(|previous| previous.modules.get(&name)) {
                Some(known) if known.text == text => known.code.clone(),
                _ if name.ends_with("ts") => {
                    let code = stripper.strip(&name, &path, &text);
                    files.extend(existing(stripper.configs()));
                    code?
                }
                _ => text.clone(),
            };
            let mut imports = BTreeMap::new();
            for specifier in specifiers(&name, &code)? {
                let imported = resolve(&specifier, &path, &root, files).map_err(|problem| {
                    let place = format!("{name}:{}", line_of(&specifier, &code));
                    ScriptError::at(
                        &place,
                        format_args!("cannot import `{specifier}`: {problem}; for other imports, {USE_NODE}"),
                    )
                })?;
                unread.push(imported.clone());
                imports.insert(specifier, imported);
            }
            modules.insert(name, Source { text, code, imports });
        }

        let mut configs = stripper.configs();
        if let Some(previous) = previous {
            configs.extend(previous.configs.clone());
            files.extend(existing(previous.configs.clone()));
        }
        Ok(Self { entry, modules, configs })
    }

    pub(crate) fn code(&self, name: &str) -> Option<&str> {
        Some(&self.modules.get(name)?.code)
    }

    /// Returns each module's name and its text as written.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.modules.iter().map(|(name, source)| (name.as_str(), source.text.as_str()))
    }

    /// Compiles a module and its imports.
    pub(crate) fn declare<'js>(&self, ctx: &Ctx<'js>, name: &str) -> rquickjs::Result<Module<'js>> {
        let built_in = BUILT_IN.iter().find(|module| module.0 == name).map(|module| module.1);
        let code = built_in.or_else(|| self.code(name));
        Module::declare(ctx.clone(), name, code.ok_or_else(|| Error::new_loading(name))?)
    }

    /// Finds the import that a link error is about. The engine only quotes the export and its module.
    pub(crate) fn place_of_link_error(&self, message: &str) -> Option<String> {
        let mut quoted = message.split('\'').skip(1).step_by(2);
        let export = quoted.next()?;
        let module = quoted.next()?;
        let imports = self.modules.iter().flat_map(|(name, source)| {
            let of_module = source.imports.iter().filter(|(_, imported)| *imported == module);
            of_module.map(move |(specifier, _)| (name, specifier, &source.code))
        });

        let named = imports
            .clone()
            .find_map(|(name, specifier, code)| Some((name, line_of_name(export, specifier, code)?)));
        // A default import has no name, and a comment in a JavaScript file may hide one.
        let (name, line) = named.or_else(|| {
            let mut likely = imports.filter(|(_, _, code)| export == "default" || code.contains(export));
            likely.next().map(|(name, specifier, code)| (name, line_of(specifier, code)))
        })?;
        Some(format!("{name}:{line}"))
    }
}

/// Returns the line of `export` in a statement that ends with `{ … } from "specifier"`.
fn line_of_name(export: &str, specifier: &str, code: &str) -> Option<usize> {
    let offset = code.match_indices(specifier).find_map(|(at, _)| {
        code[at + specifier.len()..].strip_prefix(['"', '\''])?;
        let clause = code[..at].strip_suffix(['"', '\''])?.trim_end().strip_suffix("from")?;
        let (before, names) = clause.trim_end().strip_suffix('}')?.rsplit_once('{')?;

        let mut offset = before.len() + 1;
        for entry in names.split(',') {
            if entry.split_whitespace().next() == Some(export) {
                return Some(offset + entry.find(export)?);
            }
            offset += entry.len() + 1;
        }
        None
    })?;
    Some(code[..offset].split('\n').count())
}

fn existing(configs: Configs) -> impl Iterator<Item = PathBuf> {
    configs.into_iter().filter(|(_, text)| text.is_some()).map(|(path, _)| path)
}

fn line_of(specifier: &str, code: &str) -> usize {
    code.lines().position(|line| line.split(['"', '\'']).any(|text| text == specifier)).unwrap_or(0) + 1
}

fn resolve(
    specifier: &str,
    from: &Path,
    root: &Path,
    files: &mut BTreeSet<PathBuf>,
) -> Result<String, String> {
    if specifier == "dunlin" {
        return Ok(API.to_owned());
    }
    if !specifier.starts_with("./") && !specifier.starts_with("../") {
        return Err("only `dunlin` and relative paths work".to_owned());
    }

    let path = from.with_file_name(specifier);
    // This also resolves symbolic links, which could lead out of the project.
    let found = path.canonicalize().map_err(|error| {
        files.insert(path.components().collect());
        format!("{error}; name the file with its extension, as in `./step.ts`")
    })?;
    name_of(&found, root)
}

fn name_of(path: &Path, root: &Path) -> Result<String, String> {
    let name = path
        .strip_prefix(root)
        .map_err(|_| format!("it is outside the project's folder {}", root.display()))?;
    let is_module =
        name.extension().is_some_and(|found| ["ts", "mts", "js", "mjs"].iter().any(|known| found == *known));
    match name.to_str() {
        Some(name) if is_module => Ok(name.to_owned()),
        _ => Err("it is not a .ts or .js file".to_owned()),
    }
}

/// Compiles a module without running it, and returns what it imports.
fn specifiers(name: &str, code: &str) -> Result<Vec<String>, ScriptError> {
    let context = Runtime::new().and_then(|runtime| Context::full(&runtime));
    let context = context.map_err(|error| ScriptError::at(name, error))?;
    let found = Arc::default();
    context.runtime().set_loader(Recorder(Arc::clone(&found)), EmptyModules);
    context.with(|ctx| {
        let Err(error) = Module::declare(ctx.clone(), name, code) else { return Ok(found.lock().clone()) };
        let exception = ctx.catch().into_exception().ok_or_else(|| ScriptError::at(name, error))?;
        let message = exception.message().unwrap_or_default();
        let stack = exception.stack().unwrap_or_default();
        let frame = stack.lines().next().and_then(|line| line.trim().strip_prefix("at ")?.rsplit_once(':'));
        Err(ScriptError::at(frame.map_or(name, |(place, _)| place), format_args!("SyntaxError: {message}")))
    })
}

/// Records each specifier, and resolves it to an empty module.
struct Recorder(Arc<Mutex<Vec<String>>>);

impl Resolver for Recorder {
    fn resolve<'js>(
        &mut self,
        _: &Ctx<'js>,
        _: &str,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<String> {
        self.0.lock().push(name.to_owned());
        Ok(API.to_owned())
    }
}

/// Ignores attributes such as `type: "json"`, so that [`resolve`] can explain what is wrong with an import.
struct EmptyModules;

impl Loader for EmptyModules {
    fn load<'js>(
        &mut self,
        ctx: &Ctx<'js>,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<Module<'js>> {
        Module::declare(ctx.clone(), name, "")
    }
}

/// Serves a running script's imports from memory.
pub(crate) struct Imports(pub(crate) Arc<Sources>);

impl Resolver for Imports {
    fn resolve<'js>(
        &mut self,
        _: &Ctx<'js>,
        base: &str,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<String> {
        if BUILT_IN.iter().any(|module| module.0 == base) {
            return Ok(format!("dunlin:{}", name.rsplit('/').next().unwrap_or(name)));
        }
        let imported = self.0.modules.get(base).and_then(|source| source.imports.get(name));
        imported.cloned().ok_or_else(|| Error::new_resolving_message(base, name, "use a static import"))
    }
}

impl Loader for Imports {
    fn load<'js>(
        &mut self,
        ctx: &Ctx<'js>,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<Module<'js>> {
        self.0.declare(ctx, name)
    }
}
