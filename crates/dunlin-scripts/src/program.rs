//! [`Program`]: one version of a script, which has been evaluated once to find and check its classes.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::Defaults;
use dunlin_wire::parse_json;
use serde::Deserialize;
use serde_json::Value;

use crate::ScriptOptions;
use crate::class::Class;
use crate::fault::{ScriptError, Thrown};
use crate::limits::SETUP_TIME;
use crate::quickjs::engine::Engine;
use crate::quickjs::fetch::Http;
use crate::quickjs::sources::Sources;
use crate::quickjs::unsupported;
use crate::text::{is_abstract, refers_to};
use crate::warnings::Warnings;

pub(crate) struct Program {
    pub(crate) sources: Arc<Sources>,
    pub(crate) classes: Vec<Class>,
    pub(crate) warnings: Warnings,
    env: BTreeMap<String, String>,
}

/// An exported class before its check.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Described {
    service: String,
    class_name: String,
    /// A [`Class`], if the options are valid.
    description: Value,
    /// The methods that are hooks in other frameworks, with their replacements.
    foreign_hooks: BTreeMap<String, String>,
}

impl Program {
    pub(crate) fn new(sources: Sources, options: &ScriptOptions) -> Result<Self, ScriptError> {
        let mut program = Self {
            sources: Arc::new(sources),
            classes: Vec::new(),
            warnings: Warnings::new(options.defaults),
            env: options.env.clone(),
        };
        let mut engine = program.start(&Http::default())?;
        unsupported::check(&program.sources, &mut engine, &mut program.warnings)?;

        let described: String = engine.enter(SETUP_TIME, |runner| runner.call("describe", ()))?;
        let described: Vec<Described> = parse_json(described.as_bytes())
            .map_err(|error| ScriptError::at(&program.sources.entry, error))?;
        for class in described {
            program.add_class(class, &mut engine, options.defaults)?;
        }

        if program.classes.is_empty() {
            return Err(ScriptError::at(&program.sources.entry, "it exports no class that extends `Room`"));
        }
        Ok(program)
    }

    fn add_class(
        &mut self,
        described: Described,
        engine: &mut Engine,
        defaults: Option<Defaults>,
    ) -> Result<(), ScriptError> {
        let Described { service, class_name, description, foreign_hooks } = described;
        let texts: Vec<&str> = self.sources.texts().map(|(_, text)| text).collect();
        let mut place_of = |problem: &str| {
            engine.enter(SETUP_TIME, |runner| {
                runner.call::<String>("placeInClass", (service.as_str(), problem))
            })
        };

        if is_abstract(&class_name, &texts) {
            if defaults >= Some(Defaults::V0_1_5) {
                return Ok(());
            }
            let problem =
                format!("clients can join the abstract class `{service}`: don't export it from here");
            self.warnings.warn(&place_of("")?, problem);
        }

        for (hook, replacement) in foreign_hooks {
            if !refers_to(&hook, &texts) {
                let problem = format!("`{hook}` would never run: use `{replacement}`");
                self.warnings.reject(&place_of(&problem)?, problem)?;
            }
        }

        let class =
            serde_json::from_value::<Class>(description).map_err(|error| format!("invalid options: {error}"));
        match class.and_then(|class| class.mistake().map_or(Ok(class), Err)) {
            Ok(class) => self.classes.push(class),
            Err(mistake) => return Err(ScriptError::at(&place_of(&mistake)?, mistake)),
        }
        Ok(())
    }

    /// Evaluates the script in a new runtime.
    pub(crate) fn start(&self, http: &Http) -> Result<Engine, Thrown> {
        Engine::start(&self.sources, &self.env, http.clone())
    }
}
