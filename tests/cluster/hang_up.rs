//! A closed terminal ends a run as SIGTERM does, unless the run was started with `nohup`.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::process::Stdio;
use std::time::Duration;

use nix::fcntl::OFlag;
use nix::pty::{grantpt, posix_openpt, ptsname_r, unlockpt};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::process::Child;

use crate::fixtures::hooked::{HookedCluster, PATIENCE};
use crate::support::{Until, eventually, read_json};

/// Sends SIGHUP to the process group of a run until it has ended, so that one arrives in each of its phases. Returns the exit code.
async fn hang_up_until_it_ends(run: &mut Child) -> Option<i32> {
    let group = Pid::from_raw(run.id().unwrap().cast_signed());
    let ended = async {
        loop {
            if let Ok(status) = tokio::time::timeout(Duration::from_millis(20), run.wait()).await {
                return status.unwrap().code();
            }
            killpg(group, Signal::SIGHUP).unwrap();
        }
    };
    tokio::time::timeout(PATIENCE, ended).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_terminal_heals_the_members_and_removes_the_keys() {
    let cluster = HookedCluster::start(1).await;
    // No child may inherit this end, or the terminal would stay open.
    let mut window = posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC | OFlag::O_NONBLOCK).unwrap();
    grantpt(&window).and_then(|()| unlockpt(&window)).unwrap();
    let name = ptsname_r(&window).unwrap();
    let terminal = || File::options().read(true).write(true).custom_flags(OFlag::O_NOCTTY.bits()).open(&name).unwrap();
    let settings = ["fault=[{at='500ms',inject.pause={target='all',for='500s'}}]", "load.duration='600s'", "load.drivers=1"];
    // The tests themselves may be running under `nohup`.
    let run = cluster.run_via(&["env", "--default-signal=HUP", "setsid", "--ctty"], &settings).env("TERM", "xterm");
    let mut run = run.stdin(terminal()).stdout(terminal()).stderr(terminal()).into_tokio().spawn().unwrap();
    eventually("the member is paused", async || {
        // The run would block on a terminal that nobody reads.
        let _ = window.read(&mut [0; 4096]);
        cluster.is_paused(0)
    })
    .await;

    drop(window);
    eventually("the member is resumed", async || !cluster.is_paused(0)).await;
    assert_eq!(hang_up_until_it_ends(&mut run).await, Some(130));
    assert_eq!(cluster.keys_of_runs().await, 0);
    assert_eq!(read_json(&cluster.path("run/result.json"))["interrupted"], true);
    assert!(!cluster.path("run/heal.json").exists());
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_under_nohup_goes_on_to_its_end() {
    let cluster = HookedCluster::start(1).await;
    let run = cluster.run_via(&["setsid", "nohup"], &[]).until(Until::Operations(300));
    let mut run = run.stdout(Stdio::null()).stderr(Stdio::null()).into_tokio().spawn().unwrap();
    eventually("the run has begun", async || cluster.path("run/run.json").exists()).await;
    assert_eq!(hang_up_until_it_ends(&mut run).await, Some(0), "{}", cluster.read("run/summary.md"));
    assert_eq!(cluster.keys_of_runs().await, 0);
    cluster.testbed.stop().await;
}
