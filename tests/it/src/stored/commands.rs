//! The server API's commands of a killed server: one with a response, one that has asked for a retry, and one
//! that was still running.

use std::sync::Arc;

use dunlin_api::{Api, ServerApi as _};
use serde_json::json;

use super::fixtures::COMMANDS;
use crate::api::retries::{order, shop};
use crate::api::rig::{Rig, gate};

#[tokio::test]
async fn the_api_commands_of_each_release_do_not_run_again() {
    for fixture in COMMANDS.fixtures() {
        let mut rig = Rig::start(&[], gate).await;
        let check = async |node: &Arc<_>| {
            rig.apis.push(Api::start(rig.config(), node).await.unwrap());
            assert_eq!(order(&rig, 0, 1).await, (200, json!({ "receipt": "r-1" })));
            assert_eq!(order(&rig, 0, 2).await, (200, json!(0)));
            assert_eq!(order(&rig, 0, 3).await.1["details"], json!({ "reason": "outcome_unknown" }));
        };
        fixture.with_store("commands", shop(&Arc::default()).server_api(), check).await;
    }
}
