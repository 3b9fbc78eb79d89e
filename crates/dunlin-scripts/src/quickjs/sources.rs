//! Reads a script and its imports, compiles each module once, and serves the bytecode to runtimes.
//!
//! Invariants: only modules inside the project's folder are read, and only before any of them runs. Their
//! `tsconfig.json` may be outside it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dunlin_files::decode_text;
use rquickjs::loader::{ImportAttributes, Loader, Resolver};
use rquickjs::{Ctx, Error, Module};

use super::bytecode::{Bytecode, Text};
use super::compiler::{Compiled, Compiler};
use super::strip::{Configs, Stripper, are_current};
use super::unsupported::USE_NODE;
use crate::ScriptOptions;
use crate::fault::ScriptError;

pub(crate) const NATIVES: &str = "dunlin:natives.js";
pub(crate) const RUNNER: &str = "dunlin:main.js";
pub(crate) const GLOBALS: &str = "dunlin:globals.js";
pub(crate) const CHECKS: &str = "dunlin:checks.js";
const API: &str = "dunlin:api.js";
const BUILT_IN: [(&str, &str); 22] = [
    (GLOBALS, include_str!("../../js/quickjs/globals.js")),
    ("dunlin:fields.js", include_str!("../../js/fields.js")),
    ("dunlin:nested.js", include_str!("../../js/nested.js")),
    (API, include_str!("../../js/api.js")),
    (NATIVES, include_str!("../../js/quickjs/natives.js")),
    (RUNNER, include_str!("../../js/quickjs/main.js")),
    (CHECKS, include_str!("../../js/checks.js")),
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
    ("dunlin:unused.js", include_str!("../../js/unused.js")),
    ("dunlin:web.js", include_str!("../../js/web.js")),
];

/// A script's modules, named by their paths within the project.
#[derive(PartialEq, Eq)]
pub(crate) struct Sources {
    pub(crate) entry: String,
    modules: BTreeMap<String, Source>,
    built_in: BTreeMap<&'static str, Bytecode>,
    configs: Configs,
}

#[derive(PartialEq, Eq)]
struct Source {
    text: String,
    code: String,
    compiled: Compiled,
    /// The module that each import's specifier names.
    imports: BTreeMap<String, String>,
}

impl Sources {
    /// Compiles what differs from `previous`, and adds each path that it tries to `files`.
    pub(crate) fn read(
        entry: &Path,
        options: &ScriptOptions,
        previous: Option<&Self>,
        files: &mut BTreeSet<PathBuf>,
    ) -> Result<Self, ScriptError> {
        let canonical = |path: &Path| path.canonicalize().map_err(|source| unreadable(path, source));
        let path = canonical(entry)?;
        let root = canonical(options.root.as_deref().or(path.parent()).unwrap_or(&path))?;
        let entry =
            name_of(&path, &root).map_err(|problem| ScriptError::at(&entry.to_string_lossy(), problem))?;

        let compiler = Compiler::new().map_err(|error| ScriptError::at(&entry, error))?;
        let built_in = match previous {
            Some(previous) => previous.built_in.clone(),
            None => compile_built_in(&compiler)?,
        };
        let previous = previous.filter(|previous| are_current(&previous.configs));
        let stripper = Stripper::with_cache(options.cache_directory.clone());
        let mut reader = Reader { root, previous, stripper, compiler };
        let modules = reader.read_all(&entry, files);

        let mut configs = reader.stripper.configs();
        configs.extend(previous.into_iter().flat_map(|previous| previous.configs.clone()));
        files.extend(configs.iter().filter(|(_, text)| text.is_some()).map(|(path, _)| path.clone()));
        Ok(Self { entry, modules: modules?, built_in, configs })
    }

    /// The size of all modules. A runtime that has loaded them is a few times as large.
    pub(crate) fn bytecode_len(&self) -> usize {
        let own = self.modules.values().map(|source| &source.compiled.bytecode);
        own.chain(self.built_in.values()).map(Bytecode::len).sum()
    }

    pub(crate) fn code(&self, name: &str) -> Option<&str> {
        Some(&self.modules.get(name)?.code)
    }

    /// Returns each module's name and its text as written.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.modules.iter().map(|(name, source)| (name.as_str(), source.text.as_str()))
    }

    /// Loads a module and its imports.
    pub(crate) fn declare<'js>(&self, ctx: &Ctx<'js>, name: &str) -> rquickjs::Result<Module<'js>> {
        let own = self.modules.get(name).map(|source| &source.compiled.bytecode);
        self.built_in.get(name).or(own).ok_or_else(|| Error::new_loading(name))?.load(ctx)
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

/// Turns a project's files into modules.
struct Reader<'a> {
    root: PathBuf,
    previous: Option<&'a Sources>,
    stripper: Stripper,
    compiler: Compiler,
}

impl Reader<'_> {
    fn read_all(
        &mut self,
        entry: &str,
        files: &mut BTreeSet<PathBuf>,
    ) -> Result<BTreeMap<String, Source>, ScriptError> {
        let mut modules = BTreeMap::new();
        let mut unread = vec![entry.to_owned()];
        while let Some(name) = unread.pop() {
            if name == API || modules.contains_key(&name) {
                continue;
            }

            let source = self.read(&name, files)?;
            unread.extend(source.imports.values().cloned());
            modules.insert(name, source);
        }
        Ok(modules)
    }

    fn read(&mut self, name: &str, files: &mut BTreeSet<PathBuf>) -> Result<Source, ScriptError> {
        let path = self.root.join(name);
        files.insert(path.clone());
        let bytes = std::fs::read(&path).map_err(|source| unreadable(&path, source))?;
        let text = decode_text(&bytes).ok_or_else(|| ScriptError::at(name, "save it as UTF-8"))?;

        let (code, compiled) = match self.previous.and_then(|previous| previous.modules.get(name)) {
            Some(known) if known.text == text => (known.code.clone(), known.compiled.clone()),
            _ => {
                let code = if name.ends_with("ts") {
                    self.stripper.strip(name, &path, &text)?
                } else {
                    text.clone()
                };
                let compiled = self.compiler.compile(name, &code, Text::Kept)?;
                (code, compiled)
            }
        };

        let mut imports = BTreeMap::new();
        for specifier in &compiled.specifiers {
            let imported = resolve(specifier, &path, &self.root, files).map_err(|problem| {
                let place = format!("{name}:{}", line_of(specifier, &code));
                ScriptError::at(
                    &place,
                    format_args!("cannot import `{specifier}`: {problem}; for other imports, {USE_NODE}"),
                )
            })?;
            imports.insert(specifier.clone(), imported);
        }
        Ok(Source { text, code, compiled, imports })
    }
}

fn compile_built_in(compiler: &Compiler) -> Result<BTreeMap<&'static str, Bytecode>, ScriptError> {
    let mut modules = BTreeMap::new();
    for (name, code) in BUILT_IN {
        modules.insert(name, compiler.compile(name, code, Text::Dropped)?.bytecode);
    }
    Ok(modules)
}

fn unreadable(path: &Path, source: std::io::Error) -> ScriptError {
    ScriptError::Read { path: path.to_owned(), source }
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
        if self.0.built_in.contains_key(base) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::SETUP_TIME;
    use crate::quickjs::engine::Engine;
    use crate::quickjs::fetch::Http;

    fn read(folder: &Path, previous: Option<&Sources>) -> Sources {
        Sources::read(&folder.join("a.js"), &ScriptOptions::default(), previous, &mut BTreeSet::new())
            .unwrap()
    }

    fn cyclic_project() -> tempfile::TempDir {
        let project = tempfile::tempdir().unwrap();
        let main = "import { b } from './b.js'; export function a() { return 7 } globalThis.result = b();";
        std::fs::write(project.path().join("a.js"), main).unwrap();
        std::fs::write(project.path().join("b.js"), "import { a } from './a.js'; export const b = a;")
            .unwrap();
        project
    }

    #[test]
    fn a_runtime_starts_without_compiling_any_source() {
        let mut sources = read(cyclic_project().path(), None);
        for source in sources.modules.values_mut() {
            source.text.clear();
            source.code.clear();
        }

        let mut engine = Engine::start(&Arc::new(sources), &BTreeMap::new(), Http::default()).unwrap();
        assert_eq!(
            engine.enter(SETUP_TIME, |runner| runner.ctx().globals().get::<_, i32>("result")).unwrap(),
            7
        );
    }

    #[test]
    fn a_runtime_loads_the_checks_of_classes_only_to_describe_them() {
        let project = cyclic_project();
        let mut sources = read(project.path(), None);
        for name in [CHECKS, "dunlin:hidden.js", "dunlin:unused.js"] {
            assert!(sources.built_in.remove(name).is_some());
        }

        Engine::start(&Arc::new(sources), &BTreeMap::new(), Http::default()).unwrap();

        let complete = Arc::new(read(project.path(), None));
        let mut engine = Engine::start(&complete, &BTreeMap::new(), Http::default()).unwrap();
        assert_eq!(engine.describe(&complete).unwrap(), "[]");
    }

    #[test]
    fn a_reload_compiles_only_the_edited_module() {
        let project = cyclic_project();
        let before = read(project.path(), None);
        std::fs::write(project.path().join("b.js"), "export const b = () => 8;").unwrap();
        let after = read(project.path(), Some(&before));

        let is_shared = |name: &str| {
            before.modules[name].compiled.bytecode.is_shared_with(&after.modules[name].compiled.bytecode)
        };
        assert_eq!(["a.js", "b.js"].map(is_shared), [true, false]);
        assert!(before.built_in[RUNNER].is_shared_with(&after.built_in[RUNNER]));
    }
}
