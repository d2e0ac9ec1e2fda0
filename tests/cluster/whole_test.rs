//! Exit code 0 means that the whole requested test ran. A seed draws a budget, missing capabilities, late faults and an early stop, and
//! a pass is compared with what the history shows. To run other seeds:
//!
//! ```sh
//! TICKETCD_TEST_SEEDS=1..201 cargo test --test cluster whole_test::many -- --ignored --nocapture
//! ```

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use ticketcd_history::event::{Event, FaultStage, Phase};
use ticketcd_history::reader::HistoryReader;

use crate::guest::chosen_seeds;
use crate::member::Member;
use crate::support::{Output, Prerequisite, Until, read_json, require, ticketcd, ticketcd_via};

/// Runs a command as a container would that has /dev/fuse but may not mount.
const WITHOUT_FUSE: [&str; 4] = ["setpriv", "--no-new-privs", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin"];

const SELLS: &str = "dataset = { events = 1, ticket_types = 1, users = 20, stock = STOCK }\nload.arrivals.constant.rate = 40";

/// What is to end the load.
#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Time {
        seconds: u32,
    },
    SellOut {
        tickets: u32,
        limit_seconds: u32,
    },
    Total {
        operations: u32,
        limit_seconds: u32,
    },
    /// An hour of large writes, on an existing cluster whose quota lasts for seconds.
    TimeBeyondQuota,
}

const ENDS: [End; 8] = [
    End::Time { seconds: 3 },
    End::Time { seconds: 8 },
    End::SellOut { tickets: 150, limit_seconds: 180 },
    End::SellOut { tickets: 150, limit_seconds: 180 },
    End::SellOut { tickets: 5_000, limit_seconds: 3 },
    End::Total { operations: 40, limit_seconds: 180 },
    End::Total { operations: 5_000, limit_seconds: 2 },
    End::TimeBeyondQuota,
];

#[derive(Clone, Copy, Debug)]
struct Fault {
    at_ms: u32,
    inject: &'static str,
    may_miss: bool,
    is_available: bool,
}

#[derive(Debug)]
struct Request {
    end: End,
    faults: Vec<Fault>,
    /// Each is easy to meet.
    objectives: Vec<&'static str>,
    checks_wal: bool,
    has_fuse: bool,
    budget: Option<&'static str>,
    skips_unavailable: bool,
}

impl Request {
    fn draw(seed: u64) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let end = *ENDS.choose(&mut random).unwrap();
        let has_fuse = random.random_bool(0.5);
        let pause = "pause = { target = 'm1', for = '100ms' }";
        let early = Fault { at_ms: 300, inject: pause, may_miss: false, is_available: true };
        let power_loss = "power_loss = { target = 'm1', restart_after = '100ms' }";
        let mut faults = Vec::new();
        let mut objectives = vec!["operations_per_second above 0"];
        if matches!(end, End::Time { .. } | End::SellOut { .. }) {
            faults.push(early);
            objectives.push("failed_requests during fault 1 below 100000");
            if random.random_bool(0.3) {
                faults.push(Fault { at_ms: 700, inject: power_loss, is_available: has_fuse, ..early });
            }
        }
        let late_ms = match end {
            End::Time { seconds: 8 } => Some(6_000),
            End::SellOut { limit_seconds: 180, .. } => Some(30_000),
            _ => None,
        };
        if let Some(at_ms) = late_ms.filter(|_| random.random_bool(0.7)) {
            faults.push(Fault { at_ms, may_miss: random.random_bool(0.4), ..early });
        }
        Self {
            end,
            faults,
            objectives,
            checks_wal: end != End::TimeBeyondQuota && random.random_bool(0.3),
            has_fuse,
            budget: *[None, None, Some("35s"), Some("2h")].choose(&mut random).unwrap(),
            skips_unavailable: random.random_bool(0.4),
        }
    }

    fn scenario(&self) -> String {
        let sells = |stock: u32| SELLS.replace("STOCK", &stock.to_string());
        let load = match self.end {
            End::Time { .. } => sells(5_000),
            End::SellOut { tickets, .. } => format!("{}\nload.ends_sold_out = true", sells(tickets)),
            End::Total { operations, .. } => format!("{}\nload.total = {operations}", sells(5_000)),
            End::TimeBeyondQuota => "load.workload.kv = { put = 1, val_size = 5000, key_space_size = 10 }".to_owned(),
        };
        let table = |fault: &Fault| format!("{{ at = '{}ms', may_miss = {}, inject.{} }}", fault.at_ms, fault.may_miss, fault.inject);
        let faults = self.faults.iter().map(table).collect::<Vec<_>>().join(", ");
        let cluster = match self.end {
            End::TimeBeyondQuota => String::new(),
            _ => format!(
                "cluster = {{ members = 1, election_timeout = '500ms', heartbeat_interval = '50ms', record_protocol = {} }}",
                self.checks_wal
            ),
        };
        format!("name = 'whole'\n{cluster}\nload.buyers = 20\nload.warm_up = '0s'\n{load}\nfault = [{faults}]\n")
    }

    async fn run(&self, directory: &Path) -> Output {
        std::fs::write(directory.join("whole.toml"), self.scenario()).unwrap();
        let mut arguments = vec!["run", "whole.toml", "--out", "run"];
        arguments.extend(self.objectives.iter().flat_map(|objective| ["--objective", objective]));
        arguments.extend(self.budget.iter().flat_map(|budget| ["--budget", budget]));
        arguments.extend(self.skips_unavailable.then_some("--skip-unavailable-faults"));
        let time = match self.end {
            End::Time { seconds } | End::SellOut { limit_seconds: seconds, .. } | End::Total { limit_seconds: seconds, .. } => {
                format!("{seconds}s")
            }
            End::TimeBeyondQuota => "1h".to_owned(),
        };
        let command = if self.has_fuse { ticketcd(&arguments) } else { ticketcd_via(&WITHOUT_FUSE, &arguments) };
        let mut command = command.until(Until::Elapsed { time: &time, because: "the test is about loads whose time is up too soon" });
        let member = match self.end {
            End::TimeBeyondQuota => Some(Member::start(&["--quota-backend-bytes=4194304"]).await),
            _ => None,
        };
        if let Some(member) = &member {
            command = command.args(&["--endpoints", &member.endpoint().to_string()]);
        }
        command.current_dir(directory).run_async().await
    }

    /// What was requested and is missing from a run, although nothing allowed that.
    fn missing_from(&self, run: &Path) -> Vec<String> {
        let events: Vec<Event> = HistoryReader::open(&run.join("history.zst")).unwrap().map(Result::unwrap).collect();
        let result = read_json(&run.join("result.json"));
        let began =
            |phase| events.iter().find_map(|event| matches!(event, Event::Phase(began) if began.phase == phase).then(|| event.time())?);
        let load_over = began(Phase::LoadOver).unwrap();
        let seconds = (load_over - began(Phase::Measurement).unwrap()) as f64 / 1e9;
        let is_injection = |event: &&Event| matches!(event, Event::Fault(fault) if matches!(fault.stage, FaultStage::Injected { .. }));
        let injected = events.iter().filter(is_injection).filter(|event| event.time() < Some(load_over)).count();
        let orders = events.iter().filter(|event| matches!(event, Event::OrderPlaced(_))).count();

        let mut missing = Vec::new();
        let is_owed = |fault: &&Fault| !fault.may_miss && (fault.is_available || !self.skips_unavailable);
        if injected < self.faults.iter().filter(is_owed).count() {
            missing.push(format!("only {injected} faults were injected"));
        }
        let met = result["objectives"].as_array().unwrap().iter().filter(|objective| objective["outcome"] == "met").count();
        if met < self.objectives.len() {
            missing.push(format!("only {met} objectives were met"));
        }
        let is_load_whole = match self.end {
            End::Time { seconds: wanted } => seconds >= 0.98 * f64::from(wanted),
            End::SellOut { tickets, .. } => result["tickets"]["sold"] == tickets,
            End::Total { operations, .. } => orders as u64 + result["load"]["shed"].as_u64().unwrap() >= operations.into(),
            End::TimeBeyondQuota => seconds >= 3_500.0,
        };
        if !is_load_whole {
            missing.push(format!("the load ended after {seconds:.1} s and {orders} orders"));
        }
        if self.checks_wal && !self.has_fuse && !self.skips_unavailable {
            missing.push("the WAL cannot have been checked".to_owned());
        }
        missing
    }
}

/// Returns the exit codes that occurred.
async fn expect_whole_tests(seeds: Range<u64>) -> BTreeSet<i32> {
    require(Prerequisite::Fuse);
    require(Prerequisite::Root);
    let mut codes = BTreeSet::new();
    for seed in seeds {
        let request = Request::draw(seed);
        let directory = tempfile::tempdir().unwrap();
        let output = request.run(directory.path()).await;
        let run = directory.path().join("run");
        let code = output.code.unwrap();
        println!("seed {seed}: exit code {code}: {request:?}");
        match code {
            0 => assert_eq!(request.missing_from(&run), [""; 0], "seed {seed} passed: {output}"),
            64 => {
                let text = output.unwrapped();
                let names_flag = text.contains("--skip-unavailable-faults") || text.contains("longer --budget");
                assert!(names_flag && !run.exists(), "seed {seed} was refused: {output}");
            }
            _ => assert!([2, 4].contains(&code), "seed {seed}: {output}"),
        }
        codes.insert(code);
    }
    codes
}

#[tokio::test]
async fn a_pass_means_that_every_fault_objective_and_second_happened() {
    let codes = expect_whole_tests(1..17).await;
    assert!([0, 2, 64].iter().all(|code| codes.contains(code)), "these seeds test too little: {codes:?}");
}

#[tokio::test]
#[ignore = "extended"]
async fn many_seeds_pass_only_whole_tests() {
    expect_whole_tests(chosen_seeds()).await;
}

#[test]
fn no_test_of_a_build_does_without_its_disks_unasked() {
    require(Prerequisite::Root);
    let commands: [&[&str]; 7] =
        [&["run", "hard-concert"], &["run", "concert"], &["run", "ci-gate"], &["run", "rush"], &["verify"], &["hunt"], &["canary"]];
    ticketcd(&["run", "ci-gate", "--backend", "docker", "--dry-run"]).run().expect_code(64).expect_unwrapped("--skip-unavailable-faults");
    for command in commands {
        let directory = tempfile::tempdir().unwrap();
        let output = ticketcd_via(&WITHOUT_FUSE, command).current_dir(&directory).run();
        output.expect_code(64).expect_unwrapped("FUSE").expect_unwrapped("--skip-unavailable-faults");
        assert_eq!(directory.path().read_dir().unwrap().count(), 0, "{output}");
    }
}

#[test]
fn a_run_that_was_allowed_to_skip_the_wal_can_be_repeated() {
    require(Prerequisite::Root);
    let directory = tempfile::tempdir().unwrap();
    let run = ticketcd_via(&WITHOUT_FUSE, &["run", "kv", "--skip-unavailable-faults", "--out", "run"]).until(Until::Operations(50));
    run.set(&["cluster.members=1", "cluster.record_protocol=true"]).current_dir(&directory).run().expect_code(0);
    let again = ticketcd_via(&WITHOUT_FUSE, &["rerun", "run", "--out", "again"]).current_dir(&directory).run();
    again.expect_code(0).expect_unwrapped("skipped the check of the WAL");
}
