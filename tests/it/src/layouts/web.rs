//! The web application behind the service `Web`. Its methods are those of `Hall` in `services`.

use axum::Json;
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::program::Args;
use super::services::{REJECTED, Records};
use crate::http_services::rig::{Received, WebApp};

pub(super) async fn start(records: Records) -> WebApp {
    WebApp::start(move |request| reply(records.clone(), request)).await
}

async fn reply(records: Records, Received { path, call, .. }: Received) -> (StatusCode, Json<Value>) {
    let (_, method) = path.rsplit_once('/').unwrap();
    let args: Args = serde_json::from_value(call["body"].clone()).unwrap();
    let entry = records.write(method, call["uid"].as_str(), &args).await;

    let Args { id, user, group, is_rejected, .. } = args;
    let reply = match method {
        "log_in" => json!({ "logout": true, "uid": user }),
        "log_out" => json!({ "logout": true }),
        "join" => json!({ "join": [group] }),
        "leave" => json!({ "leave": [group] }),
        "broadcast" => json!({ "push": [{ "group": group, "event": "onBroadcast", "body": id }] }),
        "whisper" => json!({ "push": [{ "user": user, "event": "onWhisper", "body": id }] }),
        _ if is_rejected => return (StatusCode::from_u16(REJECTED).unwrap(), Json(json!({}))),
        _ => json!({ "push": [{ "event": "onRan", "body": entry }] }),
    };
    (StatusCode::OK, Json(reply))
}
