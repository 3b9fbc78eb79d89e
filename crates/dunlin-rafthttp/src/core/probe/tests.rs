//! Tests for the prober and for every form of probe response.

use proptest::prelude::*;

use super::*;
use crate::limits::PROBE_RESPONSE_LEN_MAX;

const SECOND: Duration = Duration::from_secs(1);

fn clock(seconds: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_790_000_000 + seconds)
}

fn probed(round_trip_ms: u64) -> Result<Probed, &'static str> {
    let round_trip = Duration::from_millis(round_trip_ms);
    Ok(Probed { round_trip, local_clock: clock(0) + round_trip / 2, remote_clock: clock(0) })
}

fn is_unhealthy(status: &ProbeStatus) -> bool {
    status.health != ProbeHealth::Healthy
}

#[test]
fn the_first_round_trip_counts_whole_and_each_further_one_an_eighth() {
    let (now, mut prober) = (Instant::now(), Prober::new(Instant::now()));
    assert_eq!(prober.status().round_trip, None);
    prober.handle_result(now, probed(80));
    assert_eq!(prober.status().round_trip, Some(Duration::from_millis(80)));
    prober.handle_result(now, probed(160));
    assert_eq!(prober.status().round_trip, Some(Duration::from_millis(90)));
    prober.handle_result(now, Err("refused"));
    assert_eq!(prober.status().round_trip, Some(Duration::from_millis(90)), "a failure takes no time");
}

#[test]
fn a_probe_follows_the_end_of_the_one_before_within_the_life_of_an_idle_connection() {
    let now = Instant::now();
    let mut prober = Prober::new(now);
    assert_eq!(prober.next_probe_at(), now);
    prober.handle_result(now + SECOND, probed(1));
    assert_eq!(prober.next_probe_at(), now + 5 * SECOND);
    prober.handle_result(now + 6 * SECOND, Err("refused"));
    assert_eq!(prober.next_probe_at(), now + 10 * SECOND);
}

#[test]
fn an_unhealthy_peer_is_reported_every_5_seconds_and_a_healthy_one_every_30() {
    let now = Instant::now();
    let mut prober = Prober::new(now);
    assert_eq!(prober.poll_report(now + Duration::from_millis(4_999)), None);
    let first = prober.poll_report(now + 5 * SECOND).expect("it is time");
    assert_eq!((first.health, first.round_trip), (ProbeHealth::Unknown, None));
    assert_eq!(prober.poll_report(now + 5 * SECOND), None, "it was returned already");
    prober.handle_result(now + 6 * SECOND, Err("refused"));
    assert!(prober.poll_report(now + 10 * SECOND).is_some_and(|status| is_unhealthy(&status)));
    prober.handle_result(now + 11 * SECOND, probed(1));
    assert!(prober.poll_report(now + 15 * SECOND).is_some_and(|status| !is_unhealthy(&status)));
    prober.handle_result(now + 16 * SECOND, Err("refused"));
    assert_eq!(prober.poll_report(now + 44 * SECOND), None);
    assert_eq!(prober.next_report_at(), now + 45 * SECOND);
    assert!(prober.poll_report(now + 45 * SECOND).is_some_and(|status| is_unhealthy(&status)));
    assert_eq!(prober.next_report_at(), now + 50 * SECOND);
}

#[test]
fn an_unhealthy_peer_is_reported_with_the_time_and_the_latest_error() {
    let (now, mut prober) = (Instant::now(), Prober::new(Instant::now()));
    prober.handle_result(now, Err("refused"));
    prober.handle_result(now + SECOND, Err("timed out"));
    let unhealthy = ProbeHealth::Unhealthy { since: now, reason: "timed out".into() };
    assert_eq!(prober.status().health, unhealthy);
}

#[test]
fn a_clock_difference_of_more_than_a_second_is_reported_in_both_directions() {
    let round_trip = Duration::from_millis(400);
    let half = round_trip / 2;
    let far = SECOND + half + Duration::from_millis(1);
    for (local_clock, remote_clock, drift) in [
        (clock(0) + half, clock(0), Duration::ZERO),
        (clock(0) + half + SECOND, clock(0), SECOND),
        (clock(0) + half + far, clock(0), far),
        (clock(0) + half, clock(0) + far, far),
        (clock(0), clock(0), half),
        (clock(0), clock(0) + SECOND, SECOND + half),
    ] {
        let now = Instant::now();
        let mut prober = Prober::new(now);
        prober.handle_result(now, Ok(Probed { round_trip, local_clock, remote_clock }));
        assert_eq!(prober.status().drift, Some(drift));
        let status = prober.poll_report(now + 5 * SECOND).expect("it is time");
        assert_eq!(status.drift, (drift > SECOND + half).then_some(drift));
        prober.handle_result(now, Err("refused"));
        let silent = prober.poll_report(now + 60 * SECOND).expect("it is time");
        assert_eq!(silent.drift, None, "its clock is unknown");
    }
}

#[test]
fn a_slow_probe_is_not_reported_as_a_clock_difference() {
    let (now, round_trip) = (Instant::now(), 4 * SECOND);
    for remote_clock in [clock(0), clock(0) + round_trip] {
        let mut prober = Prober::new(now);
        prober
            .handle_result(now, Ok(Probed { round_trip, local_clock: clock(0) + round_trip, remote_clock }));
        assert_eq!(prober.poll_report(now + 5 * SECOND).expect("it is time").drift, None);
    }
}

#[test]
fn clocks_at_the_ends_of_time_have_a_drift() {
    let now = Instant::now();
    let mut prober = Prober::new(now);
    let ends = [SystemTime::UNIX_EPOCH, clock(u64::from(u32::MAX))];
    for local_clock in ends {
        for remote_clock in ends {
            for round_trip in [Duration::ZERO, Duration::MAX] {
                prober.handle_result(now, Ok(Probed { round_trip, local_clock, remote_clock }));
                prober.handle_result(now, Ok(Probed { round_trip, local_clock, remote_clock }));
            }
        }
    }
    assert!(prober.status().drift.is_some());
}

#[test]
fn responses_are_read_in_every_form_of_time() {
    let second = SystemTime::UNIX_EPOCH + Duration::from_secs(1_795_174_755);
    for (now, nanos) in [
        ("2026-11-20T11:39:15.543386706Z", 543_386_706),
        ("2026-11-20T11:39:15Z", 0),
        ("2026-11-20T13:39:15.5+02:00", 500_000_000),
        ("2026-11-20T06:09:15.000000001-05:30", 1),
    ] {
        let response = format!("{{\"OK\":true,\"Now\":\"{now}\"}}\n");
        let now = second + Duration::from_nanos(nanos);
        assert_eq!(ProbeResponse::decode(response.as_bytes()).unwrap(), ProbeResponse { is_ok: true, now });
    }
}

#[test]
fn a_response_is_written_as_etcd_writes_it() {
    let now = SystemTime::UNIX_EPOCH + Duration::new(1_795_174_755, 543_386_706);
    let response = ProbeResponse { is_ok: true, now }.encode().unwrap();
    assert_eq!(response, "{\"OK\":true,\"Now\":\"2026-11-20T11:39:15.543386706Z\"}\n");
    assert_eq!(response.len(), 51, "as captured");
}

#[test]
fn malformed_responses_are_errors_and_reports_of_bad_health_are_not() {
    let long =
        format!("{{\"OK\":true,\"Now\":\"2026-11-20T11:39:15Z\"}}{}", " ".repeat(PROBE_RESPONSE_LEN_MAX));
    for bad in [
        "",
        "null",
        "[]",
        "{}",
        "{\"OK\":true}",
        "{\"OK\":1,\"Now\":\"2026-11-20T11:39:15Z\"}",
        "{\"OK\":true,\"Now\":0}",
        "{\"OK\":true,\"Now\":\"\"}",
        "{\"OK\":true,\"Now\":\"2026-11-20\"}",
        "{\"OK\":true,\"Now\":\"2026-11-20T11:39:15\"}",
        "{\"OK\":true,\"Now\":\"2026-13-20T11:39:15Z\"}",
        "{\"OK\":true,\"Now\":\"2026-11-20T11:39:15Z\"} {}",
        &long,
    ] {
        assert!(ProbeResponse::decode(bad.as_bytes()).is_err(), "{bad}");
    }
    for unwell in ["{\"OK\":false,\"Now\":\"2026-11-20T11:39:15Z\"}", "{\"Now\":\"2026-11-20T11:39:15Z\"}"] {
        assert!(!ProbeResponse::decode(unwell.as_bytes()).unwrap().is_ok);
    }
}

proptest! {
    #[test]
    fn responses_survive_a_round_trip(is_ok in any::<bool>(), seconds in -62_167_219_200_i64..253_402_300_800, nanos in 0..1_000_000_000_u32) {
        let distance = Duration::new(seconds.unsigned_abs(), nanos);
        let now = if seconds < 0 { SystemTime::UNIX_EPOCH - distance } else { SystemTime::UNIX_EPOCH + distance };
        let response = ProbeResponse { is_ok, now };
        // The fractional seconds may push the time before the year 0.
        if let Ok(written) = response.encode() {
            prop_assert!(written.len() <= PROBE_RESPONSE_LEN_MAX);
            prop_assert_eq!(ProbeResponse::decode(written.as_bytes()).unwrap(), response);
        }
    }

    #[test]
    fn arbitrary_responses_never_panic(text in "\\PC{0,60}", bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
        drop(ProbeResponse::decode(&bytes));
        drop(ProbeResponse::decode(format!("{{\"OK\":true,\"Now\":{text:?}}}").as_bytes()));
    }
}
