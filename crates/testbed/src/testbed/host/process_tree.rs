//! The processes that were started for a member, whatever they are: etcd itself, or a wrapper script with etcd below it.
//!
//! All of them are in the member's process group, or below the supervisor, which adopts the processes that lose their parent (on
//! Linux it is a child subreaper). A process can leave its group (`setsid`), but not its supervisor.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;
use ticketcd_base::platform::{self, Process};

/// How often a signal is sent again to processes that were started meanwhile.
const ROUNDS_MAX: usize = 50;
/// How long killed processes are waited for. Only one that waits for a broken disk takes longer, and nothing ends that one.
const KILLED_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause between two looks at the processes.
const INTERVAL: Duration = Duration::from_millis(2);

/// What was started for a member.
#[derive(Clone, Copy, Debug)]
pub(in crate::testbed) struct ProcessTree {
    /// The process that everything is below of.
    pub(in crate::testbed) supervisor: u32,
    /// The process group, which has the id of its first process.
    pub(in crate::testbed) group: u32,
}

impl ProcessTree {
    /// The processes that have not ended.
    pub(in crate::testbed) fn alive(self) -> Vec<Process> {
        self.select(platform::current().processes()).into_iter().filter(Process::is_alive).collect()
    }

    /// Those of all processes that are in the group or below the supervisor.
    fn select(self, all: Vec<Process>) -> Vec<Process> {
        let mut below = HashSet::from([self.supervisor]);
        // A child may be listed before its parent.
        while let Some(child) = all.iter().find(|process| below.contains(&process.parent) && !below.contains(&process.pid)) {
            below.insert(child.pid);
        }
        // Neither the supervisor nor the `ps` that it runs belongs to the member.
        let own_group = all.iter().find(|process| process.pid == self.supervisor).map(|supervisor| supervisor.group);
        let is_ours = |process: &Process| Some(process.group) != own_group && (process.group == self.group || below.contains(&process.pid));
        all.into_iter().filter(is_ours).collect()
    }

    pub(in crate::testbed) fn contains(self, pid: u32) -> bool {
        self.alive().iter().any(|process| process.pid == pid)
    }

    /// Sends a signal to all of them; `false` when there are none.
    pub(in crate::testbed) fn signal(self, signal: Signal) -> bool {
        let is_sent = to_group(self.group, signal);
        let mut sent_to = HashSet::new();
        for _ in 0..ROUNDS_MAX {
            let others = self.alive().into_iter().filter(|process| process.group != self.group && sent_to.insert(process.pid));
            let reached = others.filter(|process| platform::send(process.pid, signal)).count();
            // A process that was just about to fork has a child that did not get the signal.
            if reached == 0 {
                break;
            }
        }
        is_sent || !sent_to.is_empty()
    }

    /// Whether each of them is shown stopped, and there is one.
    pub(in crate::testbed) fn is_stopped(self) -> bool {
        let alive = self.alive();
        !alive.is_empty() && alive.iter().all(|process| process.state == 'T')
    }
}

/// Ends the processes that are left when the first one has ended: sends them `signal`, if there is one, and kills those that have
/// not ended within `grace`. Returns when all of them have ended.
pub(in crate::testbed) fn end_the_rest(tree: ProcessTree, signal: Option<Signal>, grace: Duration) {
    let began = Instant::now();
    if let Some(signal) = signal {
        tree.signal(signal);
    }
    while !tree.alive().is_empty() && began.elapsed() < grace + KILLED_TIMEOUT {
        if began.elapsed() >= grace {
            tree.signal(Signal::SIGKILL);
        }
        std::thread::sleep(INTERVAL);
    }
}

fn to_group(group: u32, signal: Signal) -> bool {
    i32::try_from(group).is_ok_and(|group| signal::killpg(Pid::from_raw(group), signal).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_left_the_group_is_still_below_the_supervisor() {
        let process = |pid, parent, group| Process { pid, parent, group, state: 'S', started: 0 };
        let all =
            vec![process(30, 20, 30), process(20, 10, 20), process(10, 1, 10), process(60, 10, 10), process(40, 1, 20), process(50, 1, 50)];
        let tree = ProcessTree { supervisor: 10, group: 20 };
        let pids: Vec<u32> = tree.select(all).iter().map(|process| process.pid).collect();
        assert_eq!(pids, [30, 20, 40]);
    }
}
