//! The quick part of the simulation. `cargo xtask sim --stack --seeds 5000` runs more.

fn assert_clean(seeds: std::ops::Range<u64>) {
    let mut totals = dunlin_sim_stack::Totals::default();
    for seed in seeds {
        let report = dunlin_sim_stack::run(seed, false);
        assert_eq!(report.error, None, "seed {seed}:\n{}", report.trace.join("\n"));
        totals += report.totals;
    }
    let counts = [
        totals.answers,
        totals.pushes,
        totals.resumes,
        totals.notices,
        totals.saves,
        totals.values,
        totals.secrets,
        totals.items,
    ];
    assert!(!counts.contains(&0), "a kind of event has never occurred: {totals:?}");
}

#[test]
fn all_promises_hold_for_the_first_seeds() {
    assert_clean(0..10);
}

#[test]
#[ignore = "slow: runs in CI"]
fn all_promises_hold_for_further_seeds() {
    assert_clean(10..20);
}
