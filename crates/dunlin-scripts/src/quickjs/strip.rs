//! Turns TypeScript into JavaScript with Sucrase, which runs in a runtime of its own.

use rquickjs::{Context, Ctx, Function, Module, Object, Runtime};

use crate::fault::ScriptError;

const SUCRASE: &str = include_str!("../../vendor/sucrase.min.js");
const OPTIONS: &str = r#"{"transforms": ["typescript"], "disableESTransforms": true}"#;

/// Removes a module's types without checking them. Line numbers and import paths stay the same. This blocks
/// for tens of milliseconds.
///
/// # Errors
///
/// [`ScriptError::Invalid`] with `name` and the line of a syntax error.
pub fn strip_types(name: &str, source: &str) -> Result<String, ScriptError> {
    Stripper::default().strip(name, source).map(|stripped| stripped.code)
}

/// A module without its types.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Stripped {
    pub(crate) code: String,
    /// The lines of the namespaces whose values are missing from `code`.
    pub(crate) namespace_lines: Vec<u32>,
}

/// Starts Sucrase on first use, and keeps it for further files.
#[derive(Default)]
pub(crate) struct Stripper(Option<Context>);

impl Stripper {
    pub(crate) fn strip(&mut self, name: &str, source: &str) -> Result<Stripped, ScriptError> {
        let context = self.0.take().map_or_else(start, Ok).map_err(|error| ScriptError::at(name, error))?;
        self.0.insert(context).with(|ctx| {
            transform(&ctx, source)
                .map_err(|error| syntax_error(&ctx, name).unwrap_or_else(|_| ScriptError::at(name, error)))
        })
    }
}

fn start() -> rquickjs::Result<Context> {
    let context = Context::full(&Runtime::new()?)?;
    context.with(|ctx| {
        let (module, evaluated) = Module::declare(ctx.clone(), "sucrase", SUCRASE)?.eval()?;
        evaluated.finish::<()>()?;
        ctx.globals().set("transform", module.get::<_, Function<'_>>("transform")?)
    })?;
    Ok(context)
}

fn transform(ctx: &Ctx<'_>, source: &str) -> rquickjs::Result<Stripped> {
    let transform: Function<'_> = ctx.globals().get("transform")?;
    let result: Object<'_> = transform.call((source, ctx.json_parse(OPTIONS)?))?;
    Ok(Stripped { code: result.get("code")?, namespace_lines: result.get("namespaceLines")? })
}

fn syntax_error(ctx: &Ctx<'_>, name: &str) -> rquickjs::Result<ScriptError> {
    let error: Object<'_> = ctx.catch().get()?;
    let message: String = error.get("message")?;
    let place = match error.get::<_, Option<Object<'_>>>("loc")? {
        Some(location) => format!("{name}:{}", location.get::<_, i32>("line")?),
        None => name.to_owned(),
    };
    Ok(ScriptError::at(&place, format_args!("SyntaxError: {message}")))
}
