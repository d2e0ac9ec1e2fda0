//! Every command in the `sh` blocks of the documentation is run, in one directory, in a shell as a reader would: those that need
//! the same run or the same cluster share it. A command that is not run is in a list, with the reason. A run whose result no
//! other command reads is validated with `--dry-run` instead: shortened and without its faults, it would show little more than that.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use ticketcd_report::resources::{HostResources, ResourcesResult};

use crate::support::manual::{pages, value, words};
use crate::support::{Prerequisite, Until, etcd_binary, read_json, require, ticketcd_binary};

const ON_KUBERNETES: &str = "it needs Kubernetes; tests/kubernetes makes runs there";

const ON_KINE: &str = "tests/cluster/kine.rs runs it on kine";

/// Commands that are not run here. Each must be in the documentation.
const NOT_RUN: &[(&str, &str)] = &[
    ("git clone URL ticketcd", "the tests run in a clone already"),
    ("cd ticketcd", "the tests run in a clone already"),
    ("make test", "it runs the tests; .ci/run begins with it"),
    ("make install", OPTIMISED),
    ("cargo install --locked --git URL ticketcd", OPTIMISED),
    ("make dist", "it makes an optimised build; tests/cluster/distribution.rs packs the development build"),
    ("docker build -t ticketcd -f deploy/Containerfile .", OPTIMISED),
    (
        "docker run --rm --user \"$(id -u):$(id -g)\" -v \"$PWD/reports:/reports\" ticketcd run flash-sale --out /reports/flash-sale",
        "it needs the image from the line before it",
    ),
    ("ticketcd run quickstart --backend kubernetes --image $ETCD_IMAGE --ticketcd-image $TICKETCD_IMAGE", ON_KUBERNETES),
    ("ticketcd capacity --backend kubernetes --image $ETCD_IMAGE --drivers 4 --namespace load-test", ON_KUBERNETES),
    ("kubectl label nodes etcd-1 etcd-2 etcd-3 pool=etcd", "these are the reader's nodes"),
    ("kubectl label nodes load-1 load-2 load-3 load-4 load-5 load-6 load-7 load-8 pool=load", "these are the reader's nodes"),
    ("ticketcd run docs/examples/eleven-machines.toml --image $ETCD_IMAGE --ticketcd-image $TICKETCD_IMAGE", ON_KUBERNETES),
    ("ticketcd run kv --rate 100 --selector app=etcd --secret etcd-client --server-name etcd.example --namespace storage", ON_KUBERNETES),
    ("ticketcd exec --instances 3 -- ./my-service --etcd {endpoints}", "there is no such program; tests/cluster/exec.rs runs others"),
    ("ticketcd exec exec-shop -- go run -C docs/examples/shop-go . naive", EXAMPLE),
    ("ticketcd exec exec-web -- python3 docs/examples/web-shop/shop.py --port {port} --etcd {endpoints}", WEB_SHOP),
    ("ticketcd exec exec-web -- python3 docs/examples/web-shop/shop.py --port {port} --etcd {endpoints} --broken", WEB_SHOP),
    ("ticketcd exec my-shop.toml -- ./shop --port {port} --etcd {endpoints}", WEB_SHOP),
    ("ticketcd exec my-shop.toml --setup './seed {endpoint}' -- ./shop --port {port} --etcd {endpoint}", "these are the reader's programs"),
    ("npm ci --prefix docs/examples/shop-js", EXAMPLE),
    ("ticketcd exec exec-shop -- node docs/examples/shop-js/shop.js guarded", EXAMPLE),
    ("ticketcd exec docs/examples/kubernetes/scenario.toml -- docs/examples/kubernetes/run.sh", EXAMPLE),
    ("ticketcd verify --endpoints $KINE_ENDPOINT", ON_KINE),
    ("ticketcd run kubernetes --endpoints $KINE_ENDPOINT --skip-unavailable-faults", ON_KINE),
    ("ticketcd capacity kubernetes --endpoints $KINE_ENDPOINT --skip-unavailable-faults", ON_KINE),
    ("ticketcd run hard-concert --etcd ./bin/etcd --fail-fast", "it is the reader's build; tests/cluster/sale.rs runs the scenario"),
    ("ticketcd verify --etcd ./bin/etcd", VERIFIED),
    ("ticketcd verify --etcd ./bin/etcd --out ticketcd-report", VERIFIED),
    ("ticketcd verify --etcd 3.7 --budget 10m", VERIFIED),
    ("ticketcd verify --endpoints $ETCDCTL_ENDPOINTS", VERIFIED),
    ("make seeded-bugs", "it takes an hour; tests/cluster/seeded_bugs.rs seeds a part of the bugs"),
    ("ticketcd grade scripts/", "there is no such folder; tests/cluster/lesson.rs grades scripts"),
    (
        "ticketcd capacity kv --endpoints $ETCDCTL_ENDPOINTS --objective 'put.response.p99 below 50ms'",
        "it takes two minutes; tests/cluster/capacity.rs makes a shorter one",
    ),
    ("ticketcd canary --etcd 3.6.4", "it takes minutes and another release; tests/cluster/canary.rs looks for one defect"),
    ("ticketcd lesson seats --live=0.0.0.0:8099", "it waits for a teacher; tests/cluster/classroom.rs teaches it"),
    ("ticketcd lesson oversell", "tests/cluster/lesson.rs runs it"),
    ("ticketcd lesson oversell --live", "it waits for a teacher; tests/cluster/slides.rs teaches it"),
    ("ticketcd cluster up --listen 192.168.1.20", "it is an address of the reader's machine"),
    ("ticketcd rehearse --from 3.5 --to 3.7 --back", "it takes minutes and three releases; tests/cluster/rehearse.rs makes shorter ones"),
    ("make demo", "it builds the program; tests/cluster/smoke/end_to_end.rs runs the scenarios of the demo"),
    ("export PATH=\"$PWD/target/debug:$PATH\"", "the test sets the path"),
    ("ticketcd run quickstart --backend docker", "it needs a container engine; tests/cluster/docker.rs runs members in containers"),
    ("ticketcd cluster up --backend docker --members 1", "it needs a container engine; tests/cluster/docker.rs runs it where one is"),
    ("ticketcd run quickstart --stock 5000 --no-faults --strategy optimistic,lock --runs 5 --out reports/strategies", REPEATED),
    ("ticketcd compare reports/strategies/optimistic -- reports/strategies/lock", REPEATED),
    ("ticketcd rerun reports/strategies", REPEATED),
    ("ticketcd hunt --seed 7 --shrink", "20 minutes and more; tests/cluster/shrink.rs shortens a run"),
    ("ticketcd hunt --seed 7", "20 minutes; `--only 12` is run"),
    ("ticketcd hunt --seed 7 --runs 50", "50 runs; `--only 12` is run"),
    ("ticketcd hunt --seed 7 --budget 2h --etcd latest", "two hours; `--only 12` is run"),
];

const OPTIMISED: &str = "it makes an optimised build, which takes many minutes";

const VERIFIED: &str = "it takes minutes; tests/cluster/verify.rs and `make releases` run the suite";

const EXAMPLE: &str = "it needs Go, Node.js or kube-apiserver; tests/cluster/exec/examples.rs runs the example where they are";

const WEB_SHOP: &str = "tests/cluster/web_shop.rs runs the example and other web shops";

const REPEATED: &str = "it takes several runs; tests/cluster/workloads.rs makes, compares and repeats shorter ones";

/// Scenarios whose point is their faults or the size of their load, which a shorter run would remove.
const OPERATOR_EXAMPLES: &str = "docs/examples/operators/";

/// The scenario of the regression gate. Its figures need an idle machine, so the gate gets copies of another run.
const GATE_EXAMPLE: &str = "gate.toml";

/// What a shorter run leaves out. The scenarios with their faults are run in full by other tests.
const SHORTER: &str = "--set load.warm_up=0s --set fault=[]";

/// Removes the scenario's objectives. A command with `--objective` replaces them already, and keeps its own.
const NO_OBJECTIVES: &str = "--set objective=[]";

/// The spike of `flash-sale` would come after the shorter load.
const EARLY_SPIKE: &str = "--set load.arrivals.spike.at=1s --set load.arrivals.spike.for=500ms";

/// So few tickets that an unsafe shop oversells within the shorter load.
const SCARCE: &str = "--set dataset.stock.min=5 --set dataset.stock.max=10";

/// Runs at the same time: one for each CPU of the smallest machine.
const AT_ONCE: usize = 2;

/// One command, at most: a machine that is busy with other things takes its time.
const TIMEOUT: Duration = Duration::from_secs(480);

/// The command lines of every page without comments, each once, in the order of the pages.
fn documented() -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut lines = Vec::new();
    for (_, page) in pages() {
        let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).map(str::to_owned);
        for line in blocks.collect::<Vec<_>>().iter().flat_map(|block| block.lines()) {
            let command = line.split(" #").next().unwrap_or(line).trim().to_owned();
            if !command.is_empty() && !command.starts_with('#') && seen.insert(command.clone()) {
                lines.push(command);
            }
        }
    }
    lines
}

/// A shell command in the directory, in a process group of its own.
fn shell(directory: &Path, command: &str, endpoints: &str) -> Command {
    let binary = ticketcd_binary();
    let path = format!("{}:{}", binary.parent().unwrap().display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).current_dir(directory).env("PATH", path).process_group(0).stdin(Stdio::null());
    // The cluster of this test is the only one there.
    shell.env("XDG_RUNTIME_DIR", directory);
    shell.env("ETCDCTL_ENDPOINTS", endpoints).env_remove("GITHUB_STEP_SUMMARY");
    if command.contains('~') {
        shell.env("HOME", directory);
    }
    shell
}

/// Runs a command to its end.
fn run(directory: &Path, command: &str, endpoints: &str) -> Output {
    let log = tempfile::tempdir().unwrap();
    let at = |name: &str| log.path().join(name);
    let mut shell = shell(directory, command, endpoints);
    let mut running = Running::start(shell.stdout(fs::File::create(at("out")).unwrap()).stderr(fs::File::create(at("err")).unwrap()));
    let deadline = Instant::now() + TIMEOUT;
    let status = loop {
        if let Some(status) = running.0.try_wait().unwrap() {
            break status;
        }
        let stderr = || fs::read_to_string(at("err")).unwrap();
        assert!(Instant::now() < deadline, "{command} still ran after {TIMEOUT:?}: {}", stderr());
        std::thread::sleep(Duration::from_millis(20));
    };
    Output { status, stdout: fs::read(at("out")).unwrap(), stderr: fs::read(at("err")).unwrap() }
}

/// A command that is running, and ends with this value.
struct Running(Child);

impl Running {
    fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    /// Ends a command that runs until it is interrupted.
    fn interrupt(&mut self) {
        killpg(Pid::from_raw(self.0.id().cast_signed()), Signal::SIGINT).unwrap();
        self.0.wait().unwrap();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            let _ = killpg(Pid::from_raw(self.0.id().cast_signed()), Signal::SIGKILL);
            let _ = self.0.wait();
        }
    }
}

/// Starts a command that runs until it is interrupted, and waits for a line that begins so. Returns that line.
fn start(directory: &Path, command: &str, beginning: &str) -> (Running, String) {
    let mut running = Running::start(shell(directory, &format!("exec {command} 2>&1"), "").stdout(Stdio::piped()));
    let mut output = BufReader::new(running.0.stdout.take().unwrap());
    let mut seen = String::new();
    loop {
        let mut line = String::new();
        assert!(output.read_line(&mut line).unwrap() > 0, "{command} ended without a line `{beginning}…`: {seen}");
        if line.starts_with(beginning) {
            // Whatever else it prints must not block it.
            std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
            return (running, line.trim().to_owned());
        }
        seen.push_str(&line);
    }
}

fn runs_script(command: &str) -> bool {
    command.contains("strategy.command")
}

/// Whether a run sells with the strategy `naive`, and not with a script or a safe strategy in its place.
fn is_unsafe(command: &str) -> bool {
    command.contains("naive") && !runs_script(command) && !command.contains("--strategy optimistic")
}

/// Whether a command is only validated with `--dry-run`: it makes a run for each value of a setting, uses an example for operators, or
/// is a run that writes no named directory and needs neither the reader's cluster nor their script.
fn is_only_validated(command: &str) -> bool {
    let has_dry_run = ["ticketcd run ", "ticketcd exec ", "ticketcd capacity "].iter().any(|beginning| command.starts_with(*beginning));
    let stands_alone =
        command.starts_with("ticketcd run ") && !command.contains(" --out ") && !command.contains(" --endpoints ") && !runs_script(command);
    stands_alone || (has_dry_run && [" --vary", OPERATOR_EXAMPLES, GATE_EXAMPLE].iter().any(|part| command.contains(part)))
}

/// The command as a dry run. What follows ` -- ` belongs to the program under `exec`, so the flag goes before it.
fn as_dry_run(command: &str) -> String {
    match command.split_once(" -- ") {
        _ if command.contains(" --dry-run") => command.to_owned(),
        Some((own, program)) => format!("{own} --dry-run -- {program}"),
        None => format!("{command} --dry-run"),
    }
}

/// The exit codes with which a command works as documented.
fn allowed(command: &str) -> &'static [i32] {
    let is = |beginning: &str| command.starts_with(beginning);
    if is_only_validated(command) {
        &[0]
    } else if is("ticketcd check mutated") {
        // The documentation says so.
        &[1]
    } else if is("ticketcd etcd verify") {
        // Nothing is known of a binary that was built here.
        &[0, 2]
    } else if is("ticketcd run") && is_unsafe(command) {
        &[1]
    } else if is("ticketcd run") && value(&words(command), "--objective").is_some_and(|objective| objective.contains(".p99 ")) {
        // The latency depends on the machine, and the documentation describes both outcomes.
        &[0, 3]
    } else {
        &[0]
    }
}

fn assert_works(directory: &Path, command: &str, run_as: &str, endpoints: &str) {
    let output = run(directory, run_as, endpoints);
    let code = output.status.code();
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    // Other runs were made beside the compared ones, and a comparison refuses those, for this reason alone.
    let is_refused = stderr.contains("was disturbed") && !stderr.contains("differ");
    if command.starts_with("ticketcd compare") && code == Some(64) && is_refused {
        return assert_works(directory, command, &run_as.replace("compare", "compare --force"), endpoints);
    }
    let is_allowed = code.is_some_and(|code| allowed(command).contains(&code));
    assert!(is_allowed, "`{run_as}` ended with {code:?}:\n{stdout}\n{stderr}");
    if is_only_validated(command) {
        // A dry run writes no files.
        return;
    }
    let words = words(command);
    for file in [value(&words, "--out"), value(&words, "--html")].into_iter().flatten().filter(|_| code == Some(0)) {
        assert!(directory.join(file).exists(), "`{run_as}` wrote no {file}");
    }
}

/// The command as it is run here.
fn shortened(command: &str) -> String {
    if is_only_validated(command) {
        return as_dry_run(command);
    }
    let words = words(command);
    let (verb, scenario) = (words.get(1).map(String::as_str), words.get(2).map(String::as_str));
    if verb != Some("run") {
        return command.to_owned();
    }
    let more = if scenario == Some("flash-sale") { EARLY_SPIKE } else { "" };
    let scarce = if is_unsafe(command) { SCARCE } else { "" };
    let objectives = if value(&words, "--objective").is_some() { "" } else { NO_OBJECTIVES };
    // On a busy machine, the interpreters of a script need several seconds to start.
    let time = if runs_script(command) { "8s" } else { "2s" };
    let end = Until::Elapsed { time, because: "some of the manual's loads change their rate over time, and cannot end by count" };
    let end = end.settings().join(" --set ");
    format!("{command} --set {end} {SHORTER} {objectives} {more} {scarce}")
}

/// The runs of the baseline and the candidate in `docs/guides/ci.md`. They are copies of one run that began at different
/// times, because runs of one plan differ in no more for a comparison.
fn copy_for_comparison(directory: &Path, names: &[&str]) {
    for (index, name) in names.iter().enumerate() {
        let (from, to) = (directory.join("reports/optimistic"), directory.join(name));
        fs::create_dir(&to).unwrap();
        for file in ["latency.hlog", "scenario.toml"] {
            fs::copy(from.join(file), to.join(file)).unwrap();
        }
        let mut result = read_json(&from.join("result.json"));
        result["started"] = format!("2026-01-01T00:00:0{index}Z").into();
        // Other tests run beside it, and two seconds are little evidence; neither is what a comparison is documented with.
        (result["verdict"], result["exit_code"]) = ("pass".into(), 0.into());
        let idle = HostResources { processors: 2.0, ..HostResources::default() };
        result["resources"] = serde_json::to_value(ResourcesResult { host: Some(idle), ..ResourcesResult::default() }).unwrap();
        result["load"].as_object_mut().unwrap().remove("steady_state");
        fs::write(to.join("result.json"), serde_json::to_vec(&result).unwrap()).unwrap();
    }
}

/// What a server at this address responds.
fn get(address: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(format!("GET / HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
#[ignore = "extended"]
fn every_documented_command_works() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    std::os::unix::fs::symlink(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs"), at.join("docs")).unwrap();
    // The build of etcd that a reader has.
    fs::create_dir(at.join("bin")).unwrap();
    std::os::unix::fs::symlink(etcd_binary(), at.join("bin/etcd")).unwrap();
    std::os::unix::fs::symlink(etcd_binary(), at.join("bin/old-etcd")).unwrap();
    let all = documented();
    for (command, reason) in NOT_RUN {
        assert!(all.iter().any(|line| line == *command), "`{command}` is not in the documentation any more: {reason}");
    }
    let commands: Vec<&String> = all.iter().filter(|line| NOT_RUN.iter().all(|(command, _)| command != line)).collect();
    assert!(commands.len() >= 25, "{commands:#?}");
    let makes_files = |line: &&&String| line.starts_with("cp ");
    for command in commands.iter().filter(makes_files) {
        assert_works(at, command, command, "");
    }
    // What makes runs comes next, some at once. What reads them, needs a cluster or starts the many processes of a script comes
    // afterwards, in the order of the pages.
    let makes_runs = |line: &&&String| {
        let is_run = line.starts_with("ticketcd run ") || line.starts_with("ticketcd hunt ");
        is_run && !line.contains("--endpoints") && !runs_script(line)
    };
    let runs: Mutex<Vec<&&String>> = Mutex::new(commands.iter().filter(makes_runs).rev().collect());
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                loop {
                    // The lock is not held while the command runs.
                    let next = runs.lock().unwrap().pop();
                    let Some(command) = next else { break };
                    assert_works(at, command, &shortened(command), "");
                }
            });
        }
    });
    let up = commands.iter().find(|line| line.starts_with("ticketcd cluster up")).unwrap();
    let (mut cluster, export) = start(at, up, "export ETCDCTL_ENDPOINTS=");
    let endpoints = export.trim_start_matches("export ETCDCTL_ENDPOINTS=").to_owned();
    for command in commands.iter().filter(|line| !makes_runs(line) && !makes_files(line) && *line != up) {
        if command.starts_with("ticketcd serve") {
            // Any free port, so that no other program is in the way.
            let (mut server, address) = start(at, &format!("{command} --listen 127.0.0.1:0"), "http://");
            let response = get(address.trim_start_matches("http://").split('/').next().unwrap());
            server.interrupt();
            assert!(response.starts_with("HTTP/1.1 200") && response.contains("sale/report.html"), "{response}");
            continue;
        }
        if command.starts_with("ticketcd compare --gate") {
            copy_for_comparison(at, &["baseline-1", "baseline-2", "baseline-3", "candidate-1", "candidate-2", "candidate-3"]);
            assert_works(at, command, &command.replace("baseline -- candidate", "baseline-? -- candidate-?"), &endpoints);
            continue;
        }
        assert_works(at, command, &shortened(command), &endpoints);
    }
    cluster.interrupt();
}

/// The command of each question in the benchmarking guide, and the sample of its answer.
fn questions() -> Vec<(String, String)> {
    let (_, page) = pages().into_iter().find(|(name, _)| name == "docs/guides/benchmarking.md").unwrap();
    let asked = page.split("\n## ").skip(1).filter(|section| section.lines().next().unwrap().ends_with('?'));
    let only_block = |section: &str, kind: &str| {
        let blocks: Vec<&str> = section.split(&format!("```{kind}\n")).skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
        assert_eq!(blocks.len(), 1, "{section}");
        blocks[0].trim().to_owned()
    };
    asked.map(|section| (only_block(section, "sh"), only_block(section, "text"))).collect()
}

/// The words of a text that are the same on every machine: no figures or units, and nothing that depends on how close two figures are.
fn wording(text: &str) -> Vec<&str> {
    const VARYING: [&str; 14] = ["ms", "s", "met", "at", "least", "lower", "higher", "than", "times", "as", "much", "more", "the", "of"];
    // The table of faults gains a column after a slow recovery, and then shortens "requests in flight". Shed operations add one too.
    const IN_SOME_HEADINGS: [&str; 3] = ["recovery", "requests", "shed"];
    let words = text.lines().flat_map(|line| {
        let is_heading_of_faults = line.trim_start().starts_with("Fault ");
        let words = line.split(|letter: char| letter.is_whitespace() || "(),.:;".contains(letter));
        words.filter(move |word| !(is_heading_of_faults && IN_SOME_HEADINGS.contains(word)))
    });
    words.filter(|word| word.starts_with(char::is_alphabetic) && !word.contains(char::is_numeric) && !VARYING.contains(word)).collect()
}

#[test]
#[ignore = "extended"]
fn every_question_of_the_benchmarking_guide_is_answered_as_shown() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    std::os::unix::fs::symlink(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs"), at.join("docs")).unwrap();
    let questions = questions();
    assert!(questions.len() >= 6, "{questions:#?}");
    for (command, sample) in questions {
        assert_eq!(command.lines().count(), 1, "{command}");
        let mut cluster = command.contains("$ETCDCTL_ENDPOINTS").then(|| start(at, "ticketcd cluster up", "export ETCDCTL_ENDPOINTS="));
        let endpoints = cluster.as_ref().map_or("", |(_, export)| export.trim_start_matches("export ETCDCTL_ENDPOINTS="));
        let output = run(at, &command, endpoints);
        cluster.iter_mut().for_each(|(cluster, _)| cluster.interrupt());
        let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.code().is_some_and(|code| allowed(&command).contains(&code)), "`{command}`:\n{stdout}\n{stderr}");
        // The rows of a table and the end of a sentence depend on what was measured, but most of a heading or a first line does not.
        let printed = wording(&stdout);
        let mut lines = sample.lines().map(|line| wording(line.split(". ").next().unwrap())).filter(|words| words.len() >= 4);
        let is_shown = lines.any(|expected| printed.windows(expected.len()).any(|words| words == expected));
        assert!(is_shown, "`{command}` printed nothing like\n{sample}\nbut\n{stdout}");
    }
}
