//! Faults of disks: what they do to a real etcd, and what is left of its data.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use ticketcd::fault::{Disk as DiskFault, DiskTrouble, Inject, PowerLoss};
use ticketcd::settings::units::{Span, Target};
use ticketcd::testbed::{Disk, DiskState, Refusal, Route};
use ticketcd_judge::history::call::CallOutcome;
use ticketcd_judge::history::fault::FaultEffect;
use ticketcd_judge::history::request::{Put, Request};
use tokio_util::sync::CancellationToken;

use crate::fault::{Bench, FOR_EVER, M2, PATIENCE, put};
use crate::support::{Prerequisite, eventually, require};

/// Whether this machine can have such disks. Where it cannot, runs with these faults are refused, and there is nothing to test.
fn is_possible() -> bool {
    require(Prerequisite::Fuse)
}

#[test]
fn a_disk_keeps_what_was_synced_and_loses_the_rest() {
    if !is_possible() {
        return;
    }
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
    assert_eq!(disk.lose_unsynced().unwrap(), 10);
    assert_eq!(fs::read(&log).unwrap(), b"synced, ");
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

/// As etcd uses its old database until it has opened the one that a snapshot replaced it with.
#[test]
fn a_replaced_file_that_is_still_open_can_be_used() {
    if !is_possible() {
        return;
    }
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
    if !is_possible() {
        return;
    }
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
    if is_possible() {
        exits_and_returns(DiskTrouble::Full).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_disk_fails_exits_and_returns() {
    if is_possible() {
        exits_and_returns(DiskTrouble::IoErrors).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_survives_a_loss_of_power_everywhere() {
    if !is_possible() {
        return;
    }
    let bench = Bench::of(|options| options.start.shape_disks = true).await;
    let client = bench.client(bench.leader().await, Route::Harness).await;
    assert!(put(&client, PATIENCE).await);
    let revision = client.status(PATIENCE).await.unwrap().revision;
    let power_loss = PowerLoss { target: Target::All, restart_after: Span::default() };
    bench.inject(vec![Inject::PowerLoss(power_loss)], &CancellationToken::new()).await;
    assert!(bench.record.is_healed(0));
    let ended = bench.record.effects(0).into_iter().filter(|effect| matches!(effect, FaultEffect::ProcessEnded { .. })).count();
    assert_eq!(ended, 3, "{:?}", bench.record.effects(0));
    let client = bench.client(bench.leader().await, Route::Harness).await;
    assert_eq!(client.status(PATIENCE).await.unwrap().revision, revision);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_syncs_nothing_loses_what_it_wrote() {
    if !is_possible() {
        return;
    }
    let bench = Bench::of(|options| {
        options.start.shape_disks = true;
        options.cluster.flags = vec!["--unsafe-no-fsync".to_owned()];
    })
    .await;
    let power_loss = Inject::PowerLoss(PowerLoss { target: Target::Member(1), restart_after: FOR_EVER });
    let cancel = CancellationToken::new();
    let lost = async {
        let is_lost = |effect: &FaultEffect| matches!(effect, FaultEffect::UnsyncedLost { member: M2, bytes } if *bytes > 0);
        eventually("data are lost", async || bench.record.effects(0).iter().any(is_lost)).await;
    };
    tokio::select! {
        () = bench.inject(vec![power_loss], &cancel) => panic!("the fault lasts"),
        () = lost => {}
    }
    // A member without its log does not come back: there is nothing to wait for.
    bench.testbed.stop().await;
}
