//! [`Tsc`]: runs `js/compile` and `js/describe`, and thus tsc's own compiler, in a runtime of its own.

use std::path::Path;

use dunlin_files::decode_text;
use rquickjs::allocator::RustAllocator;
use rquickjs::loader::{BuiltinLoader, BuiltinResolver};
use rquickjs::{Context, Ctx, Function, Module, Object, Runtime};

use super::configs::ConfigReader;
use crate::fault::ScriptError;
use crate::limits::STACK_MAX;
use crate::quickjs::engine::with_stack;

pub(super) const MODULES: [(&str, &str); 11] = [
    ("compile/compiler.js", include_str!("../../../js/compile/compiler.js")),
    ("compile/enums.js", include_str!("../../../js/compile/enums.js")),
    ("compile/error.js", include_str!("../../../js/compile/error.js")),
    ("compile/lines.js", include_str!("../../../js/compile/lines.js")),
    ("compile/settings.js", include_str!("../../../js/compile/settings.js")),
    ("describe/classes.js", include_str!("../../../js/describe/classes.js")),
    ("describe/document.js", include_str!("../../../js/describe/document.js")),
    ("describe/modules.js", include_str!("../../../js/describe/modules.js")),
    ("describe/schemas.js", include_str!("../../../js/describe/schemas.js")),
    ("describe/syntax.js", include_str!("../../../js/describe/syntax.js")),
    ("typescript", include_str!("../../../vendor/typescript.min.js")),
];

const MAIN: &str = r#"
    import { Compiler } from "compile/compiler.js";
    import { Describer } from "describe/document.js";
    import loadTypeScript from "typescript";

    export function start(readFile, realpath, readSource) {
        const ts = loadTypeScript();
        const compiler = new Compiler(ts, { readFile, realpath });
        const describer = new Describer(ts, readSource);
        globalThis.compile = (path, source) => compiler.compile(path, source, "module");
        globalThis.settingsOf = (path) => JSON.stringify(compiler.settingsOf(path));
        globalThis.describe = (path, json) => JSON.stringify(describer.describe(path, JSON.parse(json)));
    }
"#;

pub(super) struct Tsc(Context);

impl Tsc {
    pub(super) fn start(configs: ConfigReader) -> rquickjs::Result<Self> {
        let mut resolver = BuiltinResolver::default();
        let mut loader = BuiltinLoader::default();
        for (name, code) in MODULES {
            resolver.add_module(name);
            loader.add_module(name, code);
        }
        let runtime = Runtime::new_with_alloc(RustAllocator)?;
        runtime.set_loader(resolver, loader);
        runtime.set_max_stack_size(STACK_MAX);

        let read_file = move |path: String| configs.read(path.into());
        let realpath = |path: String| {
            std::fs::canonicalize(&path).map_or(path, |real| real.to_string_lossy().into_owned())
        };
        let read_source = |path: String| decode_text(&std::fs::read(path).ok()?);

        let context = Context::full(&runtime)?;
        with_stack(&context, |ctx| {
            let (module, evaluated) = Module::declare(ctx.clone(), "main", MAIN)?.eval()?;
            evaluated.finish::<()>()?;
            let files = (
                Function::new(ctx.clone(), read_file)?,
                Function::new(ctx.clone(), realpath)?,
                Function::new(ctx, read_source)?,
            );
            module.get::<_, Function<'_>>("start")?.call::<_, ()>(files)
        })?;
        Ok(Self(context))
    }

    /// `path` is absolute, and errors call the file `name`.
    pub(super) fn compile(&self, name: &str, path: &Path, source: &str) -> Result<String, ScriptError> {
        self.call("compile", name, path, source)
    }

    /// Returns the `EmitSettings` of `js/compile/settings.js` as JSON.
    pub(super) fn settings_of(&self, name: &str, path: &Path) -> Result<String, ScriptError> {
        self.call("settingsOf", name, path, "")
    }

    /// Passes a project's JSON to `js/describe/document.js`, and returns the document's. `path` is absolute.
    pub(super) fn describe(&self, name: &str, path: &Path, project: &str) -> Result<String, ScriptError> {
        self.call("describe", name, path, project)
    }

    fn call(&self, function: &str, name: &str, path: &Path, source: &str) -> Result<String, ScriptError> {
        with_stack(&self.0, |ctx| {
            let function = ctx.globals().get::<_, Function<'_>>(function);
            let result = function.and_then(|function| function.call((&*path.to_string_lossy(), source)));
            result.map_err(|error| explain(&ctx, name).unwrap_or_else(|_| ScriptError::at(name, error)))
        })
    }
}

fn explain(ctx: &Ctx<'_>, name: &str) -> rquickjs::Result<ScriptError> {
    let error: Object<'_> = ctx.catch().get()?;
    let message: String = error.get("message")?;
    Ok(match error.get::<_, Option<u32>>("line")? {
        Some(line) => ScriptError::at(&format!("{name}:{line}"), format_args!("SyntaxError: {message}")),
        None => ScriptError::at(name, message),
    })
}
