//! The same requests from ticketcd and from etcd's `benchmark`, each time on a new cluster.

use serde_json::Value;

use crate::bench::{Bench, Cluster};
use crate::process::{Measured, measure_success};
use crate::tables::spread;
use crate::{Cells, Table};

/// The same load in the terms of both programs.
#[derive(Clone, Copy)]
struct Load {
    name: &'static str,
    clients: u32,
    total: u32,
    /// ticketcd's workload with its settings, and the operation whose figures count.
    workload: &'static str,
    operation: &'static str,
    /// The arguments of `benchmark`, which end with its flag for the number of requests.
    peer: &'static str,
    /// The requests per second, if they are not sent as fast as possible.
    rate: Option<u32>,
    /// How many keys of 256 bytes `benchmark` needs under `l/`. ticketcd writes its own, and that counts.
    keys: u32,
    has_tls: bool,
}

const PUTS: Load = Load {
    name: "puts",
    clients: 64,
    total: 30_000,
    workload: "kv={val_size=256,key_space_size=10000}",
    operation: "put",
    peer: "put --val-size=256 --key-space-size=10000 --total",
    rate: None,
    keys: 0,
    has_tls: false,
};
const READS: Load = Load {
    name: "reads",
    total: 50_000,
    workload: "kv={only='range',val_size=256}",
    operation: "range",
    peer: "range l/00000 --total",
    keys: 1,
    ..PUTS
};
const LISTS: Load = Load {
    name: "lists of 1,000 keys",
    clients: 8,
    total: 2_000,
    workload: "kv={only='list',val_size=256,key_space_size=1000}",
    operation: "list",
    peer: "range l/ l0 --total",
    keys: 1_000,
    ..PUTS
};
const WATCHERS: f64 = 100.0;

const LOADS: [Load; 14] = [
    PUTS,
    Load { name: "puts, with TLS", has_tls: true, ..PUTS },
    Load { name: "puts, 300 per second", total: 900, rate: Some(300), ..PUTS },
    Load { name: "puts, one client", clients: 1, total: 2_000, ..PUTS },
    Load {
        name: "new keys, 1,000 clients",
        clients: 1_000,
        total: 50_000,
        workload: "kv={sequential_keys=true,val_size=256,key_space_size=50000}",
        peer: "put --val-size=256 --sequential-keys --key-space-size=50000 --total",
        ..PUTS
    },
    Load {
        name: "values of 50 KB",
        clients: 16,
        total: 2_000,
        workload: "kv={val_size=50000,key_space_size=100}",
        peer: "put --val-size=50000 --key-space-size=100 --total",
        ..PUTS
    },
    Load {
        name: "transactions of 16 puts",
        total: 5_000,
        workload: "kv={only='txn',txn_ops=16,val_size=256,key_space_size=10000,sequential_keys=true}",
        operation: "txn",
        peer: "txn-put --txn-ops=16 --val-size=256 --key-space-size=10000 --total",
        ..PUTS
    },
    READS,
    Load {
        name: "serializable reads",
        workload: "kv={only='range',val_size=256,read='serializable'}",
        peer: "range l/00000 --consistency=s --total",
        ..READS
    },
    LISTS,
    Load {
        name: "counts of 1,000 keys",
        total: 15_000,
        workload: "kv={only='list',val_size=256,key_space_size=1000,count_only=true}",
        peer: "range l/ l0 --count-only --total",
        ..LISTS
    },
    Load {
        name: "a read and a write under one lock",
        total: 400,
        workload: "coordination={lock=1,election=0,names=1,hold='0s',lease_ttl='60s'}",
        operation: "lock",
        peer: "stm --stm-locker=lock-rpc --keys=1 --txn-wr-percent=100 --total",
        ..PUTS
    },
    // `watch-latency` always has a single writer.
    Load {
        name: "events for 100 watchers",
        clients: 1,
        total: 1_000,
        workload: "kv={val_size=256,watchers=100,watch='key'}",
        operation: "delivery",
        peer: "watch-latency --key-size=8 --val-size=256 --streams=10 --watchers-per-stream=10 --put-rate=1000000 --put-total",
        ..PUTS
    },
    Load {
        name: "lease keep-alives",
        workload: "kv={only='keep_alive'}",
        operation: "keep_alive",
        peer: "lease-keepalive --total",
        ..PUTS
    },
];

pub(crate) fn table() -> Table {
    let row = |load: Load| (load.name, Box::new(move |bench: &Bench| load.cells(bench)) as Cells);
    Table {
        heading: "| load | `benchmark`, per second | rate | median latency | CPU time | wall time | memory |",
        rows: LOADS.map(row).into(),
    }
}

struct Figures {
    per_second: f64,
    median_ms: f64,
}

impl Load {
    fn cells(self, bench: &Bench) -> Vec<String> {
        let turns = bench.take_turns(|| self.run_ours(bench), || self.run_theirs(bench));
        let round = |[ours, theirs]: &[Measured; 2]| {
            let own = self.our_figures(&ours.output);
            let peer = self.their_figures(&theirs.output);
            [
                peer.per_second,
                own.per_second / peer.per_second,
                own.median_ms / peer.median_ms,
                ours.cpu_seconds / theirs.cpu_seconds,
                ours.seconds / theirs.seconds,
                ours.peak_mib / theirs.peak_mib,
            ]
        };
        let rounds: Vec<_> = turns.iter().map(round).collect();
        (0..6).map(|column| spread(rounds.iter().map(|round| round[column]).collect(), if column == 0 { 0 } else { 2 })).collect()
    }

    /// The flags that both programs have.
    fn flags(self, cluster: &Cluster) -> String {
        format!("{} {}", cluster.flags, self.rate.map_or_else(String::new, |rate| format!("--rate={rate}")))
    }

    fn run_ours(self, bench: &Bench) -> Measured {
        let cluster = bench.cluster(self.has_tls);
        let out = tempfile::tempdir().expect("a temporary directory");
        let Self { clients, total, workload, .. } = self;
        let load = format!("--clients={clients} --total={total} --duration=5m --set load.warm_up=0s --set load.workload={{{workload}}}");
        measure_success(bench.ticketcd(&format!("run kv --json {load} {} --out", self.flags(&cluster))).arg(out.path()))
    }

    fn run_theirs(self, bench: &Bench) -> Measured {
        let cluster = bench.cluster(self.has_tls);
        for first in (0..self.keys).step_by(100) {
            let puts: String = (first..self.keys.min(first + 100)).map(|number| format!("put l/{number:05} {:0256}\n", 0)).collect();
            let request = tempfile::NamedTempFile::new().expect("a temporary file");
            std::fs::write(&request, format!("\n{puts}\n\n")).expect("the transaction is written");
            let written = bench.peer("etcdctl", &format!("txn {}", cluster.flags)).stdin(request.reopen().expect("the file")).output();
            assert!(written.expect("etcdctl starts").status.success(), "the keys are not written");
        }
        // Like ticketcd, it then has one connection to each member.
        let load = format!("{}={} --precise --clients={} --conns=1", self.peer, self.total, self.clients);
        measure_success(&mut bench.peer("benchmark", &format!("{load} {}", self.flags(&cluster))))
    }

    fn our_figures(self, output: &str) -> Figures {
        let result: Value = serde_json::from_str(output).expect("a result in JSON");
        // `benchmark` starts its clock when it sends, which is ticketcd's service time.
        let is_wanted = |line: &&Value| line["operation"] == self.operation && line["phase"] == "steady" && line["clock"] == "service";
        let line = result["latency"].as_array().and_then(|lines| lines.iter().find(is_wanted)).expect("a latency line");
        let [per_second, median_ms] = ["per_second", "p50_ms"].map(|name| line[name].as_f64().expect("a number"));
        Figures { per_second, median_ms }
    }

    fn their_figures(self, report: &str) -> Figures {
        let numbers = |label: &'static str| {
            let rests = report.lines().filter_map(move |line| line.trim().strip_prefix(label));
            rests.map(|rest| rest.trim().trim_end_matches(" secs.").parse::<f64>().expect("a number"))
        };
        // `watch-latency` reports the puts first, and then the events, which it times from the put's response. ticketcd times them from the
        // put's request until it reads the event from the stream, so the two medians are added.
        let events_per_request = if self.operation == "delivery" { WATCHERS } else { 1.0 };
        Figures {
            per_second: numbers("Requests/sec:").next().expect("a rate") * events_per_request,
            median_ms: numbers("50% in").sum::<f64>() * 1e3,
        }
    }
}
