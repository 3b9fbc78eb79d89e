//! Tests the playground with real processes, using the same requests as its page.
//!
//! The test starts itself as the program, so it has a `main` of its own.

#![expect(clippy::unwrap_used, clippy::panic, reason = "this is a test")]

mod application;
mod faults;
mod rig;
mod safety;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

/// The tests spend most of their time waiting.
const THREADS: usize = 5;

macro_rules! claims {
    ($($claim:path,)+) => { [$((stringify!($claim), $claim as fn()),)+] };
}

fn main() -> ExitCode {
    if std::env::args().nth(1).is_some_and(|command| ["dev", "gen", "serve"].contains(&command.as_str())) {
        return application::main();
    }
    let claims = claims![
        faults::two_clients_have_different_hands_and_keep_them_in_a_rolling_restart,
        faults::without_a_network_the_gate_ends_the_session_and_the_channel_is_recovered,
        faults::a_slow_reader_overflows_its_queue_at_the_gate,
        faults::after_a_restart_and_a_crash_all_clients_are_back_with_new_sessions,
        faults::a_paused_node_responds_when_it_continues,
        faults::failed_requests_are_counted_and_their_exchanges_are_listed,
        faults::a_dropped_client_resumes_the_session_that_the_gate_has,
        faults::a_delay_applies_in_both_directions,
        faults::a_second_login_replaces_the_first,
        faults::faults_apply_to_a_real_client_of_a_server_that_runs_already,
        faults::a_new_build_is_started_with_watch,
        safety::ctrl_c_leaves_no_process_and_no_file,
        safety::nodes_end_when_the_playground_is_killed,
        safety::ports_are_on_the_loopback_whatever_the_settings_say,
        safety::settings_with_voters_on_other_machines_are_rejected,
        safety::another_site_can_neither_read_nor_change_anything,
        safety::the_store_of_the_settings_is_not_opened,
        safety::serve_has_no_playground,
    ];
    let trials = claims.map(|(name, claim)| {
        // The reason to ignore the faults is "measures: runs alone". They last for a fixed real time, and the
        // playground sums each one up after a short quiet period.
        Trial::test(name, move || {
            claim();
            Ok(())
        })
        .with_ignored_flag(name.starts_with("faults"))
    });
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(THREADS);
    libtest_mimic::run(&arguments, trials.into()).exit_code()
}
