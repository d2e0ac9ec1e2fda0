//! Histories with versions, as the register test of `jepsen-io/etcd` records them.

use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::import::jepsen;
use super::register::versioned::VersionedAction;
use super::register::{Action, Judgement, NOTHING, Registers, Value, judge};
use super::{Decision, Operation};

const TIMEOUT: Duration = Duration::from_secs(60);

fn read(lines: &str) -> Registers {
    jepsen::read(lines.as_bytes()).unwrap_or_else(|error| panic!("{error}: {lines}"))
}

fn judged(lines: &str) -> Judgement {
    judge(&read(lines), TIMEOUT)
}

/// The value goes from 3 to 4 and back, so only its version shows that a read of it is stale.
const THERE_AND_BACK: &str = "0 :invoke :read [nil nil]\n0 :ok :read [nil nil]\n0 :invoke :write [nil 3]\n0 :ok :write [1 3]\n\
                              0 :invoke :cas [nil [3 4]]\n0 :ok :cas [2 [3 4]]\n0 :invoke :write [nil 3]\n0 :ok :write [3 3]\n";

#[test]
fn versions_are_checked_in_every_form_of_a_history() {
    let with_key = |line: &str| format!("{}]", line.replacen(" [", " [5 [", 1));
    let as_log = |line: &str| format!("2026-09-27 10:00:00,000{{GMT}}\tINFO\t[jepsen worker 0] jepsen.print: {}", with_key(line));
    let as_map = |line: &str| {
        let line = with_key(line);
        let words: Vec<&str> = line.splitn(4, ' ').collect();
        format!("{{:index 0, :time 0, :type {}, :process 0, :f {}, :value {}}}", words[1], words[2], words[3])
    };
    let forms: [&dyn Fn(&str) -> String; 4] = [&str::to_owned, &with_key, &as_log, &as_map];
    for form in forms {
        for (seen, decision) in
            [("[3 3]", Decision::Linearizable), ("[nil 3]", Decision::Linearizable), ("[1 3]", Decision::NotLinearizable)]
        {
            let lines = format!("{THERE_AND_BACK}0 :invoke :read [nil nil]\n0 :ok :read {seen}");
            let text: String = lines.lines().map(|line| form(line) + "\n").collect();
            let judgement = judged(&text);
            assert_eq!((judgement.decision, judgement.keys, judgement.operations), (decision, 1, 5), "{text}");
        }
    }
}

#[test]
fn an_impossible_version_is_explained_without_a_search() {
    let cases = [
        ("read [nil nil]", "read [1 3]", "Its version is too low, because process 0: write 3 at version 3 (lines 7 to 8) returned before"),
        ("write [nil 1]", "write [3 1]", "Another operation wrote the same version: process 0: write 3 at version 3"),
        ("read [nil nil]", "read [3 4]", "Version 3 has another value according to process 0: write 3 at version 3"),
        ("cas [nil [4 1]]", "cas [4 [4 1]]", "Version 3 has another value"),
        ("read [nil nil]", "read [104 1]", "it takes 101, and 100 had been called"),
        ("read [nil nil]", "read [18446744073709551615 1]", "Too few writes can explain its version"),
        ("read [nil nil]", "read [4 4]", "Too few writes of 4 can explain its version"),
        ("read [nil nil]", "read [0 3]", "Version 0 is the empty register"),
        ("read [nil nil]", "read [nil nil]", "The initial value nil was gone"),
        ("read [nil nil]", "read [4 7]", "No operation writes 7"),
    ];
    let lost: String = (1..=100).map(|process| format!("{process} :invoke :write [nil {}]\n", process % 3)).collect();
    for (call, end, reason) in cases {
        let judgement = judge(&read(&format!("{THERE_AND_BACK}{lost}0 :invoke :{call}\n0 :ok :{end}")), Duration::ZERO);
        let explanation = judgement.explanation.join("\n");
        assert_eq!((judgement.decision, judgement.steps), (Decision::NotLinearizable, judgement.operations), "{end}");
        assert!(explanation.contains("returns on line 110 fits nowhere") && explanation.contains(reason), "{explanation}");
    }
}

#[test]
fn only_a_write_that_may_have_happened_explains_a_skipped_version() {
    let after =
        |end: &str| judged(&format!("{THERE_AND_BACK}1 :invoke :write [nil 1]\n{end}\n0 :invoke :write [nil 2]\n0 :ok :write [5 2]"));
    for end in ["", "1 :info :write [nil 1] :timeout", "1 :ok :write [nil 1]", "1 :ok :write [4 1]"] {
        assert_eq!(after(end).decision, Decision::Linearizable, "{end}");
    }
    assert_eq!(after("1 :fail :write [nil 1] [:connect-timeout \"n1\"]").decision, Decision::NotLinearizable);
}

#[test]
fn a_compare_that_did_not_succeed_found_another_value() {
    for (error, decision) in [(":did-not-succeed", Decision::NotLinearizable), ("[:not-found \"lease\"]", Decision::Linearizable)] {
        let log = format!("{THERE_AND_BACK}0 :invoke :cas [nil [3 1]]\n0 :fail :cas [nil [3 1]]\t{error}");
        assert_eq!(judged(&log).decision, decision, "{log}");
        assert_eq!(judged(&log.replace("[3 1]", "[2 1]")).decision, Decision::Linearizable, "{log}");
        let maps = format!(
            "{{:process 0, :type :invoke, :f :write, :value [0 [nil 3]]}}\n{{:process 0, :type :ok, :f :write, :value [0 [1 3]]}}\n\
             {{:process 0, :type :invoke, :f :cas, :value [0 [nil [3 1]]]}}\n\
             {{:process 0, :type :fail, :f :cas, :value [0 [nil [3 1]]], :error {error}}}"
        );
        assert_eq!(judged(&maps).decision, decision, "{maps}");
    }
}

#[test]
fn a_register_with_an_initial_value_may_start_at_any_version() {
    let history =
        |written| read(&format!("0 :invoke :read [nil nil]\n0 :ok :read [40 9]\n0 :invoke :write [nil 1]\n0 :ok :write [{written} 1]"));
    assert_eq!(judge(&history(41), TIMEOUT).linearizable_from.as_deref(), Some("9"));
    let decisions = [41, 42].map(|written| judge(&history(written).starting_with("9"), TIMEOUT).decision);
    assert_eq!(decisions, [Decision::Linearizable, Decision::NotLinearizable]);
}

#[test]
fn what_is_no_version_is_an_error() {
    let cases = [
        ("0 :invoke :write [0 [1 3]]", "line 1, column 22: expected nil as the version in a call, found 1"),
        ("0 :invoke :write [0 [nil 3]]\n0 :ok :write [0 [-1 3]]", "line 2, column 18: expected a version, which is a whole number or nil"),
        ("0 :invoke :write [0 [nil 3]]\n0 :ok :write [0 [1 4]]", "line 2: process 0 called write with other values on line 1"),
    ];
    for (text, wanted) in cases {
        let error = jepsen::read(text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(wanted), "{text:?}: {error}");
    }
}

/// A store that serves the test's operations, each at one moment between its call and its end.
struct Simulation {
    random: ChaCha8Rng,
    values: u64,
    /// The share of the writes that time out. Half of them take effect, some only later.
    timeout_percent: u64,
    /// The share of the responses that are falsified.
    wrong_percent: u64,
    value: Option<u64>,
    version: u64,
}

#[derive(Clone, Copy)]
enum Request {
    Read,
    Write(u64),
    CompareAndSet(u64, u64),
}

enum Client {
    Idle,
    Waiting(Request),
    /// With the end of the line that it will log.
    Served(String),
}

impl Request {
    fn logged(self, version: &str) -> String {
        match self {
            Self::Read => format!(":read [{version} nil]"),
            Self::Write(value) => format!(":write [{version} {value}]"),
            Self::CompareAndSet(from, to) => format!(":cas [{version} [{from} {to}]]"),
        }
    }
}

impl Simulation {
    fn new(seed: u64, values: u64, timeout_percent: u64, wrong_percent: u64) -> Self {
        Self { random: ChaCha8Rng::seed_from_u64(seed), values, timeout_percent, wrong_percent, value: None, version: 0 }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.random.next_u64() % bound
    }

    fn request(&mut self) -> Request {
        match self.below(4) {
            0 => Request::Write(self.below(self.values)),
            1 => Request::CompareAndSet(self.below(self.values), self.below(self.values)),
            _ => Request::Read,
        }
    }

    fn serve(&mut self, request: Request) -> String {
        match request {
            Request::Read => {}
            Request::CompareAndSet(from, _) if self.value != Some(from) => {
                return format!(":fail {} :did-not-succeed", request.logged("nil"));
            }
            Request::Write(value) | Request::CompareAndSet(_, value) => {
                self.value = Some(value);
                self.version += 1;
            }
        }
        let mut version = self.version.to_string();
        let mut value = self.value;
        if self.below(100) < self.wrong_percent {
            match self.below(4) {
                0 => value = Some(self.below(self.values)),
                1 => version = "nil".to_owned(),
                2 => return format!(":fail {}", request.logged("nil")),
                _ => version = self.below(self.version + 3).to_string(),
            }
        }
        match (request, value) {
            (Request::Read, None) => ":ok :read [nil nil]".to_owned(),
            (Request::Read, Some(value)) => format!(":ok :read [{version} {value}]"),
            _ => format!(":ok {}", request.logged(&version)),
        }
    }

    /// A history of about a third as many operations as `steps`.
    fn history(mut self, clients: u64, steps: usize) -> String {
        let mut clients: Vec<Client> = (0..clients).map(|_| Client::Idle).collect();
        let mut delayed = Vec::new();
        let mut lines = String::new();
        for _ in 0..steps {
            if self.below(20) == 0
                && let Some(request) = delayed.pop()
            {
                self.serve(request);
            }
            let process = self.below(clients.len() as u64) as usize;
            clients[process] = match &clients[process] {
                Client::Idle => {
                    let request = self.request();
                    lines.push_str(&format!("{process} :invoke {}\n", request.logged("nil")));
                    Client::Waiting(request)
                }
                &Client::Waiting(request) if !matches!(request, Request::Read) && self.below(100) < self.timeout_percent => {
                    match self.below(4) {
                        0 => drop(self.serve(request)),
                        1 => delayed.push(request),
                        _ => {}
                    }
                    Client::Served(format!(":info {} :timeout", request.logged("nil")))
                }
                &Client::Waiting(request) => Client::Served(self.serve(request)),
                Client::Served(end) => {
                    lines.push_str(&format!("{process} {end}\n"));
                    Client::Idle
                }
            };
        }
        lines
    }
}

/// Tries every order, with a register of its own.
fn has_an_order(operations: &[Operation<VersionedAction>], value: Value, version: u64) -> bool {
    if operations.iter().all(|operation| operation.done.is_none()) {
        return true;
    }
    operations.iter().enumerate().any(|(index, next)| {
        let (value, version) = match next.action.action {
            Action::Read(read) if read == value => (value, version),
            Action::Write(to) => (to, version + 1),
            Action::CompareAndSet { from, to, succeeded: Some(true) | None } if from == value => (to, version + 1),
            Action::CompareAndSet { from, succeeded: Some(false), .. } if from != value => (value, version),
            _ => return false,
        };
        let may_be_next = operations.iter().all(|other| other.done.is_none_or(|done| done >= next.call));
        let rest = || [&operations[..index], &operations[index + 1..]].concat();
        may_be_next && next.action.version.is_none_or(|given| given == version) && has_an_order(&rest(), value, version)
    })
}

#[test]
fn versions_are_judged_as_by_trying_every_order() {
    let mut without_order = 0;
    for seed in 0..4_000 {
        let lines = Simulation::new(seed, 2 + seed % 2, 40, 30).history(2 + seed % 3, 30);
        let registers = read(&lines);
        let expected = has_an_order(&registers.with_versions()[0].operations, NOTHING, 0);
        let judgement = judge(&registers, TIMEOUT);
        assert_eq!(judgement.decision, if expected { Decision::Linearizable } else { Decision::NotLinearizable }, "{lines}");
        assert_eq!(judgement.explanation.is_empty(), expected, "{lines}");
        without_order += u32::from(!expected);
    }
    assert!((500..3_500).contains(&without_order), "{without_order} have no order");
}

#[test]
fn hundreds_of_unknown_outcomes_are_decided_quickly() {
    for seed in 0..30 {
        let judgement = judged(&Simulation::new(seed, 5, 30 + seed % 3 * 30, 0).history(10, 6_000));
        assert_eq!(judgement.decision, Decision::Linearizable, "seed {seed}: {:?}", judgement.explanation);
        assert!(judgement.unknown > 200 && judgement.steps < 20_000_000, "seed {seed}: {judgement:?}");
    }
}
