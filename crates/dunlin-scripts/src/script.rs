//! [`Script`]: one room's object, or the place where `onAuth` runs, in either engine.

use std::sync::Arc;

use dunlin::Session;
use dunlin_wire::sync::{Encoded, SerializeError};

use crate::class::Class;
use crate::embedder::{Embedder, Handles};
use crate::fault::Thrown;
use crate::handler::Handler;
use crate::limits::SETUP_TIME;
use crate::node::NodeScript;
use crate::quickjs::engine::Engine;
use crate::quickjs::parts::Parts;

pub(crate) enum Script {
    QuickJs { engine: Engine, parts: Parts },
    Node(Box<NodeScript>),
}

impl Script {
    pub(crate) fn embedder(&self) -> &Arc<Embedder> {
        match self {
            Self::QuickJs { engine, .. } => &engine.embedder,
            Self::Node(script) => script.embedder(),
        }
    }

    pub(crate) fn attach(&self, handles: &Handles) {
        match self {
            Self::QuickJs { engine, .. } => engine.embedder.attach(handles),
            Self::Node(script) => script.attach(handles),
        }
    }

    /// Whether it is worth keeping for another `onAuth` or check. On Node, a new one costs nothing.
    pub(crate) const fn is_reusable(&self) -> bool {
        matches!(self, Self::QuickJs { engine, .. } if !engine.is_broken())
    }

    pub(crate) async fn place_in_class(&mut self, service: &str, problem: &str) -> Result<String, Thrown> {
        match self {
            Self::QuickJs { engine, .. } => {
                engine.enter(SETUP_TIME, |runner| runner.call("placeInClass", (service, problem)))
            }
            Self::Node(script) => script.place_in_class(service, problem).await,
        }
    }

    /// Creates the room's object, with a saved state and its version if there is one.
    pub(crate) async fn construct(
        &mut self,
        class: &Class,
        saved: Option<(String, u32)>,
    ) -> Result<(), Thrown> {
        match self {
            Self::QuickJs { engine, .. } => engine.enter(SETUP_TIME, |runner| {
                runner.call::<()>("construct", (class.name.as_str(),))?;
                saved.map_or(Ok(()), |saved| runner.call("restore", saved))
            }),
            Self::Node(script) => script.construct(class, saved).await,
        }
    }

    pub(crate) async fn save_for_reload(&mut self) -> Result<String, Thrown> {
        match self {
            Self::QuickJs { .. } => self.save_drained(),
            Self::Node(script) => script.save_for_reload().await,
        }
    }

    /// Returns the packed state of a room that dunlin has just drained for that.
    pub(crate) fn save_drained(&mut self) -> Result<String, Thrown> {
        match self {
            Self::QuickJs { engine, .. } => engine.enter(SETUP_TIME, |runner| runner.call("save", ())),
            Self::Node(script) => script.take_packed(),
        }
    }

    pub(crate) async fn check_savable(&mut self) -> Result<(), Thrown> {
        match self {
            Self::QuickJs { engine, .. } => {
                engine.enter(SETUP_TIME, |runner| runner.call("checkSavable", ()))
            }
            Self::Node(script) => script.check_savable().await,
        }
    }

    /// Runs a handler. `payload` and the result are JSON.
    pub(crate) async fn run(&mut self, handler: Handler<'_>, payload: &[u8]) -> Result<String, Thrown> {
        match self {
            Self::QuickJs { engine, parts } => {
                parts.invalidate();
                engine.run(handler, payload).await
            }
            Self::Node(script) => script.run(handler, payload).await,
        }
    }

    pub(crate) async fn tick(&mut self, batch: &[u8], precedes_round: bool) -> Result<(), Thrown> {
        match self {
            Self::QuickJs { engine, parts } => {
                parts.invalidate();
                engine.run(Handler::Tick, batch).await?;
                if precedes_round {
                    parts.prepare(engine);
                }
                Ok(())
            }
            Self::Node(script) => script.tick(batch, precedes_round).await,
        }
    }

    pub(crate) fn part(&mut self, index: usize, member: Option<&Session>) -> Result<Encoded, SerializeError> {
        match self {
            Self::QuickJs { engine, parts } => parts.serve(engine, index, member),
            Self::Node(script) => script.part(index, member),
        }
    }

    pub(crate) fn forget(&mut self, session: &Session) {
        self.embedder().release(session);
        match self {
            Self::QuickJs { parts, .. } => parts.forget(session),
            Self::Node(script) => script.forget(session),
        }
    }
}
