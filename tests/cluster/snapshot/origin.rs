//! The user's own cluster, whose snapshots and data directories the tests begin with.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_testbed::release::EtcdBinary;
use ticketcd_testbed::testbed::local::{self, LocalOptions};
use ticketcd_testbed::testbed::{Route, Testbed};

use crate::support::{Until, eventually, find_check, local_options, ticketcd, unwrapped};

pub const PATIENCE: Duration = Duration::from_secs(60);
pub const M1: MemberIndex = MemberIndex(0);

/// Enough for every check to have something to judge.
pub const ENOUGH_OPERATIONS: Until<'_> = Until::Operations(200);

pub struct Origin {
    pub testbed: Testbed,
    /// Of its first member.
    pub client: etcd_client::Client,
    directory: TempDir,
}

impl Origin {
    pub async fn start(etcd: &EtcdBinary, members: u8, flags: &[&str]) -> Self {
        let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
        let mut options = LocalOptions { etcd: etcd.clone().into(), ..local_options(directory.path(), members) };
        options.cluster.flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        let testbed = local::start(options, Sink::discarding()).await.unwrap();
        testbed.await_healthy(PATIENCE).await.unwrap();
        let access = testbed.access(M1, Route::Harness).unwrap();
        let client = ticketcd_client::etcd::client::open(&access.endpoint, &access.security).await.unwrap();
        let origin = Self { testbed, client, directory };
        origin.await_version(etcd).await;
        origin
    }

    /// The data names its release only when the members have agreed on it.
    async fn await_version(&self, etcd: &EtcdBinary) {
        let access = self.testbed.access(M1, Route::Harness).unwrap();
        eventually("the cluster has its version", async || {
            let versions = ticketcd_client::etcd::cluster_version::read(&access.endpoint, &access.security, PATIENCE).await;
            versions.is_some_and(|versions| versions.are(etcd.version.line()))
        })
        .await;
    }

    /// A path in its directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub async fn put_keys(&mut self, keys: usize, value: &[u8]) {
        for number in 0..keys {
            self.client.put(format!("/registry/{number:05}"), value, None).await.unwrap();
        }
    }

    /// Waits until Raft accepts another change of membership. etcd 3.5 responds to a change before Raft has noted it as applied, and Raft
    /// drops the next change meanwhile, so that its request never gets a response (etcd#15528). A read takes Raft past that point.
    pub async fn finish_membership_change(&mut self) {
        eventually("a linearizable read succeeds", async || self.client.get("any", None).await.is_ok()).await;
    }

    /// What `etcdctl snapshot save` writes.
    pub async fn save(&mut self) -> PathBuf {
        let mut stream = self.client.snapshot().await.unwrap();
        let mut bytes = Vec::new();
        while let Some(part) = stream.message().await.unwrap() {
            bytes.extend_from_slice(part.blob());
        }
        fs::write(self.path("backup"), bytes).unwrap();
        self.path("backup")
    }

    /// Shuts it down, and returns the data directory of its first member.
    pub async fn stop(&self) -> PathBuf {
        // A member that is killed has not written everything to its database yet.
        self.testbed.member(M1).unwrap().terminate(PATIENCE).await.unwrap();
        self.testbed.stop().await;
        self.path("m1/data")
    }
}

/// How a command ended.
pub struct Outcome {
    pub code: Option<i32>,
    pub result: Value,
    /// Its standard error, in one line.
    pub printed: String,
    pub has_run_directory: bool,
}

impl Outcome {
    /// Runs this program with `--json`.
    pub fn of(arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("run");
        let output = ticketcd(arguments).args(&["--json", "--out"]).arg(&out).run();
        let result = serde_json::from_str(&output.stdout).unwrap_or_default();
        Self { code: output.code, result, printed: unwrapped(&output.stderr), has_run_directory: out.exists() }
    }

    /// A short run of one member that begins with a snapshot.
    pub fn of_run(etcd: &EtcdBinary, snapshot: &Path, settings: &[&str]) -> Self {
        Self::of_run_until(ENOUGH_OPERATIONS, etcd, snapshot, settings)
    }

    /// The same with another end of the load.
    pub fn of_run_until(end: Until<'_>, etcd: &EtcdBinary, snapshot: &Path, settings: &[&str]) -> Self {
        let snapshot = format!("cluster.snapshot={:?}", snapshot.to_str().unwrap());
        let small = ["cluster.members=1", "load.warm_up=0s", "load.buyers=2", "load.workload.kv.key_space_size=100"];
        let end = end.settings();
        let settings = end.iter().map(String::as_str).chain(small).chain([snapshot.as_str()]).chain(settings.iter().copied());
        let settings = settings.flat_map(|setting| ["--set", setting]);
        Self::of(&["run", "kv", "--etcd", etcd.path.to_str().unwrap()].into_iter().chain(settings).collect::<Vec<_>>())
    }

    /// A small rehearsal that begins with a snapshot.
    pub fn of_rehearsal(from: &EtcdBinary, to: &EtcdBinary, snapshot: &Path, members: u8) -> Self {
        let [from, to, snapshot] = [&from.path, &to.path, snapshot].map(|path: &Path| path.to_str().unwrap());
        let members = format!("cluster.members={members}");
        let small = ["--set", &members, "--set", "dataset.users=50", "--set", "dataset.events=5"];
        Self::of(&[&["rehearse", "--from", from, "--to", to, "--snapshot", snapshot], &small[..]].concat())
    }

    /// Asserts a pass, and returns the evidence of the check of the snapshot.
    #[track_caller]
    pub fn passed(&self) -> &Value {
        assert_eq!(self.code, Some(0), "{} {}", self.result["reasons"], self.printed);
        &find_check(&self.result, "snapshot")["evidence"]
    }

    #[track_caller]
    pub fn assert_notes(&self, text: &str) {
        assert!(self.result["notes"].to_string().contains(text), "{}", self.result["notes"]);
    }

    /// Asserts that nothing was started, for this reason.
    #[track_caller]
    pub fn assert_rejected(&self, reason: &str) {
        assert!(self.code == Some(64) && !self.has_run_directory && self.printed.contains(reason), "{:?}: {}", self.code, self.printed);
    }
}

/// Every file at or below a path, with its content.
pub fn contents(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    if path.is_file() {
        return [(path.to_owned(), fs::read(path).unwrap())].into();
    }
    fs::read_dir(path).unwrap().flat_map(|entry| contents(&entry.unwrap().path())).collect()
}

/// A gzip stream of these bytes.
pub fn gzip(mut bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::copy(&mut bytes, &mut encoder).unwrap();
    encoder.finish().unwrap()
}

/// A tar file of a directory.
pub fn tar(directory: &Path) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    tar.append_dir_all("var/lib/etcd", directory).unwrap();
    tar.into_inner().unwrap()
}

/// A zip file with these names and contents.
pub fn zip(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut zip = rawzip::ZipArchiveWriter::new(&mut bytes);
    for (name, mut content) in files.iter().copied() {
        let (mut entry, config) = zip.new_file(name).compression_method(rawzip::CompressionMethod::DEFLATE).start().unwrap();
        let mut writer = config.wrap(flate2::write::DeflateEncoder::new(&mut entry, flate2::Compression::fast()));
        std::io::copy(&mut content, &mut writer).unwrap();
        let (encoder, descriptor) = writer.finish().unwrap();
        encoder.finish().unwrap();
        entry.finish(descriptor).unwrap();
    }
    zip.finish().unwrap();
    bytes
}
