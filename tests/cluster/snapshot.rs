//! Clusters that begin with a snapshot.

mod data_directory;
pub mod origin;

use std::fs;

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, PutOptions, UserAddOptions};
use ticketcd_testbed::snapshot::{Destination, Snapshot};

use crate::crash_points::LIGHT_LOAD;
use crate::support::{Prerequisite, Until, etcd, find_check, newest_of_line, read_json, require, restoring, ticketcd};
use origin::{ENOUGH_OPERATIONS, Origin, Outcome, contents, gzip, zip};

/// Requires the tool that restores a snapshot for the default etcd.
fn require_etcdutl() {
    restoring(etcd().version.minor);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_on_a_members_database_leaves_its_keys_as_they_were() {
    const KEYS: usize = 2_500;
    require_etcdutl();
    let mut origin = Origin::start(&etcd(), 1, &["--unsafe-no-fsync"]).await;
    origin.put_keys(KEYS, b"mine").await;
    let database = origin.stop().await.join("member/snap/db");
    let run = Outcome::of_run(&etcd(), &database, &["cluster.members=3"]);
    assert_eq!((&run.passed()["keys"], &run.passed()["readings"]), (&KEYS.into(), &6.into()));
    assert!(run.printed.contains("read 2,500 keys of the snapshot from m3"), "{}", run.printed);
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_points_write_only_below_the_prefix_of_the_run() {
    require_etcdutl();
    require(Prerequisite::Fuse);
    let mut origin = Origin::start(&etcd(), 1, &[]).await;
    origin.put_keys(20, b"mine").await;
    let snapshot = origin.save().await;
    origin.stop().await;
    let crash = |operation| format!("{{at='0s',inject.crash_points={{during='{operation}',time_limit='1ms'}}");
    let faults = format!("fault=[{}}},{},after_previous=true}}]", crash("defragment"), crash("compact"));
    let settings = ["cluster.members=3", &faults];
    let end = Until::FaultsAreOver { operations: 50 };
    let run = Outcome::of_run_until(end, &etcd(), &snapshot, &[&LIGHT_LOAD[..], &settings].concat());
    assert_eq!(run.passed()["keys"], 20);
    assert_eq!(run.result["coverage"]["crash_points"].as_object().unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rerun_asks_for_the_snapshot_unless_an_earlier_build_has_saved_it() {
    require_etcdutl();
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let mut origin = Origin::start(&etcd(), 1, &[]).await;
    origin.put_keys(20, b"mine").await;
    fs::rename(origin.save().await, at("small.db")).unwrap();
    origin.stop().await;
    let settings =
        ["cluster.members=1", "cluster.election_timeout=100ms", "cluster.heartbeat_interval=10ms", "cluster.snapshot='small.db'"];
    ticketcd(&["run", "kv", "--clients", "2", "--out", "small"])
        .set(&settings)
        .until(ENOUGH_OPERATIONS)
        .current_dir(&directory)
        .run()
        .expect_code(0);

    fs::create_dir(at("small/inputs")).unwrap();
    fs::rename(at("small.db"), at("small/inputs/small.db")).unwrap();
    let rerun = || ticketcd(&["rerun", "small", "--json"]).current_dir(&directory).run();
    rerun().expect_code(64).expect_unwrapped("small.db (SHA-256 ");

    let mut inputs = read_json(&at("small/inputs.json"));
    inputs["files"][0]["copy"] = "inputs/small.db".into();
    fs::write(at("small/inputs.json"), inputs.to_string()).unwrap();
    assert_eq!(find_check(&rerun().expect_code(0).json(), "snapshot")["evidence"]["keys"], 20);
    fs::write(at("small/inputs/small.db"), "other").unwrap();
    rerun().expect_code(64).expect_unwrapped("was changed after the run");
    fs::remove_file(at("small/inputs/small.db")).unwrap();
    rerun().expect_code(64).expect_unwrapped("copy the file to the current directory");
    // The edit has made it someone else's run.
    fs::write(at("small.db"), "the user's own data").unwrap();
    rerun().expect_code(64).expect_unwrapped("small.db, which is not the snapshot that the run used");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended"]
async fn a_rerun_recognises_a_snapshot_by_its_hash() {
    require_etcdutl();
    let mut origin = Origin::start(&etcd(), 1, &[]).await;
    origin.put_keys(20, &vec![b'x'; 60_000]).await;
    let snapshot = origin.save().await;
    let database = origin.stop().await.join("member/snap/db");
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let settings = ["cluster.members=1", &format!("cluster.snapshot={snapshot:?}")];
    let run = ticketcd(&["run", "kv", "--clients", "2", "--out", "run"]).until(ENOUGH_OPERATIONS).set(&settings);
    run.current_dir(&directory).run().expect_code(0);
    assert!(!at("run/inputs").exists() && read_json(&at("run/inputs.json"))["files"][0]["sha256"].is_string());

    let rerun = || ticketcd(&["rerun", "run"]).current_dir(&directory).run();
    let supplied = directory.path().join(snapshot.file_name().unwrap());
    fs::rename(&snapshot, at("away")).unwrap();
    rerun().expect_code(64).expect_unwrapped("copy the file to the current directory");
    fs::rename(at("away"), &supplied).unwrap();
    assert!(!rerun().expect_code(0).unwrapped().contains("differs from"));
    fs::copy(database, &supplied).unwrap();
    rerun().expect_code(0).expect_unwrapped("differs from the file that the run used");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended"]
async fn a_compressed_snapshot_is_unpacked_whatever_its_name() {
    require_etcdutl();
    let mut origin = Origin::start(&etcd(), 1, &[]).await;
    origin.put_keys(20, b"mine").await;
    let plain = fs::read(origin.save().await).unwrap();
    origin.stop().await;
    let zipped = zip(&[("cluster.rkestate", b"{}"), ("backup/on-demand-1", &plain)]);
    for (name, bytes) in [("a", gzip(&plain)), ("b", zstd::encode_all(&plain[..], 1).unwrap()), ("c", gzip(&zipped)), ("d", zipped)] {
        fs::write(origin.path(name), bytes).unwrap();
        assert_eq!(Outcome::of_run(&etcd(), &origin.path(name), &[]).passed()["keys"], 20, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_restored_is_rejected_with_its_cause() {
    let mut origin = Origin::start(&etcd(), 1, &[]).await;
    origin.put_keys(20, &[7; 100_000]).await;
    let snapshot = origin.save().await;
    Outcome::of_run(&etcd(), &origin.path("m1/data"), &[]).assert_rejected("a running etcd is using it");
    let database = fs::read(origin.stop().await.join("member/snap/db")).unwrap();
    let whole = fs::read(&snapshot).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    let mut without_pages = database.clone();
    without_pages[65536..].fill(0);
    let cut = |bytes: Vec<u8>| bytes[..bytes.len() / 2].to_vec();
    for (bytes, reason) in [
        (Vec::new(), "empty, so the snapshot is incomplete"),
        (whole[..50].to_vec(), "incomplete"),
        (whole[..1 << 20].to_vec(), "incomplete: the database has 1,048,576 of"),
        (whole[..whole.len() - 1].to_vec(), "incomplete"),
        (gzip(&whole[..1 << 20]), "incomplete: the database has 1,048,576 of"),
        (cut(gzip(&whole)), "the archive is incomplete"),
        (cut(zip(&[("db", &whole)])), "the archive is incomplete"),
        (cut(zstd::encode_all(&whole[..], 1).unwrap()), "the archive is incomplete"),
        (flipped, "does not match its SHA-256"),
        // A page or a key, whichever is met first.
        (without_pages, "it is damaged: a "),
        (zip(&[("monday", &whole), ("tuesday", &whole)]), "more than one database (monday and tuesday)"),
        (b"\xfd7zXZ\0".to_vec(), "compressed with xz"),
        (b"no snapshot".to_vec(), "contains no etcd database"),
    ] {
        fs::write(origin.path("bad"), bytes).unwrap();
        Outcome::of_run(&etcd(), &origin.path("bad"), &[]).assert_rejected(reason);
    }
    Outcome::of_run(&etcd(), &origin.path("missing"), &[]).assert_rejected("No such file");
    Outcome::of_run(&etcd(), &origin.path("m1/data/member/wal"), &[]).assert_rejected("contains no etcd database");
    Outcome::of_run(&etcd(), &snapshot, &[r#"cluster.flags=["--quota-backend-bytes=1000000"]"#]).assert_rejected("raise --quota-backend");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_damaged_byte_of_a_database_makes_its_reader_panic() {
    require_etcdutl();
    let mut origin = Origin::start(&etcd(), 1, &[]).await;
    origin.put_keys(50, &[7; 200]).await;
    let mut whole = fs::read(origin.save().await).unwrap();
    origin.stop().await;
    // Without its hash, the structure is all that can be checked.
    whole.truncate(whole.len() - 32);
    let etcd = etcd();
    let mut rejected = 0;
    // The header and the first element of each page.
    for position in (0..whole.len()).step_by(4096).flat_map(|page| [8, 11, 13, 21, 25, 29].map(|offset| page + offset)) {
        let mut damaged = whole.clone();
        damaged[position] ^= 0xff;
        fs::write(origin.path("bad"), damaged).unwrap();
        let opened = Snapshot::open(&origin.path("bad"), Destination { etcd: &etcd, later: &[], members: 1, flags: &[] });
        rejected += usize::from(opened.is_err_and(|error| error.is_usage()));
    }
    assert!(rejected >= 12, "{rejected}");
}

#[tokio::test(flavor = "multi_thread")]
async fn large_values_are_read_in_parts_and_get_room() {
    require_etcdutl();
    let mut origin = Origin::start(&etcd(), 1, &["--unsafe-no-fsync"]).await;
    origin.put_keys(100, &vec![7; 1_000_000]).await;
    let snapshot = origin.save().await;
    origin.stop().await;
    let etcd = etcd();
    let opened = Snapshot::open(&snapshot, Destination { etcd: &etcd, later: &[], members: 1, flags: &[] }).unwrap();
    assert!(opened.boundaries.len() >= 10, "100 MB in one response: {:?}", opened.boundaries);
    assert!(!opened.loading_time().is_zero());
    assert_eq!(opened.quota_flag(&[]).unwrap(), "--quota-backend-bytes=8589934592");
    assert_eq!(Outcome::of_run(&etcd, &snapshot, &[]).passed()["keys"], 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn alarms_are_disarmed_in_the_copy_and_named() {
    require_etcdutl();
    let mut origin = Origin::start(&etcd(), 1, &[]).await;
    origin.put_keys(3, b"mine").await;
    let mut options = AlarmOptions::new();
    options.with_member(origin.client.status().await.unwrap().header().unwrap().member_id());
    for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
        origin.client.alarm(AlarmAction::Activate, alarm, Some(options.clone())).await.unwrap();
    }
    let snapshot = origin.save().await;
    origin.stop().await;
    let before = contents(&snapshot);
    let run = Outcome::of_run(&etcd(), &snapshot, &[]);
    assert_eq!(run.passed()["keys"], 3);
    run.assert_notes("NOSPACE alarm");
    run.assert_notes("CORRUPT alarm");
    assert!(contents(&snapshot) == before, "the user's file is unchanged");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended"]
async fn a_snapshot_with_authentication_and_leases_is_upgraded_without_a_password() {
    let (old, new) = (restoring(5), newest_of_line(6));
    let mut origin = Origin::start(&old, 1, &["--backend-batch-limit=1"]).await;
    origin.put_keys(5, b"mine").await;
    let lease = origin.client.lease_grant(8, None).await.unwrap().id();
    origin.client.user_add("root", "", Some(UserAddOptions::new().with_no_pwd())).await.unwrap();
    origin.client.user_grant_role("root", "root").await.unwrap();
    origin.client.put("/leased", "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    origin.client.auth_enable().await.unwrap();
    let database = origin.stop().await.join("member/snap/db");
    let run = Outcome::of_rehearsal(&old, &new, &database, 3);
    assert_eq!(run.passed()["readings"], 6);
    assert!(run.passed()["expired_keys"].as_u64().unwrap() <= 1, "a key counts once, not for each member");
    run.assert_notes("authentication enabled");
    run.assert_notes("A snapshot cannot show the known blockers");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended"]
async fn a_snapshot_must_be_of_the_first_release_line_or_the_one_before() {
    let (old, middle, new) = (newest_of_line(5), restoring(6), newest_of_line(7));
    let mut origin = Origin::start(&new, 1, &[]).await;
    Outcome::of_rehearsal(&old, &middle, &origin.save().await, 1).assert_rejected("written by etcd 3.7, which is newer than etcd 3.5");
    origin.stop().await;

    let mut origin = Origin::start(&old, 1, &[]).await;
    origin.put_keys(3, b"mine").await;
    let snapshot = origin.save().await;
    origin.stop().await;
    Outcome::of_run(&new, &snapshot, &[]).assert_rejected("written by etcd 3.5, and etcd cannot skip a release line");
    let run = Outcome::of_rehearsal(&middle, &new, &snapshot, 1);
    assert_eq!(run.passed()["keys"], 3);
    assert!(run.printed.contains("upgrade from 3.5 is not part of this run"), "{}", run.printed);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended"]
async fn a_snapshot_of_3_4_is_restored_by_its_etcdctl() {
    let (old, new) = (restoring(4), newest_of_line(5));
    let mut origin = Origin::start(&old, 1, &[]).await;
    origin.put_keys(3, b"mine").await;
    let snapshot = origin.save().await;
    origin.stop().await;
    assert_eq!(Outcome::of_rehearsal(&old, &new, &snapshot, 1).passed()["keys"], 3);
}
