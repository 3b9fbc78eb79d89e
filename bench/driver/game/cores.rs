//! Pins a server and its load generator to a core each. Child processes inherit their parent's core.

use std::process::Command;

use anyhow::{Context, Result};

use crate::bench::trials::words;

#[derive(Debug, Clone, Copy)]
pub(super) struct Cores {
    server: usize,
    load: usize,
}

impl Cores {
    /// Picks two of the cores that this process may use.
    pub(super) fn find() -> Result<Self> {
        let status = std::fs::read_to_string("/proc/self/status").context("cannot read /proc/self/status")?;
        let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        let [server, load] = list.and_then(outer_cores).context("this process cannot use two cores")?;
        Ok(Self { server, load })
    }

    pub(super) fn pin_server(self, command: &Command) -> Command {
        pinned(self.server, command)
    }

    pub(super) fn pin_load(self, command: &Command) -> Command {
        pinned(self.load, command)
    }
}

/// The first and last core in a list such as `0-3,8`, if they differ.
fn outer_cores(list: &str) -> Option<[usize; 2]> {
    let mut cores = list.trim().split([',', '-']);
    Some([cores.next()?.parse().ok()?, cores.next_back()?.parse().ok()?])
}

fn pinned(core: usize, command: &Command) -> Command {
    wrapped("taskset", &format!("--cpu-list {core}"), command)
}

/// Runs `command` through a program that then replaces itself with it.
pub(super) fn wrapped(program: &str, options: &str, command: &Command) -> Command {
    let mut wrapper = Command::new(program);
    wrapper.args(words(options)).arg(command.get_program()).args(command.get_args());
    wrapper.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    if let Some(dir) = command.get_current_dir() {
        wrapper.current_dir(dir);
    }
    wrapper
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_and_the_load_never_share_a_core() {
        assert_eq!(["\t0-1", "2,4-7", "3"].map(outer_cores), [Some([0, 1]), Some([2, 7]), None]);
    }
}
