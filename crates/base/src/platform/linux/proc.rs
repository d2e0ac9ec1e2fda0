//! The formats of `/proc`.

use std::fs;

use crate::platform::{CpuTimes, Process};

/// `/proc/stat` counts in hundredths of a second, independently of the kernel's own clock: they are part of its interface.
const MICROSECONDS_PER_TICK: u64 = 10_000;

pub(super) fn pids() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Reads `/proc/PID/stat`. The command's name may itself hold parentheses and spaces.
pub(super) fn process(pid: u32, stat: &str) -> Option<Process> {
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut fields = behind_name.split_whitespace();
    let state = fields.next()?.chars().next()?;
    let parent = fields.next()?.parse().ok()?;
    let group = fields.next()?.parse().ok()?;
    let started = fields.nth(16)?.parse().ok()?;
    Some(Process { pid, parent, group, state, started })
}

/// Reads `/proc/stat`. User time includes the time of guests.
pub(super) fn cpu_times(stat: &str) -> Option<CpuTimes> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks: Vec<u64> = line.split_whitespace().map_while(|ticks| ticks.parse().ok()).collect();
    let [user, nice, system, idle, waiting, interrupts, soft_interrupts, rest @ ..] = ticks.as_slice() else { return None };
    // Kernels before 2.6.11 do not report it.
    let stolen = rest.first().copied().unwrap_or(0);
    let busy = user + nice + system + interrupts + soft_interrupts + stolen;
    Some(CpuTimes { busy_us: busy * MICROSECONDS_PER_TICK, idle_us: (idle + waiting) * MICROSECONDS_PER_TICK })
}

/// A size in a file such as `/proc/meminfo`.
pub(super) fn bytes_of(field: &str, text: &str) -> Option<u64> {
    let kibibytes = text.lines().find_map(|line| line.strip_prefix(field)?.trim().strip_suffix(" kB"))?;
    kibibytes.parse::<u64>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_describes_a_process_behind_its_name() {
        let stat = "4711 (etcd (a) b) T 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 99 20";
        assert_eq!(process(4711, stat), Some(Process { pid: 4711, parent: 1, group: 2, state: 'T', started: 99 }));
        assert_eq!(process(1, ""), None);
        assert!(crate::platform::current().process(std::process::id()).unwrap().still_runs());
    }

    #[test]
    fn cpus_are_busy_or_idle() {
        let stat = "cpu  100 10 50 1000 200 5 5 30 7 0\ncpu0 1 1 1 1 1 1 1 1 1 0\n";
        assert_eq!(cpu_times(stat), Some(CpuTimes { busy_us: 2_000_000, idle_us: 12_000_000 }));
        assert_eq!(cpu_times("cpu  1 2 3\n"), None);
        assert_eq!(cpu_times("intr 1\n"), None);
    }

    #[test]
    fn memory_is_counted_in_bytes() {
        assert_eq!(bytes_of("VmRSS:", "Name:\tticketcd\nVmRSS:\t    2048 kB\n"), Some(2 << 20));
        assert_eq!(bytes_of("VmRSS:", "Name:\tticketcd\n"), None);
    }
}
