//! [`Parts`]: evaluates a room's synchronized parts in one batch per round. dunlin asks for them one at a
//! time, and entering the engine for each would cost more than most of them do.
//!
//! Invariant: a value is served at most once, and only if no handler has run since it was evaluated, and
//! nothing else has changed that it may read.

use std::collections::BTreeMap;

use dunlin::{Session, SessionId};
use dunlin_wire::parse_json;
use dunlin_wire::sync::{Encoded, SerializeError};
use rquickjs::Exception;
use serde::Deserialize;

use super::encode::Encoder;
use super::engine::{Engine, Runner};
use super::precision::Precision;
use crate::limits::HANDLER_TIME;

#[derive(Default)]
pub(crate) struct Parts {
    /// The values that rounds have asked for, by the member of a private part, and the part's index.
    by_key: BTreeMap<(Option<SessionId>, usize), Part>,
    /// The room's count of outside changes before the last batch.
    outside_changes: u64,
}

struct Part {
    index: usize,
    member: Option<Session>,
    /// `None` once it is served or outdated.
    fresh: Option<Result<Encoded, SerializeError>>,
    /// The last value, and its version if the part has one.
    last: Option<(Encoded, Option<String>)>,
    /// The room's count of audits at the last evaluation.
    audits: u64,
    /// Known from the first evaluation on.
    options: Option<Options>,
    /// Whether a round has asked for it since the last batch.
    is_wanted: bool,
}

/// What `synced` has set for a part.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Options {
    has_version: bool,
    precision: Option<Precision>,
}

impl Parts {
    pub(crate) fn invalidate(&mut self) {
        for part in self.by_key.values_mut() {
            part.fresh = None;
        }
    }

    pub(crate) fn forget(&mut self, member: &Session) {
        self.by_key.retain(|(id, _), _| *id != Some(member.id()));
    }

    /// Evaluates what the last round asked for, and forgets the rest.
    pub(crate) fn prepare(&mut self, engine: &mut Engine) {
        self.outside_changes = engine.embedder.outside_changes();
        self.by_key.retain(|_, part| std::mem::take(&mut part.is_wanted));
        evaluate(engine, &mut self.by_key.values_mut().collect::<Vec<_>>());
    }

    pub(crate) fn serve(
        &mut self,
        engine: &mut Engine,
        index: usize,
        member: Option<&Session>,
    ) -> Result<Encoded, SerializeError> {
        let outside_changes = engine.embedder.outside_changes();
        if std::mem::replace(&mut self.outside_changes, outside_changes) != outside_changes {
            self.invalidate();
        }

        let key = (member.map(Session::id), index);
        if self.by_key.get(&key).is_some_and(|part| part.fresh.is_none()) {
            self.prepare(engine);
        }
        let new = || Part {
            index,
            member: None,
            fresh: None,
            last: None,
            audits: 0,
            options: None,
            is_wanted: true,
        };
        let part = self.by_key.entry(key).or_insert_with(new);
        if part.member.as_ref() != member {
            part.member = member.cloned();
            part.fresh = None;
        }
        if part.fresh.is_none() {
            evaluate(engine, &mut [&mut *part]);
        }
        let value = part.fresh.take().expect("`evaluate` gives each part a result");
        match &value {
            Ok(_) => part.is_wanted = true,
            // dunlin retries a failed part at its own pace.
            Err(_) => drop(self.by_key.remove(&key)),
        }
        value
    }
}

impl Part {
    fn options(&mut self, runner: &Runner<'_>) -> rquickjs::Result<Options> {
        if let Some(options) = self.options {
            return Ok(options);
        }

        let json: String = runner.call("optionsOf", (self.index,))?;
        let options = parse_json(json.as_bytes())
            .map_err(|error| Exception::throw_message(runner.ctx(), &error.to_string()))?;
        Ok(*self.options.insert(options))
    }
}

fn evaluate(engine: &mut Engine, parts: &mut [&mut Part]) {
    let embedder = engine.embedder.clone();
    let audits = embedder.sync_audits();
    let mut done = 0;
    while done < parts.len() {
        let result = engine.enter(HANDLER_TIME, |runner| {
            let encoder = Encoder::new(runner)?;
            let read = runner.function("part")?;
            for part in &mut parts[done..] {
                let Options { has_version, precision } = part.options(runner)?;
                let arguments = (part.index, part.member.as_ref().map(|member| embedder.slot_of(member)));
                let version = if has_version { Some(runner.call("versionOf", arguments)?) } else { None };

                let previous = part.last.as_ref().map(|last| &last.0);
                let has_same_version =
                    has_version && part.last.as_ref().is_some_and(|last| last.1 == version);
                let value = match previous {
                    Some(same) if has_same_version && part.audits == audits => same.clone(),
                    _ => encoder.encode(&read.call(arguments)?, precision, previous)?,
                };
                if has_same_version && previous.is_some_and(|before| before.id() != value.id()) {
                    runner.call::<()>("warnOfMissedEdit", (part.index,))?;
                }

                part.audits = audits;
                part.last = Some((value.clone(), version));
                part.fresh = Some(Ok(value));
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
