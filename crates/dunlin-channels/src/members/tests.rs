//! Tests of presence, against a model that looks at all sessions.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use super::*;

const LINGER: Duration = Duration::from_secs(10);

#[test]
fn users_are_those_with_a_session_or_lingering_and_their_changes_alternate() {
    for seed in 0..300 {
        let (mut rng, mut members, mut now) =
            (fastrand::Rng::with_seed(seed), Members::default(), Instant::now());
        let (mut sessions, mut absent_until) = (BTreeMap::<u64, Option<String>>::new(), BTreeMap::new());
        let (mut notified, mut is_occupied) = (BTreeSet::new(), false);
        for _ in 0..60 {
            let number = rng.u64(1..7);
            let session = serde_json::from_value(json!(number.to_string()))
                .or_else(|_| serde_json::from_value(json!(number)))
                .unwrap();
            let (mut ended, mut leaves_at) = (None, None);
            match rng.u8(0..6) {
                0 | 1 => {
                    let (uid, is_listed) = (format!("user{}", rng.u8(0..3)), rng.u8(0..5) > 0);
                    let granted = rng.bool().then(|| Info::new(&json!({"name": rng.u8(..)})).unwrap());
                    members.handle_subscribe(
                        session,
                        Subscription { uid: Some(uid.as_str().into()), is_listed, ..Subscription::default() },
                        granted,
                    );
                    absent_until.retain(|absent, _| !is_listed || *absent != uid);
                    ended = sessions.insert(number, is_listed.then_some(uid));
                }
                2 | 3 => {
                    leaves_at = rng.bool().then_some(now + LINGER);
                    members.handle_left(session, leaves_at);
                    ended = sessions.remove(&number);
                }
                4 => assert_eq!(
                    members.handle_info(session, &json!({"at": rng.u16(..)})).is_ok(),
                    sessions.contains_key(&number)
                ),
                _ => now += Duration::from_secs(rng.u64(0..8)),
            }
            if let Some((uid, at)) = ended
                .flatten()
                .zip(leaves_at)
                .filter(|(uid, _)| !sessions.values().flatten().any(|other| other == uid))
            {
                absent_until.insert(uid, at);
            }
            members.handle_time(Some(now));
            absent_until.retain(|_, until| *until > now);
            for change in members.take_changes() {
                assert!(
                    match change {
                        Change::Occupied => !std::mem::replace(&mut is_occupied, true),
                        Change::Empty => std::mem::replace(&mut is_occupied, false),
                        Change::Joined(uid, _) => notified.insert(String::from(uid)),
                        Change::Left(uid) => notified.remove(&*uid),
                    },
                    "seed {seed}"
                );
            }
            let expected: BTreeSet<_> =
                sessions.values().flatten().chain(absent_until.keys()).cloned().collect();
            assert!(members.users_after(None).map(|(uid, _)| uid).eq(&expected), "seed {seed}");
            assert_eq!((&notified, is_occupied), (&expected, !sessions.is_empty()));
            assert_eq!(
                members.len,
                members.users_after(None).map(|(uid, info)| uid.len() + info.len()).sum::<usize>()
            );
        }
    }
}

#[test]
fn a_packed_subscription_keeps_the_source_of_its_info() {
    // This text follows the serializer's code. It wasn't taken from a moving channel.
    let packed = r#"[{"uid":"ann","is_listed":true,"may_send":false},
        {"uid":"bob","is_listed":true,"may_send":false,"info_source":"Check"}]"#;
    let [ann, bob]: [Subscription; 2] = serde_json::from_str(packed).unwrap();
    assert_eq!((ann.info_source, bob.info_source), (InfoSource::Claims, InfoSource::Check));
}
