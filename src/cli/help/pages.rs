//! What the help of each command shows besides its doc comments: the flags that `-h` lists, their headings, and the examples.

/// What an example does, and its command line. A line must fit 78 columns; a longer command continues after a backslash.
type Example = (&'static str, &'static str);

/// The flags that `-h` lists, for commands that have too many for one screen.
pub(super) const COMMON_FLAGS: &[(&str, &[&str])] = &[
    (
        "ticketcd run",
        &["fans", "clients", "rate", "fault", "set", "vary", "objective", "endpoints", "etcd", "strategy", "catalogue", "live", "dry-run"],
    ),
    ("ticketcd verify", &["etcd", "endpoints", "budget", "jobs", "backend", "seed", "out", "json"]),
    ("ticketcd capacity", &["objective", "endpoints", "etcd", "clients", "duration", "set", "out", "dry-run"]),
    ("ticketcd exec", &["instances", "duration", "no-faults", "set", "etcd", "dry-run"]),
    ("ticketcd rerun", &["out", "etcd", "until-violation", "yes", "fail-fast", "expect", "json", "verbose"]),
    ("ticketcd rehearse", &["from", "to", "back", "snapshot", "faults", "rate", "objective", "out"]),
    ("ticketcd hunt", &["etcd", "budget", "seed", "jobs", "only", "shrink", "out"]),
    ("ticketcd grade", &["scenario", "seeds", "clients", "duration", "out", "json"]),
    ("ticketcd scenario show", &["clients", "rate", "duration", "members", "stock", "no-faults", "set", "resolved"]),
    ("ticketcd buy", &["buyer", "endpoints", "prefix", "json"]),
    ("ticketcd dataset load", &["users", "events", "ticket-types", "stock", "force", "endpoints", "prefix"]),
    ("ticketcd dataset verify", &["users", "events", "ticket-types", "stock", "seed", "endpoints", "prefix"]),
    ("ticketcd dataset clean", &["endpoints", "prefix", "json"]),
    ("ticketcd query purchases", &["endpoints", "prefix", "json"]),
    ("ticketcd query revenue", &["endpoints", "prefix", "json"]),
    ("ticketcd query search", &["type", "location", "text", "endpoints", "prefix", "json"]),
];

/// The headings of `--help` and the flags below them, in order, for the commands that run a scenario.
pub(super) const FLAG_GROUPS: &[(&str, &[&str])] = &[
    ("Shop", &["strategy", "events", "tickets", "catalogue", "stock", "price"]),
    ("Load", &["fans", "over", "clients", "rate", "duration", "total", "target-leader", "drivers"]),
    ("Faults", &["fault", "faults", "no-faults", "skip-unavailable-faults"]),
    ("Verdict", &["objective", "waive", "fail-on-warnings", "expect"]),
    ("Stopping early", &["budget", "abort-if", "fail-fast"]),
    ("Several runs", &["runs", "vary", "with", "gate", "metric"]),
    ("Output", &["out", "live", "json", "verbose"]),
    ("Cluster", &["etcd", "members", "peer-round-trip", "backend", "image", "etcd-flag", "etcd-config"]),
];

const EXAMPLES: &[(&str, &[Example])] = &[
    (
        "ticketcd",
        &[
            ("See an oversell, its fix, and a sale under faults", "ticketcd demo"),
            ("Run a 20-second test with faults on a local cluster", "ticketcd run quickstart"),
        ],
    ),
    ("ticketcd demo", &[("Run the demo in the terminal", "ticketcd demo"), ("Watch it in a browser too", "ticketcd demo --live")]),
    (
        "ticketcd lesson",
        &[
            ("List the lessons", "ticketcd lesson"),
            ("Teach the first lesson, with a live page for the projector", "ticketcd lesson oversell --live"),
        ],
    ),
    (
        "ticketcd grade",
        &[
            ("Rank all scripts in a folder", "ticketcd grade submissions/"),
            ("Grade quickly, with one seed", "ticketcd grade class.zip --seeds 1"),
        ],
    ),
    (
        "ticketcd verify",
        &[
            ("Test your own build of etcd", "ticketcd verify --etcd ./bin/etcd"),
            ("Test a release within ten minutes", "ticketcd verify --etcd 3.6 --budget 10m"),
            ("Test an existing cluster, without faults", "ticketcd verify --endpoints 127.0.0.1:2379"),
        ],
    ),
    (
        "ticketcd run",
        &[
            (
                "Sell your own tickets while the leader is killed",
                "ticketcd run sale --fans 5000 --tickets 3000 --fault 'kill leader at 50%'",
            ),
            (
                "Send 500 puts and reads per second, and fail if puts are too slow",
                "ticketcd run kv --rate 500 --objective 'put.response.p99 below 50ms'",
            ),
        ],
    ),
    (
        "ticketcd exec",
        &[
            ("Run a program under the default faults", "ticketcd exec -- python3 service.py"),
            ("Run three copies, and fail if they use etcd unsafely", "ticketcd exec --instances 3 -- ./service {endpoints}"),
        ],
    ),
    (
        "ticketcd capacity",
        &[
            ("Find the highest rate of a local ticket shop", "ticketcd capacity"),
            (
                "Find the highest rate of an existing cluster at a p99 of 20 ms",
                "ticketcd capacity kv --endpoints 127.0.0.1:2379 \\\n--objective 'put.response.p99 below 20ms'",
            ),
        ],
    ),
    (
        "ticketcd rehearse",
        &[
            ("Upgrade from 3.5 to 3.6, then downgrade again", "ticketcd rehearse --from 3.5 --to 3.6 --back"),
            ("Upgrade a copy of your own data", "ticketcd rehearse --from 3.5 --to 3.6 --snapshot backup.db"),
        ],
    ),
    (
        "ticketcd rerun",
        &[
            ("Repeat a run with the same scenario and seed", "ticketcd rerun reports/RUN"),
            ("Repeat it until its violation is back, at most 20 times", "ticketcd rerun reports/RUN --until-violation=20"),
            ("Repeat it on your own build of etcd", "ticketcd rerun reports/RUN --etcd ./bin/etcd"),
        ],
    ),
    ("ticketcd heal", &[("Show the pending heal commands, and run them if you agree", "ticketcd heal reports/RUN")]),
    (
        "ticketcd hunt",
        &[
            ("Fuzz your own build for an hour", "ticketcd hunt --etcd ./bin/etcd --budget 1h"),
            ("Repeat scenario 17 of an earlier hunt", "ticketcd hunt --seed 42 --only 17"),
        ],
    ),
    ("ticketcd shrink", &[("Reduce the scenario of a failed run, for at most ten minutes", "ticketcd shrink reports/RUN --budget 10m")]),
    (
        "ticketcd canary",
        &[
            ("Find out which known bugs a release has", "ticketcd canary --etcd 3.5.1"),
            ("Look for one bug in your own build", "ticketcd canary --etcd ./bin/etcd --only 'etcd#18667'"),
        ],
    ),
    (
        "ticketcd check",
        &[
            ("Check a run again, and show every detail", "ticketcd check reports/RUN --verbose"),
            ("Check a history recorded by Jepsen", "ticketcd check history.edn --format jepsen-etcd"),
        ],
    ),
    (
        "ticketcd compare",
        &[
            ("Compare two runs, or two series made with `run --runs 6`", "ticketcd compare reports/before -- reports/after"),
            ("Compare runs that differ in a setting", "ticketcd compare --vary load.buyers reports/few -- reports/many"),
            (
                "Fail if the p99 of purchases got more than 30% worse",
                "ticketcd compare --gate=30% --metric purchase.response.p99 before -- after",
            ),
        ],
    ),
    (
        "ticketcd report",
        &[
            ("Open the report of a run in a browser", "ticketcd report reports/RUN --open"),
            ("Export every operation with its latency", "ticketcd report reports/RUN --csv operations.csv"),
            ("Export every order with its amount", "ticketcd report reports/RUN --orders-csv orders.csv"),
            ("Export each member's figures over time", "ticketcd report reports/RUN --members-csv members.csv"),
        ],
    ),
    ("ticketcd serve", &[("Browse all runs in ./reports", "ticketcd serve")]),
    (
        "ticketcd scenario",
        &[
            ("List the built-in scenarios", "ticketcd scenario list"),
            ("Start your own scenario from a built-in one", "ticketcd scenario show quickstart > mine.toml"),
        ],
    ),
    ("ticketcd scenario list", &[("List the built-in scenarios", "ticketcd scenario list")]),
    ("ticketcd scenario metrics", &[("List the metrics that --objective accepts", "ticketcd scenario metrics")]),
    (
        "ticketcd scenario show",
        &[
            ("Start your own scenario from a built-in one", "ticketcd scenario show quickstart > mine.toml"),
            ("See every key that you can change with --set", "ticketcd scenario show kv --resolved"),
        ],
    ),
    (
        "ticketcd dataset",
        &[
            ("Write a small shop to the cluster at 127.0.0.1:2379", "ticketcd dataset load --users 100 --events 20"),
            ("Remove it again", "ticketcd dataset clean"),
        ],
    ),
    ("ticketcd dataset load", &[("Write a small shop to the cluster at 127.0.0.1:2379", "ticketcd dataset load --users 100 --events 20")]),
    (
        "ticketcd dataset verify",
        &[("Verify a shop, using the settings that it was loaded with", "ticketcd dataset verify --users 100 --events 20")],
    ),
    ("ticketcd dataset clean", &[("Remove the shop under the default prefix, ticketcd/", "ticketcd dataset clean")]),
    ("ticketcd query", &[("List all events", "ticketcd query search"), ("Show the revenue of each event type", "ticketcd query revenue")]),
    ("ticketcd query purchases", &[("List a user's purchases", "ticketcd query purchases anna.allen28")]),
    ("ticketcd query revenue", &[("Show the revenue of one event type", "ticketcd query revenue theatre")]),
    ("ticketcd query search", &[("Find theatre events that mention summer", "ticketcd query search --type theatre --text summer")]),
    (
        "ticketcd buy",
        &[(
            "Buy three tickets; `ticketcd query search` prints the event IDs",
            "ticketcd buy EVENT_ID --buyer anna.allen28 pink=2 yellow=1",
        )],
    ),
    (
        "ticketcd cluster",
        &[("Start three members", "ticketcd cluster up"), ("Kill one of them from another terminal", "ticketcd cluster fault kill m2")],
    ),
    ("ticketcd cluster up", &[("Start five members with TLS", "ticketcd cluster up --members 5 --tls")]),
    (
        "ticketcd cluster fault",
        &[("Cut m1 off from the other members", "ticketcd cluster fault partition m1"), ("Undo all faults", "ticketcd cluster fault heal")],
    ),
    ("ticketcd cluster fault kill", &[("Kill the second member", "ticketcd cluster fault kill m2")]),
    ("ticketcd cluster fault start", &[("Restart the second member after a kill", "ticketcd cluster fault start m2")]),
    ("ticketcd cluster fault pause", &[("Freeze the second member", "ticketcd cluster fault pause m2")]),
    ("ticketcd cluster fault resume", &[("Resume the second member after a pause", "ticketcd cluster fault resume m2")]),
    ("ticketcd cluster fault partition", &[("Cut m1 off from the other members", "ticketcd cluster fault partition m1")]),
    ("ticketcd cluster fault heal", &[("Undo all faults", "ticketcd cluster fault heal")]),
    (
        "ticketcd etcd",
        &[("Install the newest release of 3.6", "ticketcd etcd install 3.6"), ("List the installed binaries", "ticketcd etcd list")],
    ),
    (
        "ticketcd etcd install",
        &[
            ("Install the newest release of 3.6", "ticketcd etcd install 3.6"),
            ("Build etcd's main branch with Go", "ticketcd etcd install main"),
        ],
    ),
    ("ticketcd etcd verify", &[("Verify every binary in the cache", "ticketcd etcd verify")]),
    ("ticketcd etcd list", &[("List the installed binaries", "ticketcd etcd list")]),
    (
        "ticketcd history",
        &[
            ("Print the events of a run", "ticketcd history cat reports/RUN"),
            ("Generate a run with an oversell, without a cluster", "ticketcd history generate --mutation oversell --out oversold"),
        ],
    ),
    ("ticketcd history cat", &[("Save the events of a run as JSON lines", "ticketcd history cat reports/RUN > events.jsonl")]),
    (
        "ticketcd history pack",
        &[("Turn edited events back into a run directory", "ticketcd history pack events.jsonl --run-info run.json --out edited")],
    ),
    (
        "ticketcd history generate",
        &[
            ("List the bugs that you can plant", "ticketcd history generate --mutation list"),
            ("Generate a run with an oversell", "ticketcd history generate --mutation oversell --out oversold"),
        ],
    ),
    ("ticketcd history anomalies", &[("Save the reference as a file", "ticketcd history anomalies > anomalies.md")]),
    (
        "ticketcd schema",
        &[("Save the schema, so that your editor can complete scenario files", "ticketcd schema scenario > scenario.schema.json")],
    ),
    ("ticketcd completions", &[("Install completions for fish", "ticketcd completions fish > ~/.config/fish/completions/ticketcd.fish")]),
    ("ticketcd man", &[("Install the manual pages for your user", "ticketcd man ~/.local/share/man/man1")]),
];

/// `None` for a command whose `-h` lists all of its flags.
pub(super) fn common_flags(path: &str) -> Option<&'static [&'static str]> {
    COMMON_FLAGS.iter().find(|(command, _)| *command == path).map(|(_, flags)| *flags)
}

/// The examples of a command, such as `ticketcd etcd list`.
pub(in crate::cli) fn examples(path: &str) -> &'static [Example] {
    EXAMPLES.iter().find(|(command, _)| *command == path).map_or(&[], |(_, examples)| examples)
}
