//! [`Program`]: one version of a script, which has been evaluated once to find and check its classes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use dunlin_wire::parse_json;
use serde::Deserialize;
use serde_json::Value;

use crate::ScriptOptions;
use crate::blocking::block_on;
use crate::class::Class;
use crate::fault::{ScriptError, Thrown};
use crate::node::{NodeScript, Project, Supervisor};
use crate::quickjs::engine::{Engine, thread_time};
use crate::quickjs::fetch::Http;
use crate::quickjs::parts::Parts;
use crate::quickjs::sources::Sources;
use crate::quickjs::unsupported;
use crate::script::Script;
use crate::text::{is_abstract, refers_to};
use crate::warnings::Warnings;
use crate::web::WebApp;

pub(crate) struct Program {
    code: Code,
    pub(crate) classes: Vec<Class>,
    /// The keys of each service's `known`. Unlike a [`Class`], they can change in a reload.
    pub(crate) known: BTreeMap<String, Vec<String>>,
    pub(crate) warnings: Warnings,
    pub(crate) room_cost: Option<RoomCost>,
    env: BTreeMap<String, String>,
}

/// What a room on QuickJS spends on its own copy of the script, before it has any state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoomCost {
    /// In bytes, for as long as the room is open.
    pub memory: u64,
    /// CPU time on this machine, whenever the room opens, loads or moves.
    pub start_time: Duration,
}

enum Code {
    QuickJs(Arc<Sources>),
    Node(Project),
}

/// An exported class before its check.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Described {
    service: String,
    class_name: String,
    /// A [`Class`], if the options are valid.
    description: Value,
    known: Vec<String>,
    /// The fields that may lose data in a move.
    warnings: Vec<String>,
    /// The methods that are PartyKit's main hooks, with their replacements.
    foreign_hooks: BTreeMap<String, String>,
    /// Other members that would do nothing, with the problem of each.
    foreign_members: BTreeMap<String, String>,
    /// Further methods that are named like hooks. A package or a computed name may call them.
    unknown_hooks: BTreeMap<String, String>,
}

impl Program {
    /// Reads the script, and adds each path that it tries to `files`.
    pub(crate) fn load(
        entry: &Path,
        options: &ScriptOptions,
        files: &mut BTreeSet<PathBuf>,
    ) -> Result<Self, ScriptError> {
        if options.node.is_empty() {
            return Self::on_quickjs(Sources::read(entry, options, None, files)?, options);
        }

        let project = Project::load(entry, options, files)?;
        let described = project.described.clone();
        let warnings = project.warnings.clone();
        let mut program = Self::new(Code::Node(project), options);
        program.warnings.messages = warnings;

        let script = block_on(program.start(&Http::default()))?;
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        program.with_classes(&name, &described, script)
    }

    /// Same as [`load`](Self::load), but returns `None` if the files equal this program.
    pub(crate) fn reload(
        &self,
        entry: &Path,
        options: &ScriptOptions,
        files: &mut BTreeSet<PathBuf>,
    ) -> Result<Option<Self>, ScriptError> {
        match &self.code {
            Code::QuickJs(running) => {
                let sources = Sources::read(entry, options, Some(running), files)?;
                if sources == **running { Ok(None) } else { Self::on_quickjs(sources, options).map(Some) }
            }
            Code::Node(project) if project.is_current() => Ok(None),
            Code::Node(_) => Self::load(entry, options, files).map(Some),
        }
    }

    fn new(code: Code, options: &ScriptOptions) -> Self {
        Self {
            code,
            classes: Vec::new(),
            known: BTreeMap::new(),
            warnings: Warnings::default(),
            room_cost: None,
            env: options.env.clone(),
        }
    }

    fn on_quickjs(sources: Sources, options: &ScriptOptions) -> Result<Self, ScriptError> {
        let sources = Arc::new(sources);
        let mut program = Self::new(Code::QuickJs(sources.clone()), options);

        let began = thread_time();
        let mut engine = Engine::start(&sources, &options.env, Http::default())?;
        let start_time = thread_time().saturating_sub(began);
        program.room_cost = Some(RoomCost { memory: engine.memory(), start_time });

        unsupported::check(&sources, &mut engine, &mut program.warnings)?;

        let described = engine.describe(&sources)?;
        let script = Script::QuickJs { engine, parts: Parts::default() };
        program.with_classes(&sources.entry, &described, script)
    }

    fn with_classes(mut self, entry: &str, described: &str, mut script: Script) -> Result<Self, ScriptError> {
        let described: Vec<Described> =
            parse_json(described.as_bytes()).map_err(|error| ScriptError::at(entry, error))?;
        for class in described {
            self.add_class(class, &mut script)?;
        }

        if self.classes.is_empty() && self.web_app().is_none() {
            return Err(ScriptError::at(entry, "it exports no class that extends `Room`"));
        }
        Ok(self)
    }

    fn add_class(&mut self, described: Described, script: &mut Script) -> Result<(), ScriptError> {
        let Described {
            service,
            class_name,
            description,
            known,
            warnings,
            foreign_hooks,
            foreign_members,
            unknown_hooks,
        } = described;
        let texts: Vec<&str> = match &self.code {
            Code::QuickJs(sources) => sources.texts().map(|(_, text)| text).collect(),
            Code::Node(project) => project.texts().collect(),
        };
        let mut place_of = |problem: &str| block_on(script.place_in_class(&service, problem));

        if is_abstract(&class_name, &texts) {
            return Ok(());
        }

        if let Some((hook, replacement)) = foreign_hooks.iter().find(|(hook, _)| !refers_to(hook, &texts)) {
            let problem = format!("`{hook}` would never run: use `{replacement}`");
            return Err(ScriptError::at(&place_of(&problem)?, problem));
        }
        if let Some((_, problem)) = foreign_members.iter().find(|(name, _)| !refers_to(name, &texts)) {
            return Err(ScriptError::at(&place_of(problem)?, problem));
        }

        for (_, problem) in unknown_hooks.iter().filter(|(name, _)| !refers_to(name, &texts)) {
            self.warnings.warn(&place_of(problem)?, problem);
        }
        for problem in &warnings {
            self.warnings.warn(&place_of(problem)?, problem);
        }
        self.known.insert(service.clone(), known);

        let class =
            serde_json::from_value::<Class>(description).map_err(|error| format!("invalid options: {error}"));
        match class.and_then(|class| {
            class.mistake().or_else(|| class.queue_mistake(&self.classes)).map_or(Ok(class), Err)
        }) {
            Ok(class) => self.classes.push(class),
            Err(mistake) => return Err(ScriptError::at(&place_of(&mistake)?, mistake)),
        }
        Ok(())
    }

    /// On QuickJS, this evaluates the script in a new runtime.
    pub(crate) async fn start(&self, http: &Http) -> Result<Script, Thrown> {
        match &self.code {
            Code::QuickJs(sources) => {
                let engine = Engine::start(sources, &self.env, http.clone())?;
                Ok(Script::QuickJs { engine, parts: Parts::default() })
            }
            Code::Node(project) => {
                NodeScript::open(&project.supervisor).await.map(Box::new).map(Script::Node)
            }
        }
    }

    pub(crate) fn dependencies(&self) -> Vec<PathBuf> {
        match &self.code {
            Code::QuickJs(_) => Vec::new(),
            Code::Node(project) => project.dependencies(),
        }
    }

    pub(crate) const fn web_app(&self) -> Option<WebApp> {
        match &self.code {
            Code::QuickJs(_) => None,
            Code::Node(project) => project.web_app,
        }
    }

    /// Returns `None` on QuickJS.
    pub(crate) const fn supervisor(&self) -> Option<&Arc<Supervisor>> {
        match &self.code {
            Code::QuickJs(_) => None,
            Code::Node(project) => Some(&project.supervisor),
        }
    }
}
