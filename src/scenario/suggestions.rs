//! What the author of a scenario probably meant by a key or a metric that does not exist.

use itertools::Itertools;
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::nearest;

use super::keys::paths;

/// A key such as `for` exists in too many tables to list them all.
const PLACES_MAX: usize = 12;

/// What faults call the members that they hit, and what people guess.
const VICTIM_KEYS: [&str; 5] = ["target", "isolate", "on", "member", "node"];

/// Keys, each with the names that other load-testing tools use for it.
const SYNONYMS: [(&str, &[&str]); 11] = [
    ("dataset.tickets", &["seats", "quantity", "capacity", "inventory", "total_tickets", "num_tickets", "ticket_count"]),
    ("load.buyers", &["concurrency", "vus", "workers", "threads", "parallel", "parallelism", "num_clients"]),
    ("load.arrivals.constant.rate", &["qps", "rps", "tps", "ops", "throughput", "rate_limit", "arrival_rate"]),
    ("load.duration", &["time", "time_limit", "length", "runtime", "run_time", "seconds"]),
    ("load.warm_up", &["warmup"]),
    ("load.channels", &["conns", "connections"]),
    ("load.workload.kv.read", &["consistency"]),
    ("load.housekeeping.compact_every", &["compact_interval"]),
    ("load.housekeeping.keep_revisions", &["compact_index_delta"]),
    ("cluster.peer_round_trip", &["rtt", "latency", "delay", "ping", "round_trip", "network_delay", "network_latency"]),
    ("cluster.members", &["nodes", "replicas", "servers", "cluster_size"]),
];

/// Metrics, each with words that people use for it.
const METRIC_SYNONYMS: [(&str, &[&str]); 7] = [
    ("failed_share", &["error", "errors", "failure", "failures", "availability"]),
    ("operations_per_second", &["throughput", "qps", "rps", "tps", "ops"]),
    ("outage.write.max", &["downtime", "outage"]),
    ("members.memory_max", &["memory", "rss"]),
    ("members.cpu_max", &["cpu"]),
    ("members.database_max", &["database", "db"]),
    ("leader_changes", &["elections", "changes"]),
];

/// The key that other tools call by this name.
fn synonym(name: &str) -> Option<&'static str> {
    SYNONYMS.iter().find(|(_, names)| names.contains(&name)).map(|(key, _)| *key)
}

/// The key that a word such as `nodes` or `election-timeout` stands for, outside of any table.
pub fn key_called(word: &str) -> Option<String> {
    let name = word.replace('-', "_");
    let is_called_so = |path: &String| *path == name || path.split_once('.').is_some_and(|(_, rest)| rest == name);
    // These are named after the flags of etcd's `benchmark`.
    let of_kv = || Some(format!("load.workload.kv.{name}")).filter(|path| paths().contains(path));
    synonym(&name).map(str::to_owned).or_else(|| paths().into_iter().find(|path| !path.contains('[') && is_called_so(path))).or_else(of_kv)
}

/// Advice for the unknown key `key` in the table at `table`, which accepts the keys `accepted`.
pub(super) fn for_key(table: &str, key: &str, accepted: &[&str]) -> String {
    if key == "seed" {
        return "the seed is not part of a scenario; pass it with --seed".to_owned();
    }
    // Inside a fault, `duration` means how long the fault lasts and not `load.duration`.
    let lasts = accepted.iter().find(|name| key == "duration" && ["for", "restart_after"].contains(name));
    let starts = accepted.iter().find(|name| ["time", "start"].contains(&key) && **name == "at");
    let victim = accepted.iter().find(|name| table.contains("inject.") && VICTIM_KEYS.contains(&key) && VICTIM_KEYS.contains(name));
    let did_you_mean = |near: &str| format!("did you mean `{near}`?");
    let same_part = table.split('.').next().filter(|part| !part.is_empty());
    // `restart` in a kill is short for `restart_after`, although there is a fault of that name too.
    let is_longer_form = |name: &&&str| name.strip_prefix(key).is_some_and(|rest| rest.starts_with('_'));
    let longer = accepted.iter().find(is_longer_form).filter(|_| table.contains("inject."));
    let plural = accepted.iter().find(|name| name.strip_suffix('s') == Some(key));
    (lasts.or(starts).or(longer).or(plural).or(victim).map(|name| did_you_mean(name)))
        .or_else(|| synonym(key).filter(|known| known.rsplit_once('.').is_some_and(|(within, _)| within == table)).map(did_you_mean))
        .or_else(|| belongs_in(&places_within(same_part?, key)))
        .or_else(|| belongs_in(&shallowest_places(key)))
        .or_else(|| synonym(key).map(did_you_mean))
        .or_else(|| nearest(key, accepted.iter().copied()).map(did_you_mean))
        .unwrap_or_else(|| format!("the valid keys here are {}", accepted.join(", ")))
}

/// Advice for the unknown choice `name` of the key at `path`. It always lists the choices.
pub(super) fn for_choice(path: &str, name: &str, choices: &[&str]) -> String {
    let hint = belongs_in(&places_within(path, name))
        .map(|sentence| format!("{sentence}. "))
        .or_else(|| nearest(name, choices.iter().copied()).map(|near| format!("did you mean `{near}`? ")));
    let the = if hint.is_some() { "The" } else { "the" };
    format!("{}{the} choices are {}", hint.unwrap_or_default(), choices.join(", "))
}

/// The full names of all keys called `key`. `load.alternatives` is left out because it only repeats the strategies.
fn places(key: &str) -> impl Iterator<Item = String> {
    let is_match = move |path: &String| path.rsplit('.').next() == Some(key) && !path.starts_with("load.alternatives.");
    paths().into_iter().filter(is_match).map(|path| path.replace("[]", ""))
}

fn places_within(table: &str, key: &str) -> Vec<String> {
    let prefix = format!("{table}.");
    places(key).filter(|path| path.starts_with(&prefix)).sorted_by_key(|path| !path.starts_with("load.strategy.")).collect()
}

fn shallowest_places(key: &str) -> Vec<String> {
    places(key).min_set_by_key(|path| path.matches('.').count())
}

/// Says where a key belongs, given its full names.
fn belongs_in(places: &[String]) -> Option<String> {
    let quoted = |places: &[String]| places.iter().map(|path| format!("`{path}`")).join(", ");
    Some(match places {
        [] => return None,
        [only] => match only.rsplit_once('.') {
            None => "it belongs at the top level of the file, outside of any other table".to_owned(),
            Some((list @ ("fault" | "objective" | "known"), _)) => format!("it belongs in a `[[{list}]]` table"),
            Some((table, _)) => format!("it belongs in `[{table}]`, so its full name is `{only}`"),
        },
        many if many.len() > PLACES_MAX => format!("it belongs in another table, for example {}", quoted(&many[..3])),
        [leading @ .., last] => format!("it belongs in another table: {} or `{last}`", quoted(leading)),
    })
}

/// The metric that `text` probably stands for, in a workload whose main operation is `main_operation`.
pub(super) fn metric_like(text: &str, main_operation: &str) -> Option<String> {
    let names: Vec<String> = Metric::all().map(|(_, name)| name).collect();
    let lowercase = text.to_lowercase().replace("p999", "p99.9").replace("median", "p50").replace("avg", "mean");
    let words: Vec<&str> = lowercase.split(['.', '_', '-']).collect();
    // A latency with parts missing or in another order: `p99`, `put.p99`, `latency_p95`.
    let statistic = ["p99.9", "p99", "p95", "p90", "p50", "mean", "stddev"].into_iter().find(|statistic| lowercase.contains(statistic));
    let statistic = statistic.or_else(|| words.contains(&"latency").then_some(if words.contains(&"max") { "max" } else { "p99" }));
    if let Some(write) = ["commit", "fsync"].into_iter().find(|write| lowercase.contains(write)) {
        return Some(format!("members.{write}.{}", statistic.unwrap_or("p99")));
    }
    if let Some(statistic) = statistic.filter(|_| !lowercase.contains("deliver") && !words.contains(&"sold")) {
        let operations = Metric::OPERATIONS.map(|operation| operation.name());
        let named = operations.iter().map(String::as_str).find(|operation| words.contains(operation));
        let read = words.contains(&"read").then_some("range");
        let write = words.contains(&"write").then_some(main_operation);
        let misspelt = || nearest(words.first()?, operations.iter().map(String::as_str));
        let operation = named.or(read).or(write).or_else(misspelt).unwrap_or(main_operation);
        let clock = if words.contains(&"service") { "service" } else { "response" };
        let of_members = if lowercase.contains("member") { "members." } else { "" };
        return Some(format!("{of_members}{operation}.{clock}.{statistic}"));
    }
    let synonym = || METRIC_SYNONYMS.iter().find(|(_, synonyms)| words.iter().any(|word| synonyms.contains(word))).map(|(name, _)| *name);
    nearest(text, names.iter().map(String::as_str)).or_else(synonym).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortened_setting_of_a_fault_is_completed() {
        assert_eq!(for_key("fault.0.inject.kill", "restart", &["target", "restart_after"]), "did you mean `restart_after`?");
    }

    #[test]
    fn a_misplaced_key_is_sent_to_its_table_from_anywhere() {
        for table in ["", "cluster", "dataset", "fault.0", "objective.1"] {
            assert_eq!(for_key(table, "buyers", &[]), "it belongs in `[load]`, so its full name is `load.buyers`", "{table}");
        }
        for (table, key, advice) in [
            ("", "members", "`cluster.members` or `load.members`"),
            ("load", "shards", "`load.strategy.sharded.shards`"),
            ("load", "lock", "`load.strategy.lock` or `load.workload.coordination.lock`"),
            ("load", "users", "`[dataset]`"),
            ("load", "metric", "a `[[objective]]` table"),
            ("fault.0", "expect", "the top level"),
            ("fault.0", "kill", "`fault.inject.kill`"),
            ("cluster", "nodes", "did you mean `cluster.members`?"),
            ("cluster", "latency", "did you mean `cluster.peer_round_trip`?"),
        ] {
            assert!(for_key(table, key, &[]).contains(advice), "{table}.{key}: {}", for_key(table, key, &[]));
        }
        assert_eq!(for_key("cluster", "member", &["members"]), "did you mean `members`?");
        assert_eq!(for_key("fault.0.inject.pause", "duration", &["target", "for"]), "did you mean `for`?");
        assert_eq!(for_key("load", "zebra", &["mix", "timeout"]), "the valid keys here are mix, timeout");
    }

    #[test]
    fn every_synonym_leads_to_something_that_exists() {
        assert!(SYNONYMS.iter().all(|(key, _)| paths().contains(*key)));
        assert!(METRIC_SYNONYMS.iter().all(|(name, _)| name.parse::<Metric>().is_ok()));
    }

    #[test]
    fn a_guessed_metric_leads_to_a_real_one() {
        for (guess, metric) in [
            ("p99", "put.response.p99"),
            ("latency", "put.response.p99"),
            ("write.p95", "put.response.p95"),
            ("range.p999", "range.response.p99.9"),
            ("purchse.service.p50", "purchase.service.p50"),
            ("error_rate", "failed_share"),
            ("throughput", "operations_per_second"),
            ("purchases_per_sec", "purchases_per_second"),
        ] {
            assert_eq!(metric_like(guess, "put").as_deref(), Some(metric), "{guess}");
        }
    }
}
