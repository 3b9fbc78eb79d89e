//! [`Parts`]: evaluates a room's synchronized parts in one batch per round. dunlin asks for them one at a
//! time, and entering the engine for each would cost more than most of them do.
//!
//! Invariant: a value is served at most once, and only if no handler has run since it was evaluated.

use std::collections::BTreeMap;

use dunlin::{Session, SessionId};
use dunlin_wire::sync::{Encoded, SerializeError};

use super::encode::Encoder;
use super::engine::Engine;
use crate::limits::HANDLER_TIME;

/// The values that rounds have asked for, by the member of a private part, and the part's index.
#[derive(Default)]
pub(crate) struct Parts(BTreeMap<(Option<SessionId>, usize), Part>);

struct Part {
    index: usize,
    member: Option<Session>,
    /// `None` once it is served or outdated.
    fresh: Option<Result<Encoded, SerializeError>>,
    served: Option<Encoded>,
    /// Whether a round has asked for it since the last batch.
    is_wanted: bool,
}

impl Parts {
    pub(crate) fn invalidate(&mut self) {
        self.0.values_mut().for_each(|part| part.fresh = None);
    }

    pub(crate) fn forget(&mut self, member: &Session) {
        self.0.retain(|(id, _), _| *id != Some(member.id()));
    }

    /// Evaluates what the last round asked for, and forgets the rest.
    pub(crate) fn prepare(&mut self, engine: &mut Engine) {
        self.0.retain(|_, part| std::mem::take(&mut part.is_wanted));
        evaluate(engine, &mut self.0.values_mut().collect::<Vec<_>>());
    }

    pub(crate) fn serve(
        &mut self,
        engine: &mut Engine,
        index: usize,
        member: Option<&Session>,
    ) -> Result<Encoded, SerializeError> {
        let key = (member.map(Session::id), index);
        if self.0.get(&key).is_some_and(|part| part.fresh.is_none()) {
            self.prepare(engine);
        }
        let new = || Part { index, member: None, fresh: None, served: None, is_wanted: true };
        let part = self.0.entry(key).or_insert_with(new);
        if part.member.as_ref() != member {
            part.member = member.cloned();
            part.fresh = None;
        }
        if part.fresh.is_none() {
            evaluate(engine, &mut [&mut *part]);
        }
        let value = part.fresh.take().expect("`evaluate` gives each part a result");
        match &value {
            Ok(value) => (part.served, part.is_wanted) = (Some(value.clone()), true),
            // dunlin retries a failed part at its own pace.
            Err(_) => drop(self.0.remove(&key)),
        }
        value
    }
}

fn evaluate(engine: &mut Engine, parts: &mut [&mut Part]) {
    let host = engine.host.clone();
    let mut done = 0;
    while done < parts.len() {
        let result = engine.enter(HANDLER_TIME, |runner| {
            let encoder = Encoder::new(runner)?;
            let read = runner.function("part")?;
            for part in &mut parts[done..] {
                let value =
                    read.call((part.index, part.member.as_ref().map(|member| host.slot_of(member))))?;
                part.fresh = Some(Ok(encoder.encode(&value, part.served.as_ref())?));
                done += 1;
            }
            Ok(())
        });
        if let (Err(thrown), Some(part)) = (result, parts.get_mut(done)) {
            part.fresh = Some(Err(SerializeError::Custom(thrown.to_string())));
            done += 1;
        }
    }
}
