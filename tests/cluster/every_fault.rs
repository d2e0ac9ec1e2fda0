//! Every fault of the table, in a run of its own. Its effect must show in what the clients experienced or in what etcd logged. Of the fault's
//! own report, these tests use only the times.

use std::collections::HashMap;
use std::fs;

use itertools::Itertools as _;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::Assessment;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::request::{Request, Response};
use ticketcd_history::{MemberIndex, Nanos};
use ticketcd_testbed::fault::Inject;

use crate::support::Prerequisite::{Docker, Etcdutl, Fuse, Release};
use crate::support::{etcd, newest_of_line, read_json, require, ticketcd};

const MS: Nanos = 1_000_000;

const SCENARIO: &str = r#"
    name = "one-fault"
    cluster = { election_timeout = "500ms", heartbeat_interval = "50ms" }
    [load]
    duration = "2m"
    ends_with_faults = true
"#;

/// A light load, of which a third goes to each member. It continues the scenario's last table.
const CLIENTS: &str = r#"
    workload.kv = { put = 1, range = 0, txn = 0, key_space_size = 100, val_size = 512 }
    arrivals.constant.rate = 45
    buyers = 300
    members = "balanced"
    timeout = "10s"
    warm_up = "500ms"
"#;

/// Writes and watches through the gateway, and keeps its own diary.
const PROGRAM: &str = r#"
    ask() { curl -sN --noproxy '*' -o /dev/null --max-time "$1" "${ETCDCTL_ENDPOINTS%%,*}/v3/$2" -d "$3"; }
    echo started >>diary
    trap 'continued=yes' CONT
    (ask 120 watch '{"create_request":{"key":"Yg=="}}'; touch watch-ended) &
    for _ in $(seq 1200); do
        ask 2 kv/put '{"key":"YQ=="}'
        echo "put=$? continued=$continued $(ls watch-ended 2>/dev/null)" >>diary
        sleep 0.1
    done"#;

/// What etcd logs first when it starts, and when it gets SIGTERM.
const START: &str = "Running: ";
const SHUTDOWN: &str = "received signal; shutting down";

/// etcd's error under the alarm `CORRUPT`.
const CORRUPT: &str = "corrupt cluster";

/// Makes a test of each line, and one that no fault lacks a line.
macro_rules! faults {
    ($($name:ident: $table:literal $(with $settings:expr)? $(, if $needed:expr)? => $is_seen:expr;)*) => {
        $(#[test]
        fn $name() {
            $(require($needed);)?
            let is_seen: fn(&Run) -> bool = $is_seen;
            let run = Run::new(stringify!($name), $table, &[&[][..] $(, &$settings[..])?].concat());
            assert!(is_seen(&run), "{:?}\n{:#?}\n{}", run.fault, run.writes, run.read("diary"));
        })*

        #[test]
        fn the_table_is_complete() {
            assert_eq!([$(stringify!($name)),*], Inject::NAMES);
        }
    };
}

faults! {
    kill: "target = 'm2'" => |run| run.only_m2_logs(START) == 1 && run.only_m2_logs(SHUTDOWN) == 0;
    terminate: "target = 'm2'" => |run| run.only_m2_logs(START) == 1 && run.only_m2_logs(SHUTDOWN) == 1;
    pause: "target = 'm2', for = '3s'" => Run::writes_stall;
    restart: "target = 'm2'" => |run| run.only_m2_logs(START) == 1 && run.only_m2_logs(SHUTDOWN) == 1;
    partition: "isolate = 'm2', for = '3s'" => Run::writes_stall;
    latency: "on.peers = 'm2', delay = '150ms', for = '3s'" => |run| run.writes_take(300 * MS);
    black_hole: "on.clients = 'm2', for = '3s'" => Run::writes_stall;
    reset: "on.clients = 'm2'" with ["cluster.peer_round_trip=200ms", "cluster.election_timeout=2s"] => |run| {
        run.writes.iter().any(|write| write.sent < run.fault.from && run.fault.from < write.done + 100 * MS && write.response().is_none())
    };
    // Each process must log its start before it is killed, so .config/nextest.toml gives this test the whole machine.
    crash_loop: "target = 'm2', every = '2s', for = '6s'" => |run| run.only_m2_logs(START) >= 2;
    // The writes that are sent all at once after a stall of the machine must be too few to decide the median.
    slow_cpu: "target = 'm2', share_percent = 1, for = '4s'" => |run| {
        let times = run.writes_in_fault().iter().map(|write| write.done - write.sent).sorted().collect_vec();
        times[times.len() / 2] >= 30 * MS
    };
    disconnect: "target = 'm2', for = '3s'" with ["cluster.backend=docker"], if Docker => Run::writes_stall;
    replace: "target = 'm2', etcd = 'COPY_OF_ETCD'" => |run| run.only_m2_logs("copy-of-etcd") > 0;
    cluster_version: "to = '3.6'" with [etcd_3_7().as_str()], if Release(7) => |run| run.logs("m2", "The server is ready to downgrade") > 0;
    congestion: "on.clients = 'm2', kilobytes_per_second = 1, for = '3s'" => |run| run.writes_take(500 * MS);
    hold_messages: "on.peers = 'm2', for = '3s'" => Run::writes_stall;
    disk: "target = 'all', trouble.slow_sync = '200ms', for = '3s'", if Fuse => |run| run.writes_take(200 * MS);
    power_loss: "target = 'm2'", if Fuse => |run| run.only_m2_logs(START) == 1 && run.only_m2_logs(SHUTDOWN) == 0;
    move_leader: "to = 'm2'" => |run| run.logs("m2", "received MsgTimeoutNow") > 0;
    new_disk: "target = 'm2'" => Run::m2_is_new;
    save_snapshot: "target = 'm2'" => |run| run.only_m2_logs("successfully sent database snapshot to client") == 1;
    restore: "bump_revision = 1_000_000", if Etcdutl(etcd().version.minor) => |run| {
        run.writes.iter().filter_map(Write::response).any(|response| response.revision > 1_000_000)
    };
    force_new_cluster: "survivor = 'm1'" => Run::m2_is_new;
    crash_points: "during = 'defragment', time_limit = '1s'", if Fuse => |run| {
        // Every member starts once for the load and once for the audit.
        ["m1", "m2", "m3"].iter().any(|member| run.logs(member, START) > 2)
    };
    pause_instance: "target = 'all', for = '1s'" => |run| run.read("diary").matches("continued=yes").count() > 1;
    kill_instance: "target = 'all', for = '1s'" => |run| run.read("diary").matches("started").count() == 2;
    // curl exits with 28 after a timeout, and with 52 if the connection ends without a response.
    cut_instance: "target = 'all', for = '4s'" => |run| run.read("diary").contains("put=28");
    lose_responses: "target = 'all', for = '2s'" => |run| run.read("diary").contains("put=52");
    break_watches: "target = 'all', for = '1s'" => |run| run.read("diary").contains("watch-ended");
    compact: "" => |run| run.logs("m2", "finished scheduled compaction") > 0;
    defragment: "target = 'm2'" => |run| run.only_m2_logs("finished defragmenting directory") == 1;
    recover_nospace: "delay = '1s'" with [
        "cluster.flags=['--quota-backend-bytes=4194304']", "load.workload.kv.val_size=20000", "load.workload.kv.key_space_size=2"
    ] => |run| {
        let mut from_alarm = run.writes.iter().skip_while(|write| !failed_with(&write.outcome, "database space exceeded"));
        from_alarm.any(|write| write.response().is_some() && write.done > run.fault.until)
    };
    corrupt: "" with ["cluster.flags=['--corrupt-check-time=300ms']"] => |run| {
        let mut from_alarm = run.writes.iter().skip_while(|write| !failed_with(&write.outcome, CORRUPT));
        from_alarm.any(|write| write.response().is_some()) && run.other_writes_were_refused_as_corrupt()
    };
}

fn failed_with(outcome: &CallOutcome, text: &str) -> bool {
    matches!(outcome, CallOutcome::Refused { message, .. } | CallOutcome::Unknown { message, .. } if message.contains(text))
}

fn etcd_3_7() -> String {
    format!("cluster.etcd={}", newest_of_line(7).path.display())
}

/// A write of the load that was sent to m2.
#[derive(Debug)]
struct Write {
    sent: Nanos,
    done: Nanos,
    outcome: CallOutcome,
}

impl Write {
    fn response(&self) -> Option<&Response> {
        if let CallOutcome::Ok(response) = &self.outcome { Some(response) } else { None }
    }
}

struct Run {
    directory: tempfile::TempDir,
    fault: Assessment,
    writes: Vec<Write>,
    /// All requests that m2 refused under the alarm `CORRUPT`, including those of the probes.
    refused_as_corrupt: Vec<Request>,
}

impl Run {
    /// Runs the scenario with one fault, which must pass and count as tested.
    fn new(name: &str, table: &str, settings: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let copy = directory.path().join("copy-of-etcd");
        if table.contains("COPY_OF_ETCD") {
            fs::copy(etcd().path, &copy).unwrap();
        }
        let table = table.replace("COPY_OF_ETCD", copy.to_str().unwrap());
        let snapshot = if name == "restore" { "{ at = '0s', inject.save_snapshot = {} }," } else { "" };
        // The load ends with the last fault. This one does no harm, and lets the clients see the cluster after the recovery.
        let last = "{ at = '2s', after_previous = true, may_miss = true, inject.defragment.target = 'm1' }";
        let text = format!("fault = [{snapshot} {{ at = '1s', inject.{name} = {{ {table} }} }}, {last}]\n{SCENARIO}");
        let needs_program = ticketcd::scenario::parse(name, &text).unwrap().fault_plan(1).of_instances().next().is_some();
        fs::write(directory.path().join("scenario.toml"), if needs_program { text } else { text + CLIENTS }).unwrap();
        let (command, program) = if needs_program { ("exec", &["--", "sh", "-c", PROGRAM][..]) } else { ("run", &[][..]) };
        ticketcd(&[command, "scenario.toml", "--out", "run"]).set(settings).args(program).current_dir(&directory).run().expect_code(0);
        let covered = &read_json(&directory.path().join("run/result.json"))["coverage"]["faults"];
        assert!(covered.as_array().unwrap().contains(&name.into()), "{covered}");

        let (mut sent, mut writes, mut refused_as_corrupt, mut fault) = (HashMap::new(), Vec::new(), Vec::new(), None);
        for event in HistoryReader::open(&directory.path().join("run/history.zst")).unwrap() {
            match event.unwrap() {
                Event::Invoke(call) if call.member == MemberIndex(1) => drop(sent.insert(call.id, call)),
                Event::Return(end) => {
                    let Some(call) = sent.remove(&end.id) else { continue };
                    if failed_with(&end.outcome, CORRUPT) {
                        refused_as_corrupt.push(call.request);
                    }
                    if call.purpose == Purpose::Put {
                        writes.push(Write { sent: call.sent, done: end.done, outcome: end.outcome });
                    }
                }
                Event::Fault(FaultEvent { fault: 0, stage: FaultStage::Assessed(assessment), .. }) => fault = Some(assessment),
                _ => {}
            }
        }
        Self { directory, fault: fault.unwrap(), writes, refused_as_corrupt }
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory.path().join(file)).unwrap_or_default()
    }

    fn logs(&self, member: &str, text: &str) -> usize {
        self.read(&format!("run/members/{member}.log")).matches(text).count()
    }

    /// How much more often m2 logged a text than m3, which no fault has hit.
    fn only_m2_logs(&self, text: &str) -> usize {
        self.logs("m2", text).saturating_sub(self.logs("m3", text))
    }

    /// The writes that were sent well inside the fault. It must last 3 s, or a stall of the machine could leave none.
    fn writes_in_fault(&self) -> Vec<&Write> {
        let inside = self.fault.from + 100 * MS..self.fault.until - 600 * MS;
        let writes = self.writes.iter().filter(|write| inside.contains(&write.sent)).collect_vec();
        assert!(!writes.is_empty(), "no write met the fault");
        writes
    }

    fn writes_stall(&self) -> bool {
        self.writes_in_fault().iter().all(|write| write.response().is_none() || write.done >= self.fault.until)
    }

    fn writes_take(&self, at_least: Nanos) -> bool {
        self.writes_in_fault().iter().all(|write| write.response().is_none() || write.done - write.sent >= at_least)
    }

    /// The load sends only puts, and etcd refuses each of these in a place of its own.
    fn other_writes_were_refused_as_corrupt(&self) -> bool {
        let refused = &self.refused_as_corrupt;
        refused.iter().any(|request| matches!(request, Request::Txn(_)))
            && refused.iter().any(|request| matches!(request, Request::Delete(_)))
            && refused.iter().any(|request| matches!(request, Request::LeaseGrant { .. }))
    }

    fn m2_is_new(&self) -> bool {
        self.writes.iter().filter_map(Write::response).map(|response| response.member_id).unique().count() == 2
    }
}
