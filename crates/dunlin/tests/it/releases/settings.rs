//! The settings that each release's defaults change. The effect of each is tested with its subject.

use std::time::Duration;

use dunlin::Defaults::{V0_1_4, V0_1_5, V0_1_6};
use dunlin::{App, Defaults, GateConfig, Resume};

use crate::variants::Release;

#[test]
fn each_release_changes_exactly_its_settings() {
    for release in Release::all() {
        let mut expected = GateConfig::default();
        let since_0_1_4 = !release.predates(V0_1_4);
        expected.stop_delay = since_0_1_4.then_some(Duration::from_secs(2));
        expected.stop_timeout = Duration::from_secs(if since_0_1_4 { 20 } else { 10 });
        expected.strict_stop = since_0_1_4;
        expected.leaves_when_isolated = since_0_1_4;
        expected.checks_rooms = since_0_1_4;
        expected.resume = since_0_1_4.then(Resume::default);
        expected.serves_in_even_split = !release.predates(V0_1_5);
        expected.rejects_when_full = !release.predates(V0_1_5);
        expected.send_queue.packets_max = if release.predates(V0_1_6) { 1_024 } else { 16_384 };
        expected.rooms_per_address_max = (!release.predates(V0_1_6)).then_some(200);
        expected.pacing = (!release.predates(V0_1_6)).then_some(Duration::from_millis(1));

        assert_eq!(format!("{:#?}", release.app().gate_config()), format!("{expected:#?}"));
    }
}

#[test]
fn tests_use_the_newest_defaults_with_a_shorter_stop_delay() {
    let newest = App::with_defaults(Defaults::NEWEST).gate_config();
    let mut own = App::for_tests().gate_config();
    assert!(own.stop_delay.is_some() && own.stop_delay < newest.stop_delay);

    own.stop_delay = newest.stop_delay;
    assert_eq!(format!("{own:#?}"), format!("{newest:#?}"));
    assert_eq!(App::for_tests().defaults(), Some(Defaults::NEWEST));
}
