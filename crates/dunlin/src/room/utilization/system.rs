//! Reads what the node's processes use, and the files of their control groups. Most of it needs Linux.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::param::{clock_ticks_per_second, page_size};
use rustix::time::{ClockId, clock_gettime};

/// One process's memory, in bytes.
pub(super) struct Footprint {
    /// Without mapped files, which the system can evict.
    pub(super) resident: u64,
    pub(super) data: u64,
    pub(super) address_space: u64,
}

/// The control groups of this process, in version 1 or 2.
pub(super) struct Cgroups {
    root: PathBuf,
    /// The content of `/proc/self/cgroup`.
    memberships: String,
}

impl Footprint {
    pub(super) fn read(pid: u32) -> Option<Self> {
        let text = read_to_string(format!("/proc/{pid}/statm")).ok()?;
        let bytes = |index| Some(nth_number(&text, index)? * page_size() as u64);
        Some(Self {
            resident: bytes(1)?.saturating_sub(bytes(2)?),
            data: bytes(5)?,
            address_space: bytes(0)?,
        })
    }
}

impl Cgroups {
    pub(super) fn read() -> Self {
        let memberships = read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self { root: PathBuf::from("/sys/fs/cgroup"), memberships }
    }

    /// The tightest limit, in bytes.
    pub(super) fn memory(&self) -> Option<u64> {
        let mut limits = Vec::new();
        for folder in self.folders("memory") {
            let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
            limits.extend(files.iter().filter_map(|name| number_in(&folder.join(name), 0)));
            // In version 1, this includes the groups above a container's root, where ECS puts a task's limit.
            limits.extend(memory_statistic(&folder, "hierarchical_memory_limit"));
        }
        limits.into_iter().min()
    }

    /// The bytes of socket buffers that count toward that limit. Version 1 has a separate limit for them.
    pub(super) fn socket_memory(&self) -> u64 {
        self.folders("memory").iter().find_map(|folder| memory_statistic(folder, "sock")).unwrap_or_default()
    }

    pub(super) fn cores(&self) -> Option<f64> {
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
                self.root.clone()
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

/// The machine's memory in bytes. Some containers see their limit in `/proc/meminfo`, but systemd's
/// `ProcSubset=pid` hides that file.
pub(super) fn machine_memory() -> Option<u64> {
    number_in(Path::new("/proc/meminfo"), 1).map(|kibibytes| kibibytes << 10).or_else(kernel_memory)
}

#[cfg(target_os = "linux")]
fn kernel_memory() -> Option<u64> {
    let info = rustix::system::sysinfo();
    u64::try_from(u128::from(info.totalram) * u128::from(info.mem_unit)).ok()
}

#[cfg(not(target_os = "linux"))]
const fn kernel_memory() -> Option<u64> {
    None
}

pub(super) fn process_cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// The CPU time of another process's main thread, usually in steps of 10 ms.
pub(super) fn main_thread_cpu_time(pid: u32) -> Option<Duration> {
    let text = read_to_string(format!("/proc/{pid}/task/{pid}/stat")).ok()?;
    // The fields follow the program's name, which can contain spaces.
    let (_, fields) = text.rsplit_once(')')?;
    let clock_ticks = nth_number(fields, 11)? + nth_number(fields, 12)?;
    Some(Duration::from_millis((clock_ticks * 1000).checked_div(clock_ticks_per_second())?))
}

fn memory_statistic(folder: &Path, name: &str) -> Option<u64> {
    let text = read_to_string(folder.join("memory.stat")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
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

    fn with_cgroups<T>(memberships: &str, files: &[(&str, &str)], read: impl FnOnce(&Cgroups) -> T) -> T {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }

        read(&Cgroups { root: root.path().to_owned(), memberships: memberships.to_owned() })
    }

    fn limits(memberships: &str, files: &[(&str, &str)]) -> (Option<f64>, Option<u64>) {
        with_cgroups(memberships, files, |cgroups| (cgroups.cores(), cgroups.memory()))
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

    #[test]
    fn version_1_shows_a_memory_limit_from_outside_the_container() {
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/memory.stat", "cache 5\nhierarchical_memory_limit 1000\nhierarchical_memsw_limit 7\n"),
        ];
        assert_eq!(limits("4:memory:/ecs/task/game\n", &files), (None, Some(1000)));
    }

    #[test]
    fn only_the_socket_buffers_of_the_nearest_group_count() {
        let files = [
            ("pod/memory.stat", "anon 9\nsock 9000\n"),
            ("pod/game/memory.stat", "anon 9\nsock_throttled 1\nsock 4096\n"),
        ];
        assert_eq!(with_cgroups("0::/pod/game\n", &files, Cgroups::socket_memory), 4096);
        assert_eq!(with_cgroups("0::/\n", &files, Cgroups::socket_memory), 0);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_kernel_reports_the_memory_without_its_file() {
        assert!(kernel_memory() >= machine_memory() && machine_memory() > Some(64 << 20));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_main_thread_has_used_part_of_the_cpu_time_of_its_process() {
        assert!(main_thread_cpu_time(std::process::id()).unwrap() <= process_cpu_time());
    }
}
