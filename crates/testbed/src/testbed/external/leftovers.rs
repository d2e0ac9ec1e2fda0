//! What a run that was killed has left on a cluster that outlives it: keys below its prefix, leases, and members that it had broken.
//!
//! While a run goes on, a locked file in the user's cache directory names its cluster, its prefix and its directory. The lock ends with the
//! process, however that ends, so that the next command on the cluster finds out. Runs from other machines are known by their keys only.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use ticketcd_base::printable::shell;
use ticketcd_client::etcd::remains::count_leases;
use ticketcd_client::etcd::{Client, Endpoint};
use ticketcd_history::Blob;
use ticketcd_history::quantity::{counted, keys_and_leases};
use ticketcd_history::request::{Range, ResponseBody, prefix_end};
use ticketcd_model::Keyspace;
use ticketcd_shop::dataset::{Survey, has_revocable_lease};
use tokio::time::timeout;

use super::{DEFAULT_PREFIX, External, heal};
use crate::release;

/// How long the cluster may take for one response: nobody waits for this.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The most runs that are named.
const RUNS_MAX: usize = 5;

/// The shortest tag of a run: its time in milliseconds, behind a letter.
const TAG_LENGTH_MIN: usize = 8;

/// A run that goes on, as others find it.
#[derive(Serialize, Deserialize)]
pub struct OpenRun {
    pub cluster: u64,
    pub endpoints: Vec<String>,
    pub prefix: String,
    pub directory: PathBuf,
    /// Whether its keys are removed at its end.
    pub removes_keys: bool,
    /// The command that removes its keys and leases. Earlier builds did not save it.
    #[serde(default)]
    pub clean_command: Option<String>,
}

/// The file of a run that goes on. Dropping it leaves the file: what was not removed is found there.
#[derive(Debug)]
pub struct Registration {
    path: PathBuf,
    _locked: File,
}

/// Something that a run has left behind, and what to do about it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Leftover(String);

impl OpenRun {
    /// Writes down that the run goes on.
    pub(super) fn register(&self, run_tag: &str) -> io::Result<Registration> {
        let directory = directory().ok_or(io::ErrorKind::NotFound)?;
        fs::create_dir_all(&directory)?;
        let path = directory.join(format!("{run_tag}.json"));
        let mut file = File::create(&path)?;
        file.lock()?;
        file.write_all(&serde_json::to_vec_pretty(self)?)?;
        Ok(Registration { path, _locked: file })
    }
}

impl Registration {
    /// The run has left nothing behind.
    pub fn remove(self) {
        // A file that stays is removed by the next command, which finds nothing.
        let _ = fs::remove_file(&self.path);
    }
}

fn directory() -> Option<PathBuf> {
    release::cache_directory().ok().map(|cache| cache.join("runs"))
}

/// The runs of this user, each with its file and whether it goes on.
fn runs() -> Vec<(PathBuf, OpenRun, bool)> {
    let files = directory().and_then(|directory| fs::read_dir(directory).ok()).into_iter().flatten().flatten();
    let run = |path: PathBuf| {
        let run = serde_json::from_slice(&fs::read(&path).ok()?).ok()?;
        let goes_on = File::open(&path).ok()?.try_lock().is_err();
        Some((path, run, goes_on))
    };
    files.filter_map(|entry| run(entry.path())).collect()
}

/// The members that runs of this user have left broken, for endpoints that do not respond.
pub fn broken_at(endpoints: &[Endpoint]) -> Vec<Leftover> {
    let is_here = |run: &OpenRun| endpoints.iter().any(|endpoint| run.endpoints.contains(&endpoint.to_string()));
    let ended = runs().into_iter().filter(|(_, run, goes_on)| !goes_on && is_here(run));
    ended.take(RUNS_MAX).flat_map(|(_, run, _)| broken(&run)).collect()
}

fn broken(run: &OpenRun) -> Vec<Leftover> {
    let directory = shell::word(&run.directory.to_string_lossy());
    let broken = |member| Leftover(format!("an earlier run may have left {member} broken: heal it with `ticketcd heal {directory}`"));
    heal::read(&run.directory).unwrap_or_default().into_iter().map(|heal| broken(heal.member)).collect()
}

/// What runs of this user that have ended left on the cluster of a client. `except` is a prefix that is about to be used or removed.
pub async fn of_this_user(client: &Client, except: &str) -> Vec<Leftover> {
    let mut left = Vec::new();
    // A store without a cluster id is known by its address.
    let is_here =
        |run: &OpenRun| run.cluster == client.cluster_id() && (run.cluster != 0 || run.endpoints.contains(&client.endpoint().to_string()));
    let ended = runs().into_iter().filter(|(_, run, goes_on)| is_here(run) && !goes_on);
    for (path, run, _) in ended.take(RUNS_MAX) {
        let broken = broken(&run);
        let keys = if run.removes_keys { count(client, &run.prefix).await } else { Some(0) };
        // A user who may not list leases cannot remove those without a key either.
        let leases = count_own_leases(client, &run.prefix).await.unwrap_or(0);
        if broken.is_empty() && keys == Some(0) && leases == 0 {
            let _ = fs::remove_file(path);
        }
        left.extend(broken);
        if let Some(remains) = keys_and_leases(keys.unwrap_or(0), leases).filter(|_| run.prefix != except) {
            let removal = removal(client, &run.prefix, run.clean_command);
            left.push(Leftover(format!("an earlier run left {remains} below {}: {removal}", run.prefix)));
        }
    }
    left
}

/// The same, and the keys that runs from other machines have below the prefixes that runs have by default.
pub(super) async fn of_everyone(client: &Client) -> Vec<Leftover> {
    let mut left = of_this_user(client, "").await;
    let known: Vec<String> = runs().into_iter().map(|(_, run, _)| run.prefix).collect();
    let first = format!("{DEFAULT_PREFIX}r");
    let (mut key, range_end) = (Blob::from(first.as_str()), prefix_end(first.as_bytes()));
    for _ in 0..RUNS_MAX {
        let range = Range { key, range_end: range_end.clone(), limit: 1, keys_only: true, serializable: true, ..Range::default() };
        let Ok(response) = client.range(&range, TIMEOUT).await else { break };
        let ResponseBody::Range(found) = response.body else { break };
        let Some(found) = found.kvs.first().map(|kv| kv.key.to_text()) else { break };
        let Some(prefix) = prefix_of_run(&found) else { break };
        key = prefix_end(prefix.as_bytes());
        if known.contains(&prefix) {
            continue;
        }
        if let Some(keys @ 1..) = count(client, &prefix).await {
            let (keys, removal) = (counted(keys, "key"), removal(client, &prefix, None));
            left.push(Leftover(format!("another run has {keys} below {prefix}: unless it is still going on, {removal}")));
        }
    }
    left
}

/// The prefix of the run that a key belongs to: `ticketcd/rmjfq1x3k/user:ann` is below `ticketcd/rmjfq1x3k/`.
fn prefix_of_run(key: &str) -> Option<String> {
    let (tag, _) = key.strip_prefix(DEFAULT_PREFIX)?.split_once('/')?;
    let is_tag = tag.len() >= TAG_LENGTH_MIN && tag.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    is_tag.then(|| format!("{DEFAULT_PREFIX}{tag}/"))
}

/// How many leases a prefix has, or 0 if the clean-up would spare them all.
async fn count_own_leases(client: &Client, prefix: &str) -> Option<u64> {
    let clients = std::slice::from_ref(client);
    let leases = count_leases(clients, prefix, TIMEOUT).await?;
    if leases > 0 && timeout(TIMEOUT, has_revocable_lease(clients, &Keyspace::new(prefix), TIMEOUT)).await == Ok(Ok(false)) {
        return Some(0);
    }
    Some(leases)
}

/// How many keys a run has below its prefix; `None` where that cannot be read. Another client's key does not count, or the run would be
/// left over for ever. Tested by `a_killed_run_is_forgotten_although_a_foreign_key_stays`.
async fn count(client: &Client, prefix: &str) -> Option<u64> {
    let all = count_all(client, prefix).await?;
    if all == 0 {
        return Some(0);
    }
    let mut survey = Survey::default();
    match timeout(TIMEOUT, survey.count(std::slice::from_ref(client), &Keyspace::new(prefix), TIMEOUT)).await {
        Ok(Ok(())) => Some(survey.own_keys),
        // There was no time to look at every key, and those that were seen are not the run's.
        _ if survey.own_keys == 0 && survey.all_keys > 0 => None,
        _ => Some(all.saturating_sub(survey.all_keys) + survey.own_keys),
    }
}

async fn count_all(client: &Client, prefix: &str) -> Option<u64> {
    let (key, range_end) = (Blob::from(prefix), prefix_end(prefix.as_bytes()));
    // Any member may respond: what a run broke may have been the leader.
    let range = Range { key, range_end, count_only: true, serializable: true, ..Range::default() };
    let ResponseBody::Range(found) = client.range(&range, TIMEOUT).await.ok()?.body else { return None };
    u64::try_from(found.count).ok()
}

/// What to do about keys below a prefix. Without the run's own command, it is the one for the cluster of `client`, without credentials.
fn removal(client: &Client, prefix: &str, command: Option<String>) -> String {
    let cluster = External { endpoints: vec![client.endpoint().to_string()], ..External::default() };
    format!("remove them with `{}`", command.or_else(|| cluster.clean_command(prefix)).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_a_run_are_known_by_their_prefix() {
        assert_eq!(prefix_of_run("ticketcd/rmjfq1x3k/user:ann").as_deref(), Some("ticketcd/rmjfq1x3k/"));
        for other in ["ticketcd/revenue/x", "ticketcd/user:ann", "other/rmjfq1x3k/a", "ticketcd/rmjfq1x3k"] {
            assert_eq!(prefix_of_run(other), None, "{other}");
        }
    }
}
