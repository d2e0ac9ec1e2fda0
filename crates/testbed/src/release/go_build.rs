//! Building etcd with Go, from its module proxy or wherever Go is configured to take modules from.
//!
//! `go install` refuses etcd's server because of its replace directives, so a module of a few lines is built whose `main` is etcd's. Go
//! verifies what it downloads against its checksum database.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use ticketcd_base::terminal::note;
use tokio_util::sync::CancellationToken;

use super::error::FetchError;
use super::process::{Output, count_lines, run};
use super::{Environment, Version};

/// The module of the server. Its first release is 3.5.0.
const SERVER: &str = "go.etcd.io/etcd/server/v3";
/// The module that knows the version.
const API: &str = "go.etcd.io/etcd/api/v3";
/// What the modules that are in etcd's repository begin with.
const OF_REPOSITORY: &str = "go.etcd.io/etcd/";
pub(super) const OLDEST: Version = Version::new(3, 5, 0);
const MAIN: &str = r#"package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
"#;
/// The module of the tool for snapshots, and a program with the two commands that are used of it.
const ETCDUTL: &str = "go.etcd.io/etcd/etcdutl/v3";
const ETCDUTL_MAIN: &str = r#"package main

import (
	"os"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/etcdutl/v3/etcdutl"
)

func main() {
	root := &cobra.Command{Use: "etcdutl", SilenceUsage: true}
	root.AddCommand(etcdutl.NewSnapshotCommand(), etcdutl.NewVersionCommand())
	if root.Execute() != nil {
		os.Exit(1)
	}
}
"#;
/// Longest time for one question to where Go takes modules from: a few kilobytes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Longest time for downloading what etcd is made of.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// Longest time for compiling: two minutes on two idle processors.
const BUILD_TIMEOUT: Duration = Duration::from_secs(3600);
/// How often it is reported how far a build is.
const REPORT_EVERY: Duration = Duration::from_secs(15);
/// How many packages are compiled for etcd, about, when Go has none of them yet.
const PACKAGES: usize = 540;

/// The Go toolchain of this machine, in a module whose `main` is etcd's.
pub(super) struct Go {
    program: PathBuf,
    directory: PathBuf,
    interrupted: CancellationToken,
}

/// A state of etcd's repository.
pub(super) struct Commit {
    /// The version that the source names, with the commit unless it is a release.
    pub(super) version: Version,
    /// The first digits of its hash; none for a release.
    pub(super) hash: Option<String>,
}

/// The first `go` on the search path.
pub(super) fn find_go(environment: &Environment) -> Option<PathBuf> {
    environment.on_path("go").find(|program| program.is_file())
}

impl Go {
    /// Creates the module in a directory.
    pub(super) fn prepare(environment: &Environment, directory: &Path) -> Result<Self, FetchError> {
        let program = find_go(environment).ok_or(FetchError::NoGo)?;
        fs::write(directory.join("go.mod"), "module ticketcd.local/etcd\n\ngo 1.21\n")?;
        fs::write(directory.join("main.go"), MAIN)?;
        Ok(Self { program, directory: directory.to_owned(), interrupted: environment.interrupted.clone() })
    }

    /// The versions that can be built.
    pub(super) fn versions(&self) -> Result<Vec<Version>, FetchError> {
        let listed = self.ask(&["list", "-m", "-versions", SERVER])?;
        Ok(listed.split_whitespace().filter_map(|version| version.parse().ok()).collect())
    }

    /// Builds a release and returns the binary.
    pub(super) fn build(&self, version: &Version) -> Result<PathBuf, FetchError> {
        let server = format!("{SERVER}@v{version}");
        // A small question first: a place that does not have the version, or does not respond, is noticed at once.
        self.ask(&["list", "-m", &server])?;
        note(format_args!("no prebuilt binary of etcd {version}: building it with Go, which takes some minutes …"));
        self.download(&[server])?;
        if version.pre_release.is_some() {
            self.download_siblings(&format!("v{version}"))?;
        }
        self.compile("")
    }

    /// Builds the tool for snapshots and returns it: the newest of the release's line, which all of that line can read.
    pub(super) fn build_etcdutl(&self, version: &Version) -> Result<PathBuf, FetchError> {
        fs::write(self.directory.join("main.go"), ETCDUTL_MAIN)?;
        self.download(&[format!("{ETCDUTL}@v{}", version.line())])?;
        self.compile("")
    }

    /// Which commit a branch or the beginning of a hash names now, and what version it is.
    pub(super) fn commit(&self, revision: &str) -> Result<Commit, FetchError> {
        let found = self.ask(&["list", "-m", "-f", "{{.Version}}", &format!("{SERVER}@{revision}")])?;
        let found = found.trim();
        // A commit that was released is called by its release.
        if let Ok(version @ Version { pre_release: None, .. }) = found.parse() {
            return Ok(Commit { version, hash: None });
        }
        let no_commit = || FetchError::NoCommit(found.to_owned());
        let hash = found.rsplit('-').next().filter(|hash| is_hash(hash)).ok_or_else(no_commit)?;
        let source = self.ask(&["mod", "download", "-json", &format!("{API}@{hash}")])?;
        let source: serde_json::Value = serde_json::from_str(&source).map_err(|_| no_commit())?;
        let directory = Path::new(source["Dir"].as_str().ok_or_else(no_commit)?);
        let source = fs::read_to_string(directory.join("version/version.go"))?;
        let version = version_in(&source).ok_or_else(no_commit)?;
        Ok(Commit { version: version.of_commit(hash), hash: Some(hash.to_owned()) })
    }

    /// Builds a commit that is no release and returns the binary.
    pub(super) fn build_commit(&self, version: &Version, hash: &str) -> Result<PathBuf, FetchError> {
        note(format_args!("building etcd {version} with Go, which takes some minutes …"));
        self.download(&[format!("{SERVER}@{hash}")])?;
        self.download_siblings(hash)?;
        // A release knows its version, but nobody tells a commit's build which commit it is.
        self.compile(&format!(" -X {API}/version.Version={version} -X {API}/version.GitSHA={hash}"))
    }

    /// Takes the other modules of etcd's repository from the same commit or tag. They replace each other there, so that anything but a release
    /// names versions of them that are older than itself.
    fn download_siblings(&self, revision: &str) -> Result<(), FetchError> {
        let modules = self.ask(&["list", "-m", "-f", "{{.Path}}", "all"])?;
        let of_repository = modules.lines().filter(|path| path.starts_with(OF_REPOSITORY)).map(|path| format!("{path}@{revision}"));
        self.download(&of_repository.collect::<Vec<_>>())
    }

    /// Runs `go` and returns its output. Now and then it reports the `progress`, by the number of lines on Go's standard error.
    fn run(&self, arguments: &[&str], limit: Duration, progress: Option<fn(usize) -> String>) -> Result<String, FetchError> {
        let mut command = Command::new(&self.program);
        command.current_dir(&self.directory).args(arguments);
        // Independent of the workspace that this directory may be in.
        command.env("GO111MODULE", "on").env("GOWORK", "off").env("CGO_ENABLED", "0").env("GOTMPDIR", &self.directory);
        let started = Instant::now();
        let mut reported = started;
        let output = run(&mut command, limit, &mut |stderr| {
            if let Some(progress) = progress.filter(|_| reported.elapsed() >= REPORT_EVERY) {
                reported = Instant::now();
                note(format_args!("  {} · {} s", progress(count_lines(stderr)), started.elapsed().as_secs()));
            }
            !self.interrupted.is_cancelled()
        })?;
        if output.status.success() { Ok(output.stdout) } else { Err(FetchError::GoFailed(reason(&output))) }
    }

    fn ask(&self, arguments: &[&str]) -> Result<String, FetchError> {
        self.run(arguments, RESPONSE_TIMEOUT, None)
    }

    fn download(&self, modules: &[String]) -> Result<(), FetchError> {
        let arguments: Vec<_> = ["get"].into_iter().chain(modules.iter().map(String::as_str)).collect();
        self.run(&arguments, DOWNLOAD_TIMEOUT, Some(|_| "downloading its modules".to_owned())).map(drop)
    }

    fn compile(&self, linker_flags: &str) -> Result<PathBuf, FetchError> {
        let flags = format!("-s -w{linker_flags}");
        let arguments = ["build", "-v", "-mod=mod", "-trimpath", "-buildvcs=false", "-ldflags", &flags, "-o", "built", "."];
        self.run(&arguments, BUILD_TIMEOUT, Some(|lines| format!("compiled {lines} of at most {} packages", PACKAGES.max(lines))))?;
        let binary = self.directory.join("built");
        if binary.is_file() { Ok(binary) } else { Err(FetchError::NothingBuilt) }
    }
}

/// What went wrong, without what Go reports of its work.
fn reason(output: &Output) -> String {
    const WORK: [&str; 4] = ["go: downloading", "go: finding", "go: added", "go: upgraded"];
    let is_work = |line: &&str| WORK.iter().any(|work| line.starts_with(work)) || line.is_empty();
    // The compiler lists packages first, and errors after them.
    let text = output.stderr.lines().map(str::trim).filter(|line| !is_work(line)).tail(3).join("; ");
    if text.is_empty() { output.status.to_string() } else { text.trim_start_matches("go: ").to_owned() }
}

pub(super) fn is_hash(text: &str) -> bool {
    text.len() >= 7 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The version that the source of etcd's module `api` names.
fn version_in(source: &str) -> Option<Version> {
    let assigned = |line: &str| line.trim().strip_prefix("Version")?.trim_start().strip_prefix('=')?.trim().trim_matches('"').parse().ok();
    source.lines().find_map(assigned)
}

#[cfg(test)]
mod tests {
    use super::version_in;

    #[test]
    fn the_source_names_its_version() {
        let source = "var (\n\t// MinClusterVersion is the min\n\tMinClusterVersion = \"3.0.0\"\n\tVersion           = \"3.8.0-alpha.0\"\n\tAPIVersion = \"x\"\n";
        assert_eq!(version_in(source).unwrap().to_string(), "3.8.0-alpha.0");
        assert_eq!(version_in(source).unwrap().of_commit("0123456789ab").to_string(), "3.8.0-alpha.0.0123456789ab");
        assert_eq!(version_in("package version"), None);
    }
}
