//! Copies of data directories, and the blockers of 3.5 → 3.6 in them.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::process::Command;

use etcd_client::MemberAddOptions;
use ticketcd_history::MemberIndex;
use ticketcd_testbed::release::{self, EtcdBinary};
use ticketcd_testbed::snapshot::{self, Destination, Snapshot};
use ticketcd_testbed::testbed::Route;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use super::origin::{M1, Origin, Outcome, PATIENCE, contents, gzip, tar};
use crate::support::{etcd, eventually, newest_of_line, restoring};

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_is_not_changed_and_its_addresses_are_never_dialled() {
    let (old, new) = (restoring(5), newest_of_line(6));
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [own, other] = listeners.each_ref().map(|listener| vec![format!("http://{}", listener.local_addr().unwrap())]);
    let mut origin = Origin::start(&old, 1, &["--snapshot-count=10"]).await;
    origin.put_keys(25, b"mine").await;
    let id = origin.client.status().await.unwrap().header().unwrap().member_id();
    origin.client.member_update(id, own).await.unwrap();
    origin.finish_membership_change().await;
    let added = origin.client.member_add(other, Some(MemberAddOptions::new().with_is_learner()));
    tokio::time::timeout(PATIENCE, added).await.unwrap().unwrap();
    listeners.iter().for_each(|listener| listener.set_nonblocking(true).unwrap());
    eventually("a member on this directory dials its peer", async || listeners[1].accept().is_ok()).await;
    let directory = origin.stop().await;
    listeners.iter().for_each(|listener| while listener.accept().is_ok() {});

    let before = contents(&directory);
    let run = Outcome::of_rehearsal(&old, &new, &directory, 1);
    assert_eq!(run.passed()["keys"], 25);
    run.assert_notes("None of the known blockers");
    assert!(contents(&directory) == before, "the user's files are unchanged");
    for listener in listeners {
        assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }

    let segment = before.keys().find(|path| path.extension().is_some_and(|ending| ending == "wal")).unwrap();
    fs::write(segment, &before[segment][..600]).unwrap();
    Outcome::of_rehearsal(&old, &new, &directory, 1).assert_rejected("its WAL is incomplete");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sparse_backup_of_a_crashed_member_is_read_as_etcd_would_read_it() {
    let etcd = etcd();
    let mut origin = Origin::start(&etcd, 1, &["--snapshot-count=10"]).await;
    origin.put_keys(25, b"mine").await;
    let directory = origin.stop().await;
    let destination = Destination { etcd: &etcd, later: &[], members: 1, flags: &[] };
    let expected = snapshot::check(&directory, destination, u64::MAX).unwrap();
    // A crash during a snapshot leaves this.
    fs::write(directory.join("member/snap/00000000000000ff-00000000000000ff.snap"), "").unwrap();
    assert_eq!(snapshot::check(&directory, destination, u64::MAX).unwrap(), expected);

    // Whether etcd's files have holes depends on the file system.
    let database = fs::File::options().write(true).open(directory.join("member/snap/db")).unwrap();
    database.set_len(database.metadata().unwrap().len() + (1 << 20)).unwrap();
    let backup = origin.path("backup");
    for format in [
        &["--format=gnu"][..],
        &["--format=posix", "--sparse-version=0.0"],
        &["--format=posix", "--sparse-version=0.1"],
        &["--format=posix"],
    ] {
        let mut tar = Command::new("tar");
        tar.args(["--create", "--sparse", "--file"]).arg(&backup).args(format).arg("member").current_dir(&directory);
        assert!(tar.status().unwrap().success());
        assert_eq!(snapshot::check(&backup, destination, u64::MAX).unwrap(), expected, "{format:?}");
    }
}

/// Writes a key with the v2 API.
async fn put_v2(origin: &Origin) {
    let mut stream = UnixStream::connect(origin.path("m1/client:1")).await.unwrap();
    stream.write_all(b"PUT /v2/keys/flannel?value=1 HTTP/1.0\r\n\r\n").await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.contains("201 Created"), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn v2_content_is_found_in_the_store_and_in_the_wal() {
    let (old, new) = (newest_of_line(5), newest_of_line(6));
    for (keys, reason) in [(0, "such as PUT /flannel, and 3.6 panics"), (30, "The v2 store has content, such as /flannel")] {
        let mut origin = Origin::start(&old, 1, &["--enable-v2=true", "--snapshot-count=20"]).await;
        put_v2(&origin).await;
        origin.put_keys(keys, b"mine").await;
        let directory = origin.stop().await;
        fs::write(origin.path("etcd.tgz"), gzip(&tar(&directory))).unwrap();
        for copy in [directory.clone(), directory.join("member"), origin.path("etcd.tgz")] {
            Outcome::of_rehearsal(&old, &new, &copy, 3).assert_rejected(reason);
        }
        assert_refused_by(&new, &origin).await;
    }
}

/// Asserts that this etcd really does not start on the data directory.
async fn assert_refused_by(etcd: &EtcdBinary, origin: &Origin) {
    let mut command = tokio::process::Command::new(&etcd.path);
    command.args(["--data-dir=data", "--listen-peer-urls=unix://peer:2", "--listen-client-urls=unix://client:2"]);
    command.arg("--advertise-client-urls=unix://client:2").current_dir(origin.path("m1")).kill_on_drop(true);
    let output = tokio::time::timeout(PATIENCE, command.output()).await.unwrap().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && log.contains("detected disallowed"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_an_earlier_cluster_in_the_database_is_stale() {
    let (old, new) = (newest_of_line(5), newest_of_line(6));
    let mut earlier = Origin::start(&old, 1, &[]).await;
    let id = earlier.client.status().await.unwrap().header().unwrap().member_id();
    // As `etcdctl snapshot restore` of 3.4 leaves it: the old database with its members, in a cluster with others.
    let database = fs::read(earlier.save().await).unwrap();
    let mut origin = Origin::start(&old, 1, &[]).await;
    origin.put_keys(10, b"mine").await;
    earlier.stop().await;
    let directory = origin.stop().await;
    fs::write(directory.join("member/snap/db"), database).unwrap();
    Outcome::of_rehearsal(&old, &new, &directory, 3).assert_rejected(&format!("stale member {id:x} (m1)"));
}

/// A cluster whose third member was removed, added again as a learner, and promoted.
async fn with_promoted_member(etcd: &EtcdBinary) -> Origin {
    let mut origin = Origin::start(etcd, 3, &["--strict-reconfig-check=false"]).await;
    let client = origin.testbed.clients(Route::Harness, 1).await.unwrap().remove(M1.index());
    let third = origin.testbed.member(MemberIndex(2)).unwrap();
    let listed = client.member_list(PATIENCE).await.unwrap();
    third.terminate(PATIENCE).await.unwrap();
    let removed = listed.iter().find(|member| member.name == "m3").unwrap();
    eventually("m3 is removed", async || client.remove_member(removed.id, PATIENCE).await.is_ok()).await;
    origin.finish_membership_change().await;
    let id = client.add_learner(removed.peer_urls.clone(), PATIENCE).await.unwrap();
    third.rejoin(listed.iter().map(|member| (member.name.clone(), member.peer_urls[0].clone())).collect()).await.unwrap();
    eventually("m3 has published its name", async || {
        client.member_list(PATIENCE).await.unwrap().iter().any(|member| member.id == id && member.name == "m3")
    })
    .await;
    eventually("m3 is promoted", async || client.promote(id, PATIENCE).await.is_ok()).await;
    origin
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_that_3_5_1_did_not_write_to_its_database_is_found() {
    let (repaired, new) = (restoring(5), newest_of_line(6));
    let affected = release::resolve(Some("3.5.1")).unwrap();
    let mut origin = with_promoted_member(&affected).await;
    origin.put_keys(1, b"mine").await;
    Outcome::of_rehearsal(&affected, &new, &origin.stop().await, 3).assert_rejected("lacks the promotion of member");

    let mut origin = with_promoted_member(&repaired).await;
    origin.put_keys(1, b"mine").await;
    Snapshot::open(&origin.stop().await, Destination { etcd: &repaired, later: &[new], members: 1, flags: &[] }).unwrap();
}
