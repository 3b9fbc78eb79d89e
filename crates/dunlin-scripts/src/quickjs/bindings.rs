//! Lets a QuickJS runtime call its [`Embedder`].

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin_files::chain;
use dunlin_http::BoxError;
use parking_lot::Mutex;
use rquickjs::function::Func;
use rquickjs::{Ctx, Exception, Object};

use super::json::{write_payload, write_state};
use super::unsupported::add_hint;
use crate::embedder::Embedder;

/// Fills in the object `embedder` of `js/quickjs/natives.js`. What ticks need bypasses the JSON of commands.
pub(crate) fn bind<'js>(
    shared: &Arc<Embedder>,
    object: &Object<'js>,
    env: &BTreeMap<String, String>,
) -> rquickjs::Result<()> {
    let throw = |ctx: &Ctx<'js>, error: BoxError| Exception::throw_message(ctx, &chain(&*error));
    let embedder = shared.clone();
    let command = move |ctx: Ctx<'js>, command: String, body: rquickjs::String<'js>| {
        let result = embedder.perform(&command, body.to_string_lossy()?);
        result.map(|value| value.to_string()).map_err(|error| throw(&ctx, error))
    };
    let embedder = shared.clone();
    let log = move |level: String, text: rquickjs::String<'js>| -> rquickjs::Result<()> {
        let mut text = text.to_string_lossy()?;
        if level == "mistake" {
            add_hint(&mut text);
        }
        embedder.log(&level, &text);
        Ok(())
    };
    let embedder = shared.clone();
    let time =
        move |ctx: Ctx<'js>| embedder.time().map(|time| time as f64).map_err(|error| throw(&ctx, error));
    let embedder = shared.clone();
    let listed = Mutex::new(None);
    let changed_members = move |ctx: Ctx<'js>| {
        let version = embedder.members_version();
        if std::mem::replace(&mut *listed.lock(), version) == version && version.is_some() {
            return Ok(None);
        }
        embedder.members().map(Some).map_err(|error| throw(&ctx, error))
    };
    let embedder = shared.clone();
    let is_connected = move |slot| embedder.is_connected(slot);

    object.set("env", env.clone())?;
    object.set("command", Func::new(command))?;
    object.set("log", Func::new(log))?;
    object.set("time", Func::new(time))?;
    object.set("changedMembers", Func::new(changed_members))?;
    object.set("writePayload", Func::new(write_payload))?;
    object.set("writeState", Func::new(write_state))?;
    object.set("isConnected", Func::new(is_connected))
}
