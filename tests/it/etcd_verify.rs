//! `ticketcd etcd verify`: what is in the cache, by its SHA-256.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

fn verify(cache: &Path, arguments: &[&str]) -> Output {
    let verify = ["etcd", "verify"];
    Command::new(env!("CARGO_BIN_EXE_ticketcd")).args(verify).args(arguments).env("TICKETCD_CACHE", cache).output().unwrap()
}

#[test]
fn cached_binaries_are_verified_and_none_is_started() {
    let root = tempfile::tempdir().unwrap();
    let cache = root.path();
    assert_eq!(verify(cache, &[]).status.code(), Some(6), "the cache is empty");
    assert_eq!(verify(cache, &["3.5.30"]).status.code(), Some(6), "it is not there");
    assert_eq!(verify(cache, &["new"]).status.code(), Some(64));

    let directory = cache.join("etcd/3.5.30");
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("etcd"), "abc").unwrap();
    // What the restore of a snapshot leaves for an etcd that is not in the cache.
    fs::create_dir(cache.join("etcd/3.6.18")).unwrap();
    fs::write(cache.join("etcd/3.6.18/etcdutl"), "").unwrap();
    let unknown = verify(cache, &[]);
    assert_eq!(unknown.status.code(), Some(2));
    assert!(String::from_utf8(unknown.stdout).unwrap().contains("unknown: not installed by ticketcd"));

    let sha256 = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    fs::write(directory.join("installed.json"), format!(r#"{{"source":"debian","sha256":"{sha256}"}}"#)).unwrap();
    let installed = verify(cache, &["3.5.30", "--json"]);
    assert_eq!(installed.status.code(), Some(0));
    let json: serde_json::Value = serde_json::from_slice(&installed.stdout).unwrap();
    assert_eq!((&json[0]["state"], &json[0]["sha256"], &json[0]["version"]), (&"as_installed".into(), &sha256.into(), &"3.5.30".into()));

    fs::write(directory.join("etcd"), "abd").unwrap();
    let changed = verify(cache, &[]);
    assert_eq!(changed.status.code(), Some(1));
    assert!(String::from_utf8(changed.stderr).unwrap().contains("was changed after it was installed"));
}
