//! What CI systems run: the steps of the GitHub action and of the GitLab template, in a plain shell, from another repository.
//!
//! One thing is not as in CI: the program is not compiled. A `cargo` that is first on the path installs the one that is tested.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::support::{etcd_binary, ticketcd_binary};

/// Takes the place of a build: `cargo install … --root DIR …`.
const CARGO: &str = r#"#!/bin/sh
echo "toolchain $RUSTUP_TOOLCHAIN: $*" >>"$BUILDS"
while [ "$1" != --root ]; do shift; done
mkdir -p "$2/bin" && cp "$TESTED" "$2/bin/ticketcd"
"#;

/// A repository that has its own build of etcd and nothing of ticketcd.
struct Job {
    directory: tempfile::TempDir,
}

impl Job {
    fn new() -> Self {
        let job = Self { directory: tempfile::tempdir().unwrap() };
        fs::create_dir_all(job.at("tools")).unwrap();
        fs::write(job.at("tools/cargo"), CARGO).unwrap();
        fs::set_permissions(job.at("tools/cargo"), fs::Permissions::from_mode(0o755)).unwrap();
        fs::create_dir(job.at("bin")).unwrap();
        fs::copy(etcd_binary(), job.at("bin/etcd")).unwrap();
        job
    }

    fn at(&self, path: &str) -> PathBuf {
        self.directory.path().join(path)
    }

    /// How often ticketcd was built.
    fn builds(&self) -> usize {
        fs::read_to_string(self.at("builds")).unwrap_or_default().lines().count()
    }

    /// Runs commands as a CI system does, with these variables.
    fn shell(&self, commands: &str, variables: &[(&str, &str)]) -> Output {
        // What an earlier step added to the path.
        let added = fs::read_to_string(self.at("path")).unwrap_or_default().replace('\n', ":");
        let path = format!("{}:{added}{}", self.at("tools").display(), std::env::var("PATH").unwrap_or_default());
        Command::new("bash")
            .args(["--noprofile", "--norc", "-eo", "pipefail", "-c", commands])
            .current_dir(self.directory.path())
            .env("PATH", path)
            // The cache of the user who runs the tests has etcd.
            .env("TICKETCD_CACHE", etcd_cache())
            .env("HOME", self.directory.path())
            .env("BUILDS", self.at("builds"))
            .env("TESTED", ticketcd_binary())
            .env("GITHUB_ACTION_PATH", root().join("deploy/ci/github"))
            .env("GITHUB_OUTPUT", self.at("output"))
            .env("GITHUB_PATH", self.at("path"))
            .env("GITHUB_STEP_SUMMARY", self.at("step.md"))
            .envs(variables.iter().copied())
            .output()
            .unwrap()
    }

    /// Runs a scenario with the GitHub action: every step that is a command.
    fn action(&self, scenario: &str, flags: &str, etcd: &str) -> Output {
        let action = template("deploy/ci/github/action.yml");
        let variables = [("SCENARIO", scenario), ("FLAGS", flags), ("TICKETCD_OUT", "out"), ("TICKETCD_ETCD", etcd)];
        let steps = commands(&action);
        assert_eq!(steps.len(), 3, "{steps:?}");
        steps.iter().map(|step| self.shell(step, &variables)).find(|output| !output.status.success()).unwrap_or_else(|| {
            // Every step passed: the last one's output is in the run directory.
            self.shell("cat step.md", &[])
        })
    }
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn template(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

/// Where the tests' etcd is installed.
fn etcd_cache() -> PathBuf {
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let home = || variable("XDG_CACHE_HOME").or_else(|| variable("HOME").map(|home| home.join(".cache"))).unwrap().join("ticketcd");
    variable("TICKETCD_CACHE").unwrap_or_else(home)
}

/// The commands of an action's steps: `run: 'one line'`, or a block below `run: |`.
fn commands(action: &str) -> Vec<String> {
    let mut commands = Vec::new();
    let mut lines = action.lines().peekable();
    while let Some(line) = lines.next() {
        let Some(command) = line.trim().strip_prefix("run: ") else { continue };
        if command != "|" {
            commands.push(command.trim_matches('\'').to_owned());
            continue;
        }
        let mut block = String::new();
        while let Some(line) = lines.next_if(|line| line.starts_with("        ")) {
            block += line.trim_start();
            block.push('\n');
        }
        commands.push(block);
    }
    commands
}

#[test]
fn the_action_tests_an_etcd_that_the_job_has_built() {
    let job = Job::new();
    let output = job.action("quickstart", "--budget 38s\n--seed 5\n", "./bin/etcd");
    let text = format!("{}\n{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{text}");
    assert!(text.starts_with("## quickstart: pass"), "{text}");
    for file in ["report.html", "junit.xml", "summary.md", "result.json"] {
        assert!(job.at("out").join(file).exists(), "{file}");
    }
    let scenario = fs::read_to_string(job.at("out/scenario.toml")).unwrap();
    assert!(scenario.contains("Fitted into 38 s: the load is shortened") && scenario.contains("/bin/etcd"), "{scenario}");
    // A second run never writes into the directory of the first, and builds nothing again.
    let again = job.action("quickstart", "", "latest");
    assert_eq!(again.status.code(), Some(64), "{}", String::from_utf8_lossy(&again.stderr));
    assert_eq!(job.builds(), 1);
}

#[test]
fn every_job_of_a_matrix_gets_an_artifact_name_that_github_accepts() {
    let naming = commands(&template("deploy/ci/github/action.yml")).remove(0);
    let job = Job::new();
    for artifact in ["", "", "reports/3.6: \"a\\b\"\n<*?|>"] {
        let output = job.shell(&naming, &[("SCENARIO", "ci/a:b.toml"), ("TICKETCD_ETCD", "./bin/etcd"), ("ARTIFACT", artifact)]);
        assert!(output.status.success(), "{output:?}");
    }
    let outputs = fs::read_to_string(job.at("output")).unwrap();
    let names: Vec<_> = outputs.lines().filter_map(|line| line.strip_prefix("artifact=")).collect();
    assert!(names[0] != names[1] && names[0].starts_with("ticketcd-a-b.toml-etcd-"), "{names:?}");
    assert_eq!(names[2], "reports-3.6- -a-b-------");
}

#[test]
fn the_images_have_the_oldest_rust_that_is_supported_and_build_with_it() {
    for path in ["deploy/Containerfile", "deploy/ci/gitlab.yml"] {
        let text = template(path);
        assert!(text.contains(concat!(" rust:", env!("CARGO_PKG_RUST_VERSION"))) && text.contains("RUSTUP_TOOLCHAIN=$"), "{path}");
    }
}

#[test]
fn a_step_that_cannot_run_says_why() {
    let job = Job::new();
    for (scenario, flags, etcd, code, part) in [
        ("no-such-scenario", "", "latest", 64, "no-such-scenario"),
        ("flash-sale", "--budget 10s", "latest", 64, "a budget of 10s is too short"),
        ("flash-sale", "--budget soon", "latest", 64, "--budget"),
        ("flash-sale", "", "./bin/no-etcd", 6, "there is no ./bin/no-etcd: build etcd before this step"),
    ] {
        let output = job.action(scenario, flags, etcd);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{errors}");
        assert!(errors.contains(part), "{part} is not in: {errors}");
    }
}

#[test]
fn the_gitlab_job_runs_in_another_project() {
    let job = Job::new();
    // What is fetched: a repository with the files of this one.
    let source = job.at("source");
    let copy = r#"mkdir "$SOURCE" && cd "$ROOT" && cp -R Cargo.toml Cargo.lock src crates scenarios deploy "$SOURCE" && cd "$SOURCE"
        git init --quiet && git add . && git -c user.name=t -c user.email=t@localhost commit --quiet -m source"#;
    let copied = job.shell(copy, &[("SOURCE", source.to_str().unwrap()), ("ROOT", root().to_str().unwrap())]);
    assert!(copied.status.success(), "{copied:?}");

    let template = template("deploy/ci/gitlab.yml");
    let (_, script) = template.split_once("  script:\n").unwrap();
    let lines = script.lines().take_while(|line| line.starts_with("    "));
    let script: Vec<&str> = lines.filter_map(|line| line.trim().strip_prefix("- ")).collect();
    let variables = [
        ("TICKETCD_REPOSITORY", source.to_str().unwrap()),
        ("TICKETCD_REF", "HEAD"),
        ("SCENARIO", "quickstart"),
        ("FLAGS", "--seed 5 --set load.duration=2s --set fault=[] --set objective=[]"),
        ("TICKETCD_OUT", "out"),
        ("TICKETCD_ETCD", "bin/etcd"),
        // The image sets it.
        ("RUST_VERSION", "1.95.7"),
    ];
    let output = job.shell(&script.join("\n"), &variables);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(job.at("out/junit.xml").exists());
    assert!(fs::read_to_string(job.at("builds")).unwrap().starts_with("toolchain 1.95.7: "), "rustup has nothing to download");
    // With the tool in the cache, the next job builds nothing.
    fs::remove_dir_all(job.at("out")).unwrap();
    let again = job.shell(&script.join("\n"), &variables);
    assert_eq!((again.status.code(), job.builds()), (Some(0), 1), "{again:?}");
}

/// Runs a shell command under `tools/must-pass`, in an empty directory. Returns the exit code, and the numbers of attempts and of
/// logged retries.
fn must_pass(command: &str) -> (Option<i32>, usize, usize) {
    let directory = tempfile::tempdir().unwrap();
    // The tool calls this as `sh rerun FIRST_TRY`.
    fs::write(directory.path().join("rerun"), "[ $1 != out/hopeless-first-try ]").unwrap();
    let log = directory.path().join("retries");
    let mut tool = Command::new(root().join("tools/must-pass"));
    tool.args(["out", "sh", "-c", &format!("echo attempt; {command}")]).env("RETRY_LOG", &log).current_dir(&directory);
    let output = tool.output().unwrap();
    let retries = fs::read_to_string(log).unwrap_or_default();
    assert!(String::from_utf8_lossy(&output.stderr).starts_with(&retries), "{output:?}");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).lines().count(), retries.lines().count())
}

#[test]
fn a_run_on_a_release_gets_a_second_attempt_only_if_the_machine_was_too_busy() {
    let (busy, idle_fault) = ("give the run more time or a less busy machine", "Fault 1 affected nothing");
    // The reasons of the first attempt, the exit codes of both attempts and of the tool, and the number of attempts.
    for (reasons, first, second, code, attempts) in [
        (&[][..], 0, 1, 0, 1),
        (&[busy], 1, 0, 1, 1),
        (&[], 6, 0, 6, 1),
        (&["The check `replicas` is inconclusive"], 2, 0, 2, 1),
        (&[idle_fault], 4, 0, 4, 1),
        (&[busy, idle_fault], 4, 0, 4, 1),
        (&[busy], 4, 0, 0, 2),
        (&[busy], 4, 4, 4, 2),
    ] {
        let result = serde_json::json!({ "reasons": reasons });
        let run = format!("mkdir out 2>/dev/null || exit {second}; echo '{result:#}' >out/result.json; exit {first}");
        assert_eq!(must_pass(&run), (Some(code), attempts, attempts - 1), "{reasons:?}: {first}, then {second}");
    }
}

#[test]
fn a_suite_gets_no_second_attempt_and_may_repeat_only_a_few_runs() {
    // The runs that the suite has repeated, its exit code, and that of the tool.
    for (repeated, exit, code) in [("", 0, 0), ("a", 4, 4), ("a b", 0, 0), ("a b c", 0, 1), ("hopeless", 0, 1)] {
        let suite = format!("mkdir out; : >out/matrix.json; for run in {repeated}; do mkdir out/$run-first-try; done; exit {exit}");
        assert_eq!(must_pass(&suite), (Some(code), 1, repeated.split_whitespace().count()), "{repeated}");
    }
}

/// A test program whose tests behave as their names say.
const TEST_PROGRAM: &str = r#"#!/bin/sh
[ -z "$LISTS_NOTHING" ] || exit 0
[ "$1" != --list ] || exec printf '%s: test\n' passes skips fails hangs retries starves accuses both varies
case $2 in
skips) echo 'SKIPPED skips: it needs Go.' ;;
fails) echo 'the assertion' && exit 101 ;;
starves | varies) printf 'thread panicked at x\nENVIRONMENT busy\n' && ! mkdir once ;;
accuses) printf 'thread panicked at x\nleft: 51, right: 50\n' && ! mkdir once ;;
both) printf 'thread panicked at x\n%s\n' 'ENVIRONMENT busy' 'left: 51, right: 50' && ! mkdir once ;;
hangs) exec sleep 600 ;;
retries) printf 'RETRY %s\n' first second ;;
esac
"#;

const STAGES: &str = "fake::fails bad 60
fake::hangs stuck 1 alone
fake::retries flaky 60
fake::starves crowded 60
fake::accuses unsound 60
fake::both mixed 60
fake::varies quick 60
* good 60
";

/// A cargo that has built that program.
const BUILT_CARGO: &str = r#"#!/bin/sh
printf '%s\t%s\n' "$PWD" "$PWD/fake-0123"
"#;

/// The exit code and the output of `tools/run-tests` on some stages of that program.
fn run_stages(stages: &str) -> (Option<i32>, String) {
    let output = run_tool(stages, "");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

fn run_tool(stages: &str, lists_nothing: &str) -> std::process::Output {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    // Another process writes them: a child of this one could inherit an open file, which then cannot be executed.
    let install = r#"printf %s "$1" >fake-0123 && printf %s "$2" >cargo && chmod +x *"#;
    assert!(Command::new("sh").args(["-c", install, "sh", TEST_PROGRAM, BUILT_CARGO]).current_dir(&directory).status().unwrap().success());
    fs::write(at("stages"), STAGES).unwrap();
    let mut tool = Command::new(root().join("tools/run-tests"));
    tool.arg(stages).env("CARGO", at("cargo")).env("TEST_STAGES", at("stages")).env_remove("TEST_FILTER");
    // These retries must not count as those of the CI run that this test is part of.
    tool.env("RETRY_LOG", at("retries"));
    let output = tool.env("LISTS_NOTHING", lists_nothing).current_dir(&directory).output().unwrap();
    let logged = fs::read_to_string(at("retries")).unwrap_or_default().lines().count();
    assert!(!lists_nothing.is_empty() || String::from_utf8_lossy(&output.stdout).contains(&format!("skipped, {logged} retr")));
    output
}

#[test]
fn a_test_program_that_lists_no_tests_is_an_error() {
    let output = run_tool("good", "yes");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && printed.contains("fake-0123 lists no tests"), "{printed}");
}

#[test]
fn a_stage_fails_for_a_failed_test_for_one_that_hangs_and_without_any() {
    for (stages, code, part, counts) in [
        ("good", 0, "SKIPPED skips: it needs Go.", "1 passed, 0 failed, 1 skipped, 0 retries"),
        ("flaky", 0, "RETRY fake::retries: second", "1 passed, 0 failed, 0 skipped, 2 retries"),
        ("good,bad", 1, "the assertion", "1 passed, 1 failed, 1 skipped, 0 retries"),
        // Each of these four fails only the first time.
        ("crowded", 0, "FLAKY", "1 passed, 0 failed, 0 skipped, 1 retry"),
        ("unsound", 1, "FAIL", "0 passed, 1 failed, 0 skipped, 0 retries"),
        ("mixed", 1, "FAIL", "0 passed, 1 failed, 0 skipped, 0 retries"),
        ("quick", 1, "FAIL", "0 passed, 1 failed, 0 skipped, 0 retries"),
        ("stuck", 1, "TIMEOUT", "0 passed, 1 failed, 0 skipped, 0 retries"),
        ("misspelt", 1, "", "0 passed, 0 failed, 0 skipped, 0 retries"),
    ] {
        let (exit, printed) = run_stages(stages);
        assert_eq!((exit, printed.lines().last()), (Some(code), Some(counts)), "{stages}: {printed}");
        assert!(printed.contains(part), "{stages}: {printed}");
    }
}

#[test]
fn a_missing_prerequisite_is_a_visible_skip_and_in_ci_a_failure() {
    let test = "seeded_bugs::leases_that_never_expire_are_detected";
    let without_go = |ci: &str| {
        let mut tests = Command::new(std::env::current_exe().unwrap());
        tests.args(["--exact", test, "--test-threads=2"]).env("PATH", "/nonexistent").env("CI", ci).output().unwrap()
    };
    let skipped = without_go("");
    let printed = String::from_utf8_lossy(&skipped.stderr);
    assert!(skipped.status.success() && printed.contains(&format!("SKIPPED {test}: it needs Go")), "{printed}");
    assert!(!without_go("true").status.success());
}
