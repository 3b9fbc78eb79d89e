//! Reads the node's CPU time, memory usage and limits. Without Linux's `/proc`, no memory limit applies.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::param::page_size;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::external::ExternalUsage;
use super::memory::{MemoryKind, MemorySample};

/// The limits of the machine, the container and the process. Memory is in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) cores: f64,
    resident: Option<u64>,
    data: Option<u64>,
    address_space: Option<u64>,
}

/// One process's memory, in bytes.
struct Footprint {
    /// Without mapped files, which the system can evict.
    resident: u64,
    data: u64,
    address_space: u64,
}

/// The control groups of this process, in version 1 or 2.
struct Cgroups<'a> {
    root: &'a Path,
    /// The content of `/proc/self/cgroup`.
    memberships: &'a str,
}

impl Limits {
    pub(super) fn read() -> Self {
        let memberships = read_to_string("/proc/self/cgroup").unwrap_or_default();
        let cgroups = Cgroups { root: Path::new("/sys/fs/cgroup"), memberships: &memberships };
        // This already respects a quota, but only in whole cores.
        let whole_cores = std::thread::available_parallelism().map_or(1.0, |count| count.get() as f64);
        let machine_memory = number_in(Path::new("/proc/meminfo"), 1).map(|kibibytes| kibibytes << 10);

        Self {
            cores: cgroups.cores().filter(|quota| *quota < whole_cores + 1.0).unwrap_or(whole_cores),
            resident: cgroups.memory().into_iter().chain(machine_memory).min(),
            data: getrlimit(Resource::Data).current,
            address_space: getrlimit(Resource::As).current,
        }
    }

    /// Measures this process and its children, which have inherited its limits.
    pub(super) fn sample_memory(&self, children: &[ExternalUsage]) -> Vec<MemorySample> {
        let mut samples: Vec<_> = children.iter().filter_map(ExternalUsage::heap).collect();
        let mut add = |kind, used, limit: Option<u64>| {
            samples.extend(limit.map(|limit| MemorySample { kind, used, limit }));
        };

        let mut resident = 0;
        for pid in children.iter().map(|child| child.pid).chain([std::process::id()]) {
            let Some(footprint) = Footprint::read(pid) else { continue };
            resident += footprint.resident;
            add(MemoryKind::Data(pid), footprint.data, self.data);
            add(MemoryKind::AddressSpace(pid), footprint.address_space, self.address_space);
        }
        add(MemoryKind::Resident, resident, self.resident);
        samples
    }
}

impl Footprint {
    fn read(pid: u32) -> Option<Self> {
        let text = read_to_string(format!("/proc/{pid}/statm")).ok()?;
        let bytes = |index| Some(nth_number(&text, index)? * page_size() as u64);
        Some(Self {
            resident: bytes(1)?.saturating_sub(bytes(2)?),
            data: bytes(5)?,
            address_space: bytes(0)?,
        })
    }
}

impl Cgroups<'_> {
    fn memory(&self) -> Option<u64> {
        let folders = self.folders("memory");
        let files = folders.iter().flat_map(|folder| {
            ["memory.max", "memory.high", "memory.limit_in_bytes"].map(|name| folder.join(name))
        });
        files.filter_map(|file| number_in(&file, 0)).min()
    }

    fn cores(&self) -> Option<f64> {
        let quota_in = |folder: &PathBuf| {
            let number = |name, index| number_in(&folder.join(name), index);
            let quota = number("cpu.max", 0).or_else(|| number("cpu.cfs_quota_us", 0))?;
            let period = number("cpu.max", 1).or_else(|| number("cpu.cfs_period_us", 0))?;
            Some(quota as f64 / period as f64)
        };
        self.folders("cpu").iter().filter_map(quota_in).min_by(f64::total_cmp)
    }

    /// The process's group and its ancestors, whose limits apply too. A container sees its own as the root.
    fn folders(&self, controller: &str) -> Vec<PathBuf> {
        let mut folders = Vec::new();
        for line in self.memberships.lines() {
            let Some((controllers, path)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(":/"))
            else {
                continue;
            };
            let mount = if controllers.is_empty() {
                self.root.to_owned()
            } else if controllers.split(',').any(|name| name == controller) {
                self.root.join(controller)
            } else {
                continue;
            };
            folders.extend(Path::new(path).ancestors().map(|group| mount.join(group)));
        }
        folders
    }
}

pub(super) fn process_cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// Returns `None` for `max` and `-1`, which mean that there is no limit.
fn number_in(file: &Path, index: usize) -> Option<u64> {
    nth_number(&read_to_string(file).ok()?, index)
}

fn nth_number(text: &str, index: usize) -> Option<u64> {
    text.split_whitespace().nth(index)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(memberships: &str, files: &[(&str, &str)]) -> (Option<f64>, Option<u64>) {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }

        let cgroups = Cgroups { root: root.path(), memberships };
        (cgroups.cores(), cgroups.memory())
    }

    #[test]
    fn the_tightest_limit_of_a_group_and_its_ancestors_applies() {
        let files = [
            ("pod/memory.max", "1000\n"),
            ("pod/cpu.max", "max 100000\n"),
            ("pod/game/memory.max", "max\n"),
            ("pod/game/cpu.max", "30000 100000\n"),
            ("pod/other/memory.max", "5\n"),
        ];
        assert_eq!(limits("0::/pod/game\n", &files), (Some(0.3), Some(1000)));
        assert_eq!(limits("0::/\n", &files), (None, None));
    }

    #[test]
    fn a_container_finds_its_limits_at_the_root_in_both_versions() {
        let files = [("memory.max", "1000\n"), ("cpu.max", "150000 100000\n")];
        assert_eq!(limits("0::/\n", &files), (Some(1.5), Some(1000)));

        let files = [
            ("memory/memory.limit_in_bytes", "1000\n"),
            ("cpu/cpu.cfs_quota_us", "150000\n"),
            ("cpu/cpu.cfs_period_us", "100000\n"),
        ];
        assert_eq!(limits("4:memory:/docker/1\n1:cpu,cpuacct:/docker/1\n", &files), (Some(1.5), Some(1000)));
    }
}
