//! Turns TypeScript into JavaScript with `js/compile`, which runs in a runtime of its own.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dunlin_files::decode_text;
use parking_lot::Mutex;
use rquickjs::loader::{BuiltinLoader, BuiltinResolver};
use rquickjs::{Context, Ctx, Function, Module, Object, Runtime};

use super::engine::with_stack;
use crate::fault::ScriptError;
use crate::limits::STACK_MAX;

const MODULES: [(&str, &str); 6] = [
    ("compile/compiler.js", include_str!("../../js/compile/compiler.js")),
    ("compile/enums.js", include_str!("../../js/compile/enums.js")),
    ("compile/error.js", include_str!("../../js/compile/error.js")),
    ("compile/lines.js", include_str!("../../js/compile/lines.js")),
    ("compile/settings.js", include_str!("../../js/compile/settings.js")),
    ("typescript", include_str!("../../vendor/typescript.min.js")),
];

const MAIN: &str = r#"
    import { Compiler } from "compile/compiler.js";
    import loadTypeScript from "typescript";

    export function start(readFile, realpath) {
        const compiler = new Compiler(loadTypeScript(), { readFile, realpath });
        globalThis.compile = (path, source) => compiler.compile(path, source, "module");
    }
"#;

/// The `tsconfig.json` files and their bases that were looked for, with the text of those that exist.
pub(super) type Configs = BTreeMap<PathBuf, Option<String>>;

/// Compiles TypeScript modules as tsc does, without checking their types. Line numbers and import paths stay
/// the same.
///
/// It starts the compiler for the first file, which takes about 0.2 s, so use one for all of your files. It
/// compiles a file again only if it has changed, and reads each `tsconfig.json` once per
/// [`refresh`](Self::refresh).
#[derive(Default)]
pub struct Stripper {
    context: Option<Context>,
    configs: Arc<Mutex<Configs>>,
    compiled: BTreeMap<PathBuf, Compiled>,
}

struct Compiled {
    source: String,
    code: String,
}

impl Stripper {
    /// Returns the JavaScript for `source`. The `tsconfig.json` nearest to `path` applies. This blocks for
    /// about half a millisecond per line.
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

        let context = self.context.take().map_or_else(|| start(&self.configs), Ok);
        let context = context.map_err(|error| ScriptError::at(name, error))?;

        let code = with_stack(self.context.insert(context), |ctx| {
            compile(&ctx, &path, source)
                .map_err(|error| explain(&ctx, name).unwrap_or_else(|_| ScriptError::at(name, error)))
        })?;
        self.compiled.insert(path, Compiled { source: source.to_owned(), code: code.clone() });
        Ok(code)
    }

    /// Forgets all results if a `tsconfig.json` has changed, appeared or disappeared.
    pub fn refresh(&mut self) {
        if !are_current(&self.configs()) {
            *self = Self::default();
        }
    }

    /// Frees the compiler's memory, and keeps the results. The next new or changed file starts it again.
    pub fn stop(&mut self) {
        self.context = None;
    }

    pub(super) fn configs(&self) -> Configs {
        self.configs.lock().clone()
    }
}

impl fmt::Debug for Stripper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stripper").finish_non_exhaustive()
    }
}

/// Whether no file has changed, appeared or disappeared.
pub(super) fn are_current(configs: &Configs) -> bool {
    configs.iter().all(|(path, text)| read_config(path) == *text)
}

fn read_config(path: &Path) -> Option<String> {
    decode_text(&std::fs::read(path).ok()?)
}

fn start(configs: &Arc<Mutex<Configs>>) -> rquickjs::Result<Context> {
    let mut resolver = BuiltinResolver::default();
    let mut loader = BuiltinLoader::default();
    for (name, code) in MODULES {
        resolver.add_module(name);
        loader.add_module(name, code);
    }
    let runtime = Runtime::new()?;
    runtime.set_loader(resolver, loader);
    runtime.set_max_stack_size(STACK_MAX);

    let configs = Arc::clone(configs);
    let read_file = move |path: String| {
        configs.lock().entry(path.into()).or_insert_with_key(|path| read_config(path)).clone()
    };
    let realpath =
        |path: String| std::fs::canonicalize(&path).map_or(path, |real| real.to_string_lossy().into_owned());

    let context = Context::full(&runtime)?;
    with_stack(&context, |ctx| {
        let (module, evaluated) = Module::declare(ctx.clone(), "main", MAIN)?.eval()?;
        evaluated.finish::<()>()?;
        let files = (Function::new(ctx.clone(), read_file)?, Function::new(ctx, realpath)?);
        module.get::<_, Function<'_>>("start")?.call::<_, ()>(files)
    })?;
    Ok(context)
}

fn compile(ctx: &Ctx<'_>, path: &Path, source: &str) -> rquickjs::Result<String> {
    let compile: Function<'_> = ctx.globals().get("compile")?;
    compile.call((&*path.to_string_lossy(), source))
}

fn explain(ctx: &Ctx<'_>, name: &str) -> rquickjs::Result<ScriptError> {
    let error: Object<'_> = ctx.catch().get()?;
    let message: String = error.get("message")?;
    Ok(match error.get::<_, Option<u32>>("line")? {
        Some(line) => ScriptError::at(&format!("{name}:{line}"), format_args!("SyntaxError: {message}")),
        None => ScriptError::at(name, message),
    })
}
