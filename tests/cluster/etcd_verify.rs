//! `ticketcd etcd verify`: what is in the cache, by its SHA-256.

use std::fs;
use std::path::Path;

use crate::support::{Output, ticketcd};

fn verify(cache: &Path, arguments: &[&str]) -> Output {
    ticketcd(&["etcd", "verify"]).args(arguments).env("TICKETCD_CACHE", cache).run()
}

#[test]
fn cached_binaries_are_verified_and_none_is_started() {
    let root = tempfile::tempdir().unwrap();
    let cache = root.path();
    assert_eq!(verify(cache, &[]).code, Some(6), "the cache is empty");
    assert_eq!(verify(cache, &["3.5.30"]).code, Some(6), "it is not there");
    verify(cache, &["new"]).expect_code(64);

    let directory = cache.join("etcd/3.5.30");
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("etcd"), "abc").unwrap();
    // What the restore of a snapshot leaves for an etcd that is not in the cache.
    fs::create_dir(cache.join("etcd/3.6.18")).unwrap();
    fs::write(cache.join("etcd/3.6.18/etcdutl"), "").unwrap();
    verify(cache, &[]).expect_code(2).expect_stdout("unknown: not installed by ticketcd");

    let sha256 = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    fs::write(directory.join("installed.json"), format!(r#"{{"source":"debian","sha256":"{sha256}"}}"#)).unwrap();
    let installed = verify(cache, &["3.5.30", "--json"]);
    installed.expect_code(0);
    let json = installed.json();
    assert_eq!((&json[0]["state"], &json[0]["sha256"], &json[0]["version"]), (&"as_installed".into(), &sha256.into(), &"3.5.30".into()));

    fs::write(directory.join("etcd"), "abd").unwrap();
    verify(cache, &[]).expect_code(1).expect_stderr("was changed after it was installed");
}
