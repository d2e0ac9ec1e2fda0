//! Faults of disks: what they do to a real etcd, and what is left of its data.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::{Duration, Instant};

use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::request::{Put, Request};
use ticketcd_testbed::fault::{Disk as DiskFault, DiskTrouble, Inject, PowerLoss};
use ticketcd_testbed::testbed::{Disk, DiskState, Loss, NameOrder, Refusal, Route};
use tokio_util::sync::CancellationToken;

use crate::fault::{Bench, FOR_EVER, M2, PATIENCE, put};
use crate::support::{Prerequisite, Until, eventually, require, ticketcd, ticketcd_via};

#[test]
fn a_disk_keeps_what_was_synced_and_loses_the_rest() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let (path, storage) = (directory.path().join("data"), directory.path().join("storage"));
    fs::create_dir(&path).unwrap();
    fs::write(path.join("old"), "from before").unwrap();
    let disk = Disk::mount(&path, &storage).unwrap();
    assert_eq!(fs::read(path.join("old")).unwrap(), b"from before");

    let log = path.join("wal/0.wal");
    fs::create_dir(path.join("wal.tmp")).unwrap();
    let mut file = File::create(path.join("wal.tmp/0.wal")).unwrap();
    fs::rename(path.join("wal.tmp"), path.join("wal")).unwrap();
    file.write_all(b"synced, ").unwrap();
    file.sync_all().unwrap();
    file.write_all(b"not synced").unwrap();
    assert_eq!(fs::read(&log).unwrap(), b"synced, not synced");
    drop(file);
    File::open(&path).unwrap().sync_all().unwrap();
    fs::remove_file(path.join("old")).unwrap();
    assert_eq!(disk.lose_unsynced(NameOrder::Journaled, true, &mut stream(1, "test", 0)).unwrap(), Loss { bytes: 10, name_changes: 1 });
    assert_eq!(fs::read(&log).unwrap(), b"synced, ");
    assert_eq!(fs::read(path.join("old")).unwrap(), b"from before");
    assert_eq!(fs::read_dir(path.join("wal")).unwrap().count(), 1);

    disk.demand(0, DiskState { refusal: Refusal::Full, ..DiskState::default() });
    let file = OpenOptions::new().write(true).open(&log).unwrap();
    file.write_all_at(b"S", 0).unwrap();
    assert_eq!(file.write_all_at(&vec![1; 1 << 20], 8).unwrap_err().kind(), ErrorKind::StorageFull);
    disk.demand(1, DiskState { refusal: Refusal::Failing, ..DiskState::default() });
    assert!(file.write_all_at(b"s", 0).is_err() && file.sync_all().is_err());
    assert!(disk.counts().refused_writes >= 3, "a large write is several requests");
    disk.withdraw(0);
    disk.withdraw(1);
    file.sync_all().unwrap();
    drop(file);

    disk.unmount();
    assert_eq!(fs::read_dir(&path).unwrap().count(), 0);
    // The large write filled the block that the file had.
    assert!(fs::read(storage.join("wal/0.wal")).unwrap().starts_with(b"Synced, "));
}

#[test]
fn a_sync_that_has_begun_does_not_count_once_the_disk_is_off() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    let disk = Disk::mount(&path, &directory.path().join("storage")).unwrap();
    let mut file = File::create(path.join("log")).unwrap();
    file.sync_all().unwrap();
    file.write_all(b"in flight").unwrap();
    disk.demand(0, DiskState { sync_delay: FOR_EVER.0, ..DiskState::default() });
    let sync = std::thread::spawn(move || file.sync_data());
    while disk.counts().delayed_syncs == 0 {
        std::thread::yield_now();
    }
    disk.switch_off();
    disk.user_killed();
    assert!(sync.join().unwrap().is_err());
    assert_eq!(disk.lose_unsynced(NameOrder::Journaled, true, &mut stream(1, "test", 0)).unwrap().bytes, 9);
    assert_eq!(fs::read(path.join("log")).unwrap(), b"");
}

#[test]
fn a_wiped_disk_is_empty_for_good_and_the_wipe_needs_no_mount() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    let storage = directory.path().join("storage");
    let disk = Disk::mount(&path, &storage).unwrap();
    let write_database = |content: &str| {
        fs::create_dir(path.join("snap")).unwrap();
        fs::write(path.join("snap/db"), content).unwrap();
        fs::metadata(path.join("snap/db")).unwrap().ino()
    };
    let old = write_database("old");
    disk.wipe().unwrap();
    assert_ne!(write_database("unsynced"), old, "observers know a file by its number");
    disk.wipe().unwrap();
    assert_eq!(disk.lose_unsynced(NameOrder::Journaled, true, &mut stream(1, "test", 0)).unwrap(), Loss::default());
    assert_eq!(fs::read_dir(&path).unwrap().count(), 0);
    write_database("new");
    assert_eq!(fs::read(storage.join("snap/db")).unwrap(), b"new");

    disk.unmount();
    disk.wipe().unwrap();
    assert_eq!(fs::read_dir(&storage).unwrap().count(), 0);
}

/// As etcd uses its old database until it has opened the one that a snapshot replaced it with.
#[test]
fn a_replaced_file_that_is_still_open_can_be_used() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    let _disk = Disk::mount(&path, &directory.path().join("storage")).unwrap();
    fs::write(path.join("db"), "old").unwrap();
    fs::write(path.join("snap.db"), "newer").unwrap();
    let old = OpenOptions::new().read(true).write(true).open(path.join("db")).unwrap();
    fs::rename(path.join("snap.db"), path.join("db")).unwrap();
    assert_eq!(old.metadata().unwrap().len(), 3);
    old.write_all_at(b"grown", 0).unwrap();
    old.set_len(4).unwrap();
    assert_eq!(old.metadata().unwrap().len(), 4);
    drop(old);
    assert_eq!(fs::read(path.join("db")).unwrap(), b"newer");
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_wait_for_slow_disks() {
    const DELAY: Duration = Duration::from_millis(300);
    require(Prerequisite::Fuse);
    let bench = Bench::of(|options| options.start.shape_disks = true).await;
    let client = bench.client(bench.leader().await, Route::Harness).await;
    let slow = DiskFault { target: Target::All, trouble: DiskTrouble::SlowSync(Span(DELAY)), lasts: FOR_EVER };
    bench
        .inject_until(Inject::Disk(slow), async {
            let began = Instant::now();
            assert!(put(&client, PATIENCE).await);
            assert!(began.elapsed() >= DELAY, "{:?}", began.elapsed());
        })
        .await;
    let is_delayed = |effect: &FaultEffect| matches!(effect, FaultEffect::SyncsDelayed { member: M2, syncs } if *syncs > 0);
    assert!(bench.record.effects(0).iter().any(is_delayed), "{:?}", bench.record.effects(0));
    bench.stop().await;
}

/// A member exits over its disk, the others go on, and it comes back afterwards.
async fn exits_and_returns(trouble: DiskTrouble) {
    let bench = Bench::of(|options| options.start.shape_disks = true).await;
    let others = [0, 2].map(|member| bench.testbed.members().nth(member).unwrap());
    let fault = DiskFault { target: Target::Member(1), trouble, lasts: FOR_EVER };
    bench
        .inject_until(Inject::Disk(fault), async {
            let client = bench.client(others[0], Route::Harness).await;
            // The database needs more room for it, and the member soon catches up with it.
            let value = vec![b'x'; 64 << 10];
            eventually("the member exits", async || {
                let put = Request::Put(Put { key: "key".into(), value: value.clone().into(), ..Put::default() });
                // The member may have been the leader.
                let _ = matches!(client.call(&put, PATIENCE).await, CallOutcome::Ok(_));
                bench.testbed.member(M2).unwrap().pid().is_none()
            })
            .await;
            eventually("the others go on", async || put(&client, PATIENCE).await).await;
        })
        .await;
    let effects = bench.record.effects(0);
    assert!(effects.iter().any(|effect| matches!(effect, FaultEffect::WritesRefused { member: M2, .. })), "{effects:?}");
    assert!(effects.contains(&FaultEffect::ProcessEnded { member: M2, times: 1 }), "{effects:?}");
    assert_eq!(bench.record.exits(M2).len(), 1, "the exit is expected");
    assert!(bench.testbed.member(M2).unwrap().is_running());
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_a_full_disk_exits_and_returns() {
    require(Prerequisite::Fuse);
    exits_and_returns(DiskTrouble::Full).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_disk_fails_exits_and_returns() {
    require(Prerequisite::Fuse);
    exits_and_returns(DiskTrouble::IoErrors).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_survives_a_loss_of_power_everywhere() {
    require(Prerequisite::Fuse);
    let bench = Bench::of(|options| options.start.shape_disks = true).await;
    let client = bench.client(bench.leader().await, Route::Harness).await;
    assert!(put(&client, PATIENCE).await);
    let revision = client.status(PATIENCE).await.unwrap().revision;
    let power_loss = PowerLoss { target: Target::All, restart_after: Span::default(), names: NameOrder::Journaled, lose_all: false };
    bench.inject(vec![Inject::PowerLoss(power_loss)], &CancellationToken::new()).await;
    assert!(bench.record.is_healed(0));
    let ended = bench.record.effects(0).into_iter().filter(|effect| matches!(effect, FaultEffect::ProcessEnded { .. })).count();
    assert_eq!(ended, 3, "{:?}", bench.record.effects(0));
    let client = bench.client(bench.leader().await, Route::Harness).await;
    assert_eq!(client.status(PATIENCE).await.unwrap().revision, revision);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_during_a_slow_sync_loses_what_was_being_synced() {
    require(Prerequisite::Fuse);
    let bench = Bench::of(|options| options.start.shape_disks = true).await;
    let client = bench.client(bench.leader().await, Route::Harness).await;
    let disks: Vec<_> = bench.testbed.members().map(|member| bench.testbed.member(member).unwrap().disk().unwrap()).collect();
    let write = async {
        disks.iter().for_each(|disk| disk.demand(u32::MAX, DiskState { sync_delay: FOR_EVER.0, ..DiskState::default() }));
        let request = Request::Put(Put { key: "key".into(), value: vec![b'x'; 16 << 10].into(), ..Put::default() });
        assert!(!matches!(client.call(&request, PATIENCE).await, CallOutcome::Ok(_)), "no sync of it has ended");
    };
    let power_loss = PowerLoss { target: Target::All, restart_after: Span::default(), names: NameOrder::Journaled, lose_all: false };
    let cancel = CancellationToken::new();
    let speed_up = async {
        eventually("the members are killed", async || bench.record.hit(0).is_some()).await;
        disks.iter().for_each(|disk| disk.withdraw(u32::MAX));
    };
    tokio::join!(bench.inject(vec![Inject::PowerLoss(power_loss)], &cancel), write, speed_up);
    let effects = bench.record.effects(0);
    assert!(effects.iter().any(|effect| matches!(effect, FaultEffect::UnsyncedLost { .. })), "{effects:?}");
    assert!(bench.record.is_healed(0));
    bench.stop().await;
}

#[test]
fn a_cluster_that_never_syncs_fails_after_a_power_cut() {
    const SCENARIO: &str = r#"
        name = "no-fsync"
        cluster.flags = ["--unsafe-no-fsync"]
        load = { buyers = 8, warm_up = "0s", timeout = "1s", workload.kv = {} }
        fault = [{ at = "1s", inject.power_loss = { target = "all", restart_after = "100ms" } }]
    "#;
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("no-fsync.toml"), SCENARIO).unwrap();
    let run = ticketcd(&["run", "no-fsync.toml", "--seed", "1", "--fail-fast"]).until(Until::FaultsAreOver { operations: 100 });
    run.current_dir(directory.path()).run().expect_code(1);
}

#[test]
fn faults_of_disks_are_left_out_where_the_device_opens_and_a_mount_is_forbidden() {
    require(Prerequisite::Fuse);
    require(Prerequisite::Root);
    // As in a container that has the device and not the capability.
    let without_capability = ["setpriv", "--no-new-privs", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin"];
    let directory = tempfile::tempdir().unwrap();
    ticketcd_via(&without_capability, &["run", "kv"])
        .set(&[r#"fault=[{at="1s",inject.power_loss={target="m1",restart_after="1s"}}]"#, "cluster.members=1", "load.operations_min=20"])
        .until(Until::Elapsed {
            time: "3s",
            because: "a load with a total may have no fault, and a fault that is skipped cannot end the load",
        })
        .arg("--skip-unavailable-faults")
        .current_dir(directory.path())
        .run()
        .expect_code(0)
        .expect_stderr("skipped: power");
}
