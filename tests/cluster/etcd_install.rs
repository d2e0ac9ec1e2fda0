//! `ticketcd etcd install` where no release archive is available. A script stands in for Go: what it builds is a script that reports the
//! version it was asked for. Debian's packages and the wheel are the real ones.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{Output, Prerequisite, Ticketcd, is_alive, require, ticketcd};

/// It notes each build, in a directory beside it, and knows three releases and a branch.
const GO: &str = r#"#!/bin/sh
here=${0%/*}
case "$*" in
*-versions*) echo "go.etcd.io/etcd/server/v3 v3.6.17 v3.7.0-rc.1 v3.7.90 v3.7.91" ;;
*@main*) echo "v3.8.0-alpha.0.0.20261101000000-0123456789ab" ;;
"mod download"*) echo "{\"Dir\": \"$here\"}" ;;
"get "*) echo "${2##*@v}" > version ;;
"list -m -f "*) echo "go.etcd.io/etcd/api/v3" ;;
build*)
    echo $$ >> "$here/builds"
    [ -e "$here/slow" ] && exec /bin/sleep 600
    read -r version < version
    [ -e "$here/broken-$version" ] && exit 1
    all=$*
    case "$all" in *Version=*) version=${all##*Version=}; version=${version%% *} ;; esac
    printf '#!/bin/sh\necho etcd Version: %s\necho Git SHA: abc\necho Go Version: go1.26\n' "$version" > built
    /bin/chmod 755 built
    ;;
esac
"#;

struct Machine {
    root: tempfile::TempDir,
}

impl Machine {
    /// One on which nothing can be downloaded: its source of archives is refused before any connection, and there are no other programs.
    fn new(go: bool) -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("bin/version")).unwrap();
        fs::write(root.path().join("bin/version/version.go"), "var Version = \"3.8.0-alpha.0\"\nVersion = \"3.8.0-alpha.0\"\n").unwrap();
        if go {
            let path = root.path().join("bin/go");
            fs::write(&path, GO).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        Self { root }
    }

    fn install(&self, what: &str) -> Ticketcd {
        self.run(&["etcd", "install", what])
    }

    fn run(&self, arguments: &[&str]) -> Ticketcd {
        ticketcd(arguments)
            .env("TICKETCD_CACHE", self.cache())
            .env("TICKETCD_ETCD_BASE_URL", "ftp://nowhere.invalid")
            .env("PATH", self.root.path().join("bin"))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
    }

    /// Puts a program of the real machine on its PATH.
    fn provide(&self, program: &str) {
        let path = self.root.path().join("bin").join(program);
        fs::write(&path, format!("#!/bin/sh\nPATH='{}' exec {program} \"$@\"\n", std::env::var("PATH").unwrap())).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// What `etcd verify` prints.
    fn verified(&self, version: &str) -> String {
        ticketcd(&["etcd", "verify", version]).env("TICKETCD_CACHE", self.cache()).env("COLUMNS", "200").run().stdout
    }

    fn cache(&self) -> PathBuf {
        self.root.path().join("cache")
    }

    /// The process of each build.
    fn builds(&self) -> Vec<u32> {
        let noted = fs::read_to_string(self.root.path().join("bin/builds")).unwrap_or_default();
        noted.lines().map(|line| line.parse().unwrap()).collect()
    }

    /// The directories in the cache.
    fn cached(&self) -> Vec<String> {
        let entries = fs::read_dir(self.cache().join("etcd")).unwrap().map(|entry| entry.unwrap());
        let directories = entries.filter(|entry| entry.path().is_dir());
        let mut names: Vec<_> = directories.map(|entry| entry.file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }
}

fn installed(output: &Output) -> PathBuf {
    output.expect_code(0);
    Path::new(output.stdout.trim()).to_owned()
}

#[test]
fn the_newest_release_of_a_line_is_built_once_however_many_ask_for_it() {
    let machine = Machine::new(true);
    let asked: Vec<_> = (0..3).map(|_| machine.install("3.7").spawn()).collect();
    for child in asked {
        let path = installed(&child.finish());
        assert_eq!(path, machine.cache().join("etcd/3.7.91/etcd"));
    }
    assert_eq!((machine.builds().len(), machine.cached()), (1, vec!["3.7.91".to_owned()]));
    assert!(machine.verified("3.7.91").contains("as installed (built with Go)"));
}

#[test]
fn a_branch_is_built_under_the_version_of_its_commit() {
    let machine = Machine::new(true);
    for _ in 0..2 {
        let path = installed(&machine.install("main").run());
        assert_eq!(path, machine.cache().join("etcd/3.8.0-alpha.0.0123456789ab/etcd"));
    }
    assert_eq!(machine.builds().len(), 1, "the commit is there already");
}

#[test]
fn an_interrupted_build_leaves_nothing() {
    let machine = Machine::new(true);
    fs::write(machine.root.path().join("bin/slow"), "").unwrap();
    let child = machine.install("3.6.17").spawn();
    let deadline = Instant::now() + Duration::from_secs(60);
    while machine.builds().is_empty() {
        assert!(Instant::now() < deadline, "no build began");
        std::thread::sleep(Duration::from_millis(10));
    }
    kill(Pid::from_raw(i32::try_from(child.id()).unwrap()), Signal::SIGINT).unwrap();
    child.finish().expect_code(130);
    assert_eq!((machine.cached(), is_alive(machine.builds()[0])), (vec![], false));
}

#[test]
fn ctrl_c_ends_a_download_whichever_command_began_it() {
    let machine = Machine::new(true);
    installed(&machine.install("3.6.17").run());
    // The second `latest` shows that the first did not count as a failed attempt.
    for command in [["etcd", "install", "latest"], ["etcd", "install", "latest"], ["cluster", "up", "--etcd=3.6.16"]] {
        let mirror = TcpListener::bind("127.0.0.1:0").unwrap();
        mirror.set_nonblocking(true).unwrap();
        let url = format!("http://{}", mirror.local_addr().unwrap());
        let child = machine.run(&command).env("TICKETCD_ETCD_BASE_URL", url).env("no_proxy", "127.0.0.1").spawn();
        let mut requests = (0..6_000).map(|_| mirror.accept().inspect_err(|_| std::thread::sleep(Duration::from_millis(10))));
        let _unanswered = requests.find_map(Result::ok).expect("no download began");
        kill(Pid::from_raw(i32::try_from(child.id()).unwrap()), Signal::SIGINT).unwrap();
        let output = child.finish();
        assert!(output.code == Some(130) && !output.stderr.contains("trying again"), "{output}");
    }
    assert_eq!(machine.builds().len(), 1);
}

#[test]
fn a_fallback_to_an_older_release_says_why_and_is_not_called_latest() {
    let machine = Machine::new(true);
    let older = installed(&machine.install("3.6.17").run());
    for reason in ["ftp://nowhere.invalid", "an attempt failed within the last day"] {
        let output = machine.install("latest").run();
        assert_eq!(installed(&output), older);
        let text = output.unwrapped();
        assert!(text.contains("using the older etcd 3.6.17, because") && text.contains(reason), "{output}");
        assert!(!output.stderr.contains("latest"), "{output}");
    }
    fs::write(machine.root.path().join("bin/broken-3.7.91"), "").unwrap();
    let output = machine.install("3.7").run();
    output.expect_code(0).expect_stderr("etcd 3.7.91 is not available").expect_stderr("Using the older etcd 3.7.90 instead.");
}

#[test]
fn latest_never_starts_a_build_and_without_go_the_error_names_it() {
    let machine = Machine::new(true);
    let latest = machine.install("latest").run();
    assert_eq!((latest.code, machine.builds().len()), (Some(6), 0));
    Machine::new(false).install("3.7.4").run().expect_code(6).expect_stderr("Go: go is not on the PATH");
}

#[test]
#[ignore = "extended"]
fn debians_tools_are_kept_beside_its_etcd() {
    require(Prerequisite::Debian);
    let machine = Machine::new(true);
    let path = format!("{}:{}", machine.root.path().join("bin").display(), std::env::var("PATH").unwrap());
    let etcd = installed(&machine.install("3.5.16").env("PATH", path).run());
    assert!(machine.verified("3.5.16").contains("Debian package") && machine.builds().is_empty());
    for tool in ["etcdutl", "etcdctl"] {
        let output = Command::new(etcd.with_file_name(tool)).arg("version").output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(&format!("{tool} version: 3.5.16")), "{output:?}");
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
fn a_third_partys_copy_is_the_last_resort_and_is_named() {
    require(Prerequisite::Pip);
    for (has_go, source) in [(true, "built with Go"), (false, "third party's copy")] {
        let machine = Machine::new(has_go);
        machine.provide("python3");
        let output = machine.install("3.5.1").run();
        installed(&output);
        assert_eq!(output.stderr.contains("is a third party's copy"), !has_go, "{output}");
        assert!(machine.verified("3.5.1").contains(source), "{}", machine.verified("3.5.1"));
    }
}
