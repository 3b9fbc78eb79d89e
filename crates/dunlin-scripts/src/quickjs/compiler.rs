//! [`Compiler`]: turns JavaScript modules into bytecode, and finds their imports. It runs none of them.

use std::mem::take;
use std::sync::Arc;

use parking_lot::Mutex;
use rquickjs::allocator::RustAllocator;
use rquickjs::loader::{ImportAttributes, Loader, Resolver};
use rquickjs::{Context, Ctx, Error, Module, Runtime};

use super::bytecode::{Bytecode, Text};
use super::engine::with_stack;
use crate::fault::ScriptError;
use crate::limits::STACK_MAX;

pub(super) struct Compiler {
    context: Context,
    specifiers: Arc<Mutex<Vec<String>>>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Compiled {
    pub(super) bytecode: Bytecode,
    /// What the module imports, as it is written.
    pub(super) specifiers: Vec<String>,
}

impl Compiler {
    pub(super) fn new() -> rquickjs::Result<Self> {
        let runtime = Runtime::new_with_alloc(RustAllocator)?;
        let specifiers = Arc::default();
        runtime.set_max_stack_size(STACK_MAX);
        runtime.set_loader(Recorder(Arc::clone(&specifiers)), EmptyModules);
        Ok(Self { context: Context::full(&runtime)?, specifiers })
    }

    pub(super) fn compile(&self, name: &str, code: &str, text: Text) -> Result<Compiled, ScriptError> {
        let bytecode = with_stack(&self.context, |ctx| {
            let bytecode =
                Module::declare(ctx.clone(), name, code).and_then(|module| Bytecode::of(&module, text));
            bytecode.map_err(|error| explain(&ctx, name, &error))
        });
        let specifiers = take(&mut *self.specifiers.lock());
        Ok(Compiled { bytecode: bytecode?, specifiers })
    }
}

fn explain(ctx: &Ctx<'_>, name: &str, error: &Error) -> ScriptError {
    let Some(exception) = ctx.catch().into_exception() else { return ScriptError::at(name, error) };
    let message = exception.message().unwrap_or_default();
    let stack = exception.stack().unwrap_or_default();
    let frame = stack.lines().next().and_then(|line| line.trim().strip_prefix("at ")?.rsplit_once(':'));
    ScriptError::at(frame.map_or(name, |(place, _)| place), format_args!("SyntaxError: {message}"))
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
        Ok("dunlin:empty".to_owned())
    }
}

/// Ignores attributes such as `type: "json"`, so that `sources.rs` can explain what is wrong with an import.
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
