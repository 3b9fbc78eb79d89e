//! Queues and lineups as commit `2d1f146` stored them in room state. Never change these fixtures.

use dunlin_matchmaking::{CurrentMatch, Lineup, PartyRoom, Queue};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

const STARTED: &str = r#"{"by_user":{"ann":{"data":3,"party":null,"party_missing":0,"entered_at":{"secs":0,"nanos":6602399},"seen_at":{"secs":0,"nanos":115608543},"stage":"started","room":"573abb08240b0cd73ec4f389880ebeb3"},"bob":{"data":3,"party":null,"party_missing":0,"entered_at":{"secs":0,"nanos":17527394},"seen_at":{"secs":0,"nanos":115608543},"stage":"started","room":"573abb08240b0cd73ec4f389880ebeb3"}},"matches":{},"now":{"secs":1,"nanos":214659219}}"#;
const WAITING: &str = r#"{"by_user":{"eve":{"data":3,"party":{"id":"ducks","size":2},"party_missing":1,"entered_at":{"secs":0,"nanos":29969332},"seen_at":{"secs":1,"nanos":298656854},"stage":"waiting","room":null}},"matches":{},"now":{"secs":1,"nanos":298656854}}"#;
const LINEUP: &str =
    r#"{"queue":"duel","teams":[[{"user":"ann","data":3}],[{"user":"bob","data":3}]],"has_started":true}"#;

/// Reads a value, and checks that saving it again loses nothing.
fn read<T: Serialize + DeserializeOwned>(stored: &str) -> T {
    let value: T = serde_json::from_str(stored).unwrap();
    assert_has(&serde_json::to_value(&value).unwrap(), &serde_json::from_str(stored).unwrap());
    value
}

/// Later versions may add fields.
fn assert_has(saved: &Value, stored: &Value) {
    match stored.as_object() {
        Some(fields) => fields.iter().for_each(|(name, field)| assert_has(&saved[name], field)),
        None => assert_eq!(saved, stored),
    }
}

#[test]
fn a_stored_queue_keeps_its_tickets_and_parties() {
    for stored in [STARTED, WAITING] {
        read::<Queue<u32>>(stored);
    }
}

#[test]
fn a_stored_lineup_keeps_its_teams() {
    let lineup = read::<Lineup<u32>>(LINEUP);
    assert_eq!((lineup.queue(), lineup.has_started()), ("duel", true));
    assert_eq!(["ann", "bob", "eve"].map(|user| lineup.team_of(user)), [Some(0), Some(1), None]);
}

/// This was first written by 0.2.0.
#[test]
fn a_stored_lineup_keeps_its_failed_returns() {
    read::<Lineup<u32>>(
        r#"{"queue":"duel","teams":[[{"user":"ann","data":3}]],"has_started":true,"failed_returns":{"ann":2}}"#,
    );
}

/// This was first written by 0.2.0.
#[test]
fn a_stored_current_match_keeps_its_seats() {
    read::<CurrentMatch>(
        r#"{"claim":null,"seats":[{"user":"ann","service":"Table","key":"573a","wish":{"mode":1}}]}"#,
    );
}

/// These were first written by the release after 0.1.2.
#[test]
fn stored_current_matches_and_parties_are_read() {
    read::<CurrentMatch>(r#"{"claim":{"user":"ann","route":"Match.line_up","key":"573a"}}"#);
    let search = r#"{"mode":"duel","party":{"id":"9f","size":1}}"#;
    read::<PartyRoom>(&format!(r#"{{"size_max":2,"status":{{"users":["ann"],"search":{search}}}}}"#));
    read::<Lineup<u32>>(r#"{"queue":"duel","teams":[],"has_started":true,"tracked_at":"Match.line_up"}"#);
}
