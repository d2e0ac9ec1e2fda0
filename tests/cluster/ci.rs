//! What CI systems run: the steps of the GitHub action and of the GitLab template, in a plain shell, from another repository.
//!
//! One thing is not as in CI: the program is not compiled. A `cargo` that is first on the path installs the one that is tested.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use crate::support::{Until, etcd_binary, ticketcd_binary};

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
    let output = job.action("quickstart", "--budget 60s\n--seed 5\n", "./bin/etcd");
    let text = format!("{}\n{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{text}");
    assert!(text.starts_with("## quickstart: pass"), "{text}");
    for file in ["report.html", "junit.xml", "summary.md", "result.json"] {
        assert!(job.at("out").join(file).exists(), "{file}");
    }
    let scenario = fs::read_to_string(job.at("out/scenario.toml")).unwrap();
    assert!(scenario.contains("/bin/etcd"), "{scenario}");
    assert!(text.contains("seed 5"), "{text}");
    // A second run never writes into the directory of the first, and builds nothing again.
    let again = job.action("quickstart", "", "latest");
    assert_eq!(again.status.code(), Some(64), "{}", String::from_utf8_lossy(&again.stderr));
    assert_eq!(job.builds(), 1);
}

/// Serves a directory on loopback until it is dropped.
struct Server(Child);

impl Server {
    /// Also returns its URL.
    fn start(directory: &Path) -> (Self, String) {
        let mut python = Command::new("python3");
        python.args(["-u", "-m", "http.server", "0", "--bind", "127.0.0.1"]).current_dir(directory);
        let mut server = Self(python.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap());
        let greeting = BufReader::new(server.0.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
        let url = greeting.split(['(', ')']).nth(1).unwrap().to_owned();
        (server, url)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn the_action_takes_a_sound_archive_and_compiles_only_without_one() {
    let job = Job::new();
    // The development build takes long to compress, and `distribution` packs it already.
    let launcher = job.at("launcher");
    fs::write(&launcher, format!("#!/bin/sh\nexec '{}' \"$@\"\n", ticketcd_binary().display())).unwrap();
    fs::set_permissions(&launcher, fs::Permissions::from_mode(0o755)).unwrap();
    let packed = Command::new(root().join("deploy/dist.sh")).arg(launcher).arg(job.at("releases/v1")).output().unwrap();
    assert!(packed.status.success(), "{packed:?}");
    let archive = PathBuf::from(String::from_utf8(packed.stdout).unwrap().trim_end());
    let (_server, url) = Server::start(&job.at("releases"));
    let step = commands(&template("deploy/ci/github/action.yml")).remove(1);
    let install = |tag: &str| {
        let _ = fs::remove_dir_all(job.at(".ticketcd"));
        job.shell(&step, &[("TICKETCD_RELEASE_URL", &format!("{url}{tag}")), ("no_proxy", "127.0.0.1")])
    };

    let sound = install("v1");
    assert_eq!((sound.status.code(), job.builds()), (Some(0), 0), "{sound:?}");
    assert!(job.shell("ticketcd-step ci-gate --dry-run", &[("TICKETCD_ETCD", "./bin/etcd")]).status.success());

    // gzip ignores zeros at the end, so only the checksum can tell.
    fs::OpenOptions::new().append(true).open(archive).unwrap().write_all(&[0]).unwrap();
    let changed = install("v1");
    assert_eq!((changed.status.code(), job.builds()), (Some(6), 0), "{changed:?}");
    assert!(String::from_utf8_lossy(&changed.stderr).contains("does not match its checksum"), "{changed:?}");
    assert!(!job.at(".ticketcd/bin/ticketcd").exists());

    let unreleased = install("main");
    assert_eq!((unreleased.status.code(), job.builds()), (Some(0), 1), "{unreleased:?}");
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
fn a_pinned_commit_gets_the_release_of_its_tag_and_each_system_has_its_own_cache() {
    let naming = commands(&template("deploy/ci/github/action.yml")).remove(0);
    let job = Job::new();
    let history = "git init --quiet owner/ticketcd && cd owner/ticketcd && git config user.name t && git config user.email t@localhost
        commit() { git commit --quiet --allow-empty -m next && git rev-parse HEAD; }
        commit && git tag v0 && git tag v0.1.0 && commit && git tag -a -m next v0.2.0 && commit";
    let commits = String::from_utf8(job.shell(history, &[]).stdout).unwrap();
    let [light, annotated, untagged] = commits.lines().collect::<Vec<_>>()[..] else { panic!("{commits}") };
    let output = |name: &str, reference: &str, image: &str| {
        let server = job.directory.path().to_str().unwrap();
        let variables =
            [("GITHUB_SERVER_URL", server), ("ACTION_REPOSITORY", "owner/ticketcd"), ("ACTION_REF", reference), ("ImageOS", image)];
        let named = job.shell(&naming, &variables);
        assert!(named.status.success(), "{named:?}");
        fs::read_to_string(job.at("output")).unwrap().lines().rev().find_map(|line| line.strip_prefix(name)).unwrap().to_owned()
    };
    for (reference, tag) in [("v0.1.0", "v0.1.0"), (light, "v0.1.0"), (annotated, "v0.2.0"), (untagged, "")] {
        assert_eq!(output("release=", reference, "").rsplit("/releases/download/").next(), Some(tag), "{reference}");
    }
    assert_ne!(output("fingerprint=", "v0.1.0", "ubuntu22"), output("fingerprint=", "v0.1.0", "ubuntu24"));
}

#[test]
fn every_action_that_we_use_is_pinned_to_a_commit() {
    let text = template("deploy/ci/github/action.yml") + &template(".github/workflows/release.yml");
    let references: Vec<&str> = text.lines().filter_map(|line| line.split_once("uses: ")?.1.split(['@', ' ']).nth(1)).collect();
    let is_commit = |reference: &&str| reference.len() == 40 && reference.bytes().all(|digit| digit.is_ascii_hexdigit());
    assert!(!references.is_empty() && references.iter().all(is_commit), "{references:?}");
}

#[test]
fn a_release_gets_its_archives_whether_or_not_it_exists_already() {
    let publish = commands(&template(".github/workflows/release.yml")).pop().unwrap();
    let job = Job::new();
    fs::write(job.at("a.tar.gz"), "").unwrap();
    for (exists, expected) in [("true", "release upload v1 --clobber "), ("false", "release create v1 ")] {
        let gh = format!("gh() {{ if [ $2 = view ]; then {exists}; else echo \"$*\"; fi; }}");
        let called = String::from_utf8(job.shell(&format!("{gh}\n{publish}"), &[("GITHUB_REF_NAME", "v1")]).stdout).unwrap();
        assert!(called.starts_with(expected) && called.ends_with("./a.tar.gz SHA256SUMS\n"), "{called}");
    }
}

#[test]
fn the_images_have_the_oldest_rust_that_is_supported_and_build_with_it() {
    for path in ["deploy/Containerfile", "deploy/ci/gitlab.yml", ".github/workflows/release.yml"] {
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
fn a_step_with_a_baseline_is_a_gate() {
    let job = Job::new();
    fs::copy(root().join("docs/examples/gate.toml"), job.at("gate.toml")).unwrap();
    fs::hard_link(job.at("bin/etcd"), job.at("bin/old")).unwrap();
    std::os::unix::fs::symlink(ticketcd_binary(), job.at("tools/ticketcd")).unwrap();
    let step = |arguments: &str, baseline: &str| {
        let command = format!("'{}' {arguments}", root().join("deploy/ci/run.sh").display());
        job.shell(&command, &[("TICKETCD_ETCD", "bin/etcd"), ("TICKETCD_BASELINE", baseline), ("TICKETCD_GATE", "15%")])
    };
    let planned = String::from_utf8(step("gate.toml --dry-run", "bin/old").stdout).unwrap();
    let side = |name: &str| planned.lines().find(|line| line.ends_with(name)).unwrap_or_else(|| panic!("{planned}"));
    assert!(side("  baseline").contains("/bin/old") && side("  candidate").contains("/bin/etcd"), "{planned}");
    let refused = [step("gate.toml", "bin/missing"), step("verify", "bin/old"), step("gate.toml", "")];
    assert_eq!(refused.map(|output| output.status.code()), [Some(6), Some(64), Some(64)]);
}

#[test]
fn each_gitlab_job_has_a_directory_of_its_own() {
    let template = template("deploy/ci/gitlab.yml");
    assert!(template.lines().any(|line| line.trim().starts_with("TICKETCD_OUT:") && line.contains("$CI_JOB_NAME_SLUG")), "{template}");
}

#[test]
#[ignore = "extended"]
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
    let flags = format!("--seed 5 --set objective=[] --set {}", Until::Operations(300).settings().join(" --set "));
    let variables = [
        ("TICKETCD_REPOSITORY", source.to_str().unwrap()),
        ("TICKETCD_REF", "HEAD"),
        ("SCENARIO", "quickstart"),
        ("FLAGS", flags.as_str()),
        ("TICKETCD_OUT", "out"),
        ("TICKETCD_ETCD", "bin/etcd"),
        // The image sets it.
        ("RUST_VERSION", "1.100.7"),
    ];
    let output = job.shell(&script.join("\n"), &variables);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(job.at("out/junit.xml").exists());
    assert!(fs::read_to_string(job.at("builds")).unwrap().starts_with("toolchain 1.100.7: "), "rustup has nothing to download");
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
fn a_run_on_a_release_gets_no_second_attempt() {
    for code in [0, 1, 2, 4, 6] {
        assert_eq!(must_pass(&format!("exit {code}")), (Some(code), 1, 0));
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

#[test]
fn a_missing_prerequisite_fails_the_test() {
    let mut tests = Command::new(std::env::current_exe().unwrap());
    tests.args(["--exact", "seeded_bugs::leases_that_never_expire_are_detected", "--nocapture"]).env("PATH", "/nonexistent");
    let output = tests.output().unwrap();
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("this test needs Go"), "{output:?}");
}
