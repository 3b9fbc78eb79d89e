//! Goals for the figures, and whether this run meets them. They are printed and not enforced.

use std::io::{self, Write};

use anyhow::Result;

use super::results::{Line, compact};
use super::sides::Side;

/// Limit of a figure.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Bound {
    /// Largest quotient of dunlin's figure and the peer's.
    Ratio(Side, f64),
    /// Smallest quotient of dunlin's figure and the peer's.
    RatioAtLeast(Side, f64),
    /// Largest amount by which dunlin's figure exceeds the peer's.
    Excess(Side, f64),
    /// Largest value of dunlin's figure.
    Ours(f64),
    /// Smallest value of dunlin's figure.
    OursAtLeast(f64),
    /// Exact value of dunlin's figure.
    Exactly(f64),
}

/// A goal for all figures whose names have this beginning and this end.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bar {
    begin: &'static str,
    end: &'static str,
    metric: &'static str,
    bound: Bound,
}

/// A goal for one metric of figures, by the beginning and the end of their names.
pub(crate) const fn bar(names: (&'static str, &'static str), metric: &'static str, bound: Bound) -> Bar {
    Bar { begin: names.0, end: names.1, metric, bound }
}

/// Prints each goal with its figures.
pub(crate) fn print(bars: &[Bar], lines: &[Line]) -> Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "\n| goal | figure | bound | measured | |")?;
    writeln!(out, "|---|---|---|---|---|")?;
    for bar in bars {
        let mut printed = None;
        for line in lines.iter().filter(|line| bar.is_about(line)) {
            // A goal for dunlin's figure alone matches the line of every peer.
            if printed.replace(&line.name) != Some(&line.name) {
                writeln!(out, "{}", bar.row(line))?;
            }
        }
    }
    writeln!(out)?;
    Ok(())
}

impl Bar {
    fn is_about(&self, line: &Line) -> bool {
        let is_named = line.name.starts_with(self.begin) && line.name.ends_with(self.end);
        let is_beside = match self.bound {
            Bound::Ratio(peer, _) | Bound::RatioAtLeast(peer, _) | Bound::Excess(peer, _) => {
                line.peer == Some(peer.name())
            }
            Bound::Ours(_) | Bound::OursAtLeast(_) | Bound::Exactly(_) => true,
        };
        is_named && is_beside && line.metric == self.metric
    }

    fn is_met(&self, measured: f64) -> bool {
        match self.bound {
            Bound::Ratio(_, bound) | Bound::Excess(_, bound) | Bound::Ours(bound) => measured <= bound,
            Bound::RatioAtLeast(_, bound) | Bound::OursAtLeast(bound) => measured >= bound,
            Bound::Exactly(bound) => measured.total_cmp(&bound).is_eq(),
        }
    }

    fn row(&self, line: &Line) -> String {
        let (what, bound, measured) = match self.bound {
            Bound::Ratio(peer, bound) => {
                (format!("{} against {}", self.metric, peer.name()), format!("<= {bound}"), line.ratio)
            }
            Bound::RatioAtLeast(peer, bound) => {
                (format!("{} against {}", self.metric, peer.name()), format!(">= {bound}"), line.ratio)
            }
            Bound::Excess(peer, bound) => {
                let excess = line.ours.zip(line.theirs).map(|(ours, theirs)| ours - theirs);
                (format!("{} above {}", self.metric, peer.name()), format!("<= {bound}"), excess)
            }
            Bound::Ours(bound) => (self.metric.to_owned(), format!("<= {bound}"), line.ours),
            Bound::OursAtLeast(bound) => (self.metric.to_owned(), format!(">= {bound}"), line.ours),
            Bound::Exactly(bound) => (self.metric.to_owned(), format!("= {bound}"), line.ours),
        };

        let verdict = match measured {
            Some(value) if self.is_met(value) => "met",
            Some(_) => "NOT met",
            None => "NOT RUN",
        };

        let shown = match (measured, self.bound) {
            (None, _) => "-".to_owned(),
            (Some(value), Bound::Ratio(..) | Bound::RatioAtLeast(..)) => format!("{value:.3}"),
            (Some(value), _) => compact(value),
        };

        format!("| {what} | {} | {bound} | {shown} | {verdict} |", line.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::Area;
    use crate::bench::channels::Channels;
    use crate::bench::cluster::Cluster;
    use crate::bench::edge::Edge;
    use crate::bench::game::Game;
    use crate::bench::http::Http;
    use crate::bench::raft::Raft;
    use crate::bench::state::State;

    fn about<A: Area>(name: &str, metric: &'static str, peer: Side) -> usize {
        let line = Line {
            name: name.to_owned(),
            metric,
            ours: None,
            peer: Some(peer.name()),
            theirs: None,
            ratio: None,
            runs: 0,
            unit: "",
        };
        A::BARS.iter().filter(|bar| bar.is_about(&line)).count()
    }

    #[test]
    fn a_figure_has_one_goal_for_each_peer_at_most() {
        let cost = "server_cpu_us_per_op";
        assert_eq!(about::<Edge>("edge/echo/ws/64", cost, Side::Nano), 1);
        assert_eq!(about::<Edge>("edge/echo/ws/64/depth16", cost, Side::Nano), 1);
        assert_eq!(about::<Edge>("edge/echo/ws/1", cost, Side::Nano), 0);
        assert_eq!(about::<Edge>("edge/echo/tcp/1000", cost, Side::Bare), 1);
        assert_eq!(about::<Edge>("edge/tail/tcp/64/depth16", "p99_us", Side::Bare), 1);
        assert_eq!(about::<Edge>("edge/idle/tcp/1000/fresh", "bytes_per_conn", Side::Nano), 0);
        assert_eq!(about::<Cluster>("cluster/echo/64", cost, Side::Nano), 1);
        assert_eq!(about::<Cluster>("cluster/echo/64", "rate", Side::Nano), 1);
        assert_eq!(about::<Cluster>("cluster/echo/64/depth16", cost, Side::Nano), 0);
        assert_eq!(about::<Cluster>("cluster/echo/1", "p50_us", Side::Nano), 1);
        assert_eq!(about::<Cluster>("cluster/broadcast/10000", cost, Side::Nano), 1);
        assert_eq!(about::<Cluster>("cluster/detect/frozen", "lost", Side::Nano), 1);
        assert_eq!(about::<Http>("http/h1/16", "client_cpu_us_per_op", Side::Hyper), 1);
        assert_eq!(about::<Http>("http/h1/1", "client_cpu_us_per_op", Side::Hyper), 0);
        assert_eq!(about::<Http>("http/tls/wave", "connections", Side::Go), 1);
        assert_eq!(about::<Raft>("rafthttp/app-64x256", "rate", Side::Go), 1);
        assert_eq!(about::<Channels>("channels/publish/16x100", cost, Side::Centrifugo), 1);
        assert_eq!(about::<Channels>("channels/postgres/16", cost, Side::Centrifugo), 0);
        assert_eq!(about::<Channels>("channels/postgres/16", "rate", Side::Pgbench), 1);
        for trial in State::trials(false) {
            assert_eq!(about::<State>(&trial.name, cost, Side::Colyseus), 1, "{}", trial.name);
        }
    }

    #[test]
    fn each_goal_of_the_game_has_a_figure_in_a_trial_with_bun() {
        let trials = Game::trials(false);
        // The Bun peer has neither a cluster nor these rooms.
        let rows = [
            "arena", "capacity", "cost", "remote", "switch", "idle", "restart", "crash", "saved", "open",
            "relay",
        ];
        let is_of_cluster = |name: &str| rows.iter().any(|row| name.starts_with(&format!("game/{row}")));
        assert!(trials.iter().all(|trial| trial.sides.contains(&Side::Bun) || is_of_cluster(&trial.name)));
        for bar in Game::BARS {
            let mut figures = trials.iter().flat_map(|trial| &trial.figures);
            let is_about = |name: &str| name.starts_with(bar.begin) && name.ends_with(bar.end);
            assert!(figures.any(|figure| is_about(&figure.name) && figure.metric == bar.metric), "{bar:?}");
        }
    }

    #[test]
    fn excess_is_the_difference_to_the_peer() {
        let goal = bar(("", ""), "p99_us", Bound::Excess(Side::Unconnected, 2.0));
        for (ours, end) in [(49.0, "| -1 | met |"), (52.0, "| 2 | met |"), (53.0, "| 3 | NOT met |")] {
            let row = goal.row(&Line {
                name: String::new(),
                metric: "p99_us",
                ours: Some(ours),
                peer: Some(Side::Unconnected.name()),
                theirs: Some(50.0),
                ratio: None,
                runs: 1,
                unit: "us",
            });
            assert!(row.ends_with(end), "{row}");
        }
    }

    #[test]
    fn exact_goal_is_missed_in_both_directions() {
        let exact = bar(("", ""), "connections", Bound::Exactly(16.0));
        assert!(exact.is_met(16.0));
        assert!(!exact.is_met(15.0) && !exact.is_met(17.0));
    }

    #[test]
    fn rate_has_a_lower_limit_and_cost_an_upper_one() {
        let rate = bar(("", ""), "rate", Bound::RatioAtLeast(Side::Go, 1.5));
        let cost = bar(("", ""), "cost", Bound::Ratio(Side::Go, 0.6));
        assert!(rate.is_met(1.6) && !rate.is_met(1.4));
        assert!(cost.is_met(0.5) && !cost.is_met(0.7));
    }
}
