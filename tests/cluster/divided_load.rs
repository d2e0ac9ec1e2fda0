//! etcd sees the same load from three drivers as from one process. The figures are read from the member's own `/metrics`.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::{Duration, Instant};

use ticketcd_client::etcd::{Endpoint, Security, page};
use ticketcd_history::run_dir::RunDir;

use crate::support::{Until, eventually, ticketcd};

const DESCRIPTORS: &str = "process_open_fds";
const KEYS: &str = "etcd_debugging_mvcc_keys_total";
const LEASES: &str = "etcd_debugging_lease_granted_total";
const PUTS: &str = "etcd_mvcc_put_total";
const WATCHES: &str = "etcd_debugging_mvcc_watcher_total";

/// Far more than an idle member has descriptors.
const CONNECTIONS: f64 = 90.0;

/// 100 operations a second, over [`CONNECTIONS`] connections.
const LOAD: [&str; 4] = ["cluster.members=1", "load.buyers=90", "load.channels=90", "load.arrivals={constant={rate=100}}"];

const PAGE_BYTES_MAX: u64 = 1 << 20;

/// A number of watches counts once it has lasted for this many pages. A watch can only be cancelled after etcd has sent its ID, so a
/// member that has stalled has more of them for a moment.
const PAGES_FOR_WATCHES: usize = 3;

struct Seen {
    /// The highest value of each metric.
    peaks: BTreeMap<&'static str, f64>,
    /// From the opening of the connections to the last write.
    lasted: Duration,
}

async fn seen_by_etcd(workload: &[&str], drivers: &[&str]) -> Seen {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("load.toml"), "name = 'load'").unwrap();
    let command = ticketcd(&["run", "load.toml", "--seed", "1", "--out", "run"]).args(drivers).set(&LOAD).set(workload);
    let command = command.until(Until::Operations(300));
    let mut run = command.current_dir(&directory).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let url = || Some(RunDir::new(directory.path().join("run")).read_info().ok()?.members.first()?.endpoint.clone());
    eventually("the member runs", async || url().is_some() || run.try_wait().unwrap().is_some()).await;
    let Some(url) = url() else { panic!("{}", run.finish()) };
    let endpoint = Endpoint::Unix(url.trim_start_matches("unix:").into());

    let mut seen = Seen { peaks: [DESCRIPTORS, KEYS, LEASES, PUTS, WATCHES].map(|name| (name, 0.0)).into(), lasted: Duration::ZERO };
    let (began, mut connected) = (Instant::now(), None);
    let mut watches = Vec::new();
    while run.try_wait().unwrap().is_none() {
        assert!(began.elapsed() < Duration::from_secs(180), "the run does not end");
        let page = page::get(&endpoint, &Security::default(), "/metrics", PAGE_BYTES_MAX).await.unwrap_or_default();
        let puts_before = seen.peaks[PUTS];
        for (name, value) in page.lines().filter_map(|line| line.split_once(' ')) {
            if name == WATCHES {
                watches.push(value.parse::<i32>().unwrap());
            } else if let Some(peak) = seen.peaks.get_mut(name) {
                *peak = peak.max(value.parse().unwrap());
            }
        }
        if seen.peaks[DESCRIPTORS] >= CONNECTIONS && seen.peaks[PUTS] > puts_before {
            seen.lasted = connected.get_or_insert_with(Instant::now).elapsed();
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    run.finish().expect_code(0);
    let lasting = watches.windows(PAGES_FOR_WATCHES).filter_map(|pages| pages.iter().min()).max();
    seen.peaks.insert(WATCHES, (*lasting.unwrap()).into());
    seen
}

/// The settings of each workload, and by how much its keys, leases, puts and watches may differ. Clients make other random choices in
/// other processes, so only `kv` can be exact. The member's restart resets its count of puts, perhaps before the last ones were seen.
/// Each process of `kubernetes` has its own lease for events. etcd opens a watch for each waiter of `coordination`, so its names must be
/// so many that few clients wait even if a slow machine keeps all of them in flight. `kv` has a client for each operation, because a put
/// that is shed after a pause of the machine would be a missing key.
const WORKLOADS: [(&[&str], [f64; 4]); 6] = [
    (
        &["load.workload.kv={only='put',sequential_keys=true,key_space_size=300,watchers=12,leases=20}", "load.buyers=300"],
        [0.0, 0.0, 30.0, 0.0],
    ),
    (&["dataset={users=500,events=200}", "load.mix={purchase=70,board=30}", "load.boards.open_max=12"], [80.0, 0.0, 280.0, 6.0]),
    (&["load.workload.kubernetes={objects=100,watches_max=6}"], [40.0, 2.0, 80.0, 5.0]),
    (&["load.workload.api={}"], [100.0, 35.0, 150.0, 10.0]),
    (&["load.workload.coordination={names=1000}"], [60.0, 30.0, 150.0, 10.0]),
    (&["load.workload.auth={raises_alarms=false}", "cluster.auth=true", "cluster.flags=['--bcrypt-cost=4']"], [10.0, 20.0, 50.0, 10.0]),
];

#[tokio::test]
#[ignore = "extended"]
async fn three_drivers_send_the_load_of_one_process() {
    let mut differences = Vec::new();
    for (settings, allowed) in WORKLOADS {
        let (alone, divided) = tokio::join!(seen_by_etcd(settings, &[]), seen_by_etcd(settings, &["--drivers", "3"]));
        // Each process has its own connections for watches.
        let allowed = [KEYS, LEASES, PUTS, WATCHES].into_iter().zip(allowed).chain([(DESCRIPTORS, 20.0)]);
        for (name, difference_max) in allowed {
            let [alone, divided] = [&alone, &divided].map(|seen| seen.peaks[name]);
            println!("{settings:?}: {name} is {alone} alone, and {divided} from drivers");
            differences.extend(((alone - divided).abs() > difference_max).then_some((settings, name)));
        }
        assert!(alone.peaks[DESCRIPTORS] >= CONNECTIONS && alone.peaks[PUTS] > 3.0);
        // If each driver had the whole rate, they would be done in one second. `auth` writes too rarely to show that.
        assert!(divided.lasted > Duration::from_millis(1_500) || divided.peaks[PUTS] < 100.0, "{:?}", divided.lasted);
    }
    assert!(differences.is_empty(), "{differences:?}");
}
