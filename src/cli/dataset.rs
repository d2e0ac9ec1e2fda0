//! `ticketcd dataset`.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};
use ticketcd_base::printable;
use ticketcd_base::settings::catalogue::{CatalogueFile, ColumnNames};
use ticketcd_base::settings::types;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::note;
use ticketcd_client::etcd::quota::Account;
use ticketcd_client::etcd::remains::{count_keys, count_leases};
use ticketcd_client::record::Sink;
use ticketcd_client::space::{Plan, tombstone_bytes};
use ticketcd_history::impact::ForeignKeys;
use ticketcd_load::workload::OVERHEAD_BYTES;
use ticketcd_model::Keyspace;
use ticketcd_report::numbers::{count, size};
use ticketcd_report::summary;
use ticketcd_shop::dataset::{self, CleanUp, Dataset, DatasetError, Entry, LoadOptions, Loaded, Progress, Removed, Target, Verified};
use tokio_util::sync::CancellationToken;

use super::connection::{Access, Connection, NamedQuota, open_account};
use super::{Exit, Failure, cannot, interruptible, note_wrapped, print_as};
use crate::scenario::{Scenario, describe_catalogue};
use crate::tasks::blocking;

/// How long a request may take: longer than etcd itself waits for an election.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The longest time of a command, unless `--command-timeout` sets it.
const COMMAND_TIMEOUT: Span = Span::seconds(3_600);
/// How many of the longer prefixes are listed.
const PREFIXES_SHOWN_MAX: usize = 5;

#[derive(clap::Subcommand)]
pub(super) enum Command {
    /// Write the shop's data, or resume an interrupted load
    ///
    /// If the prefix has other keys, nothing is written unless you pass --force. Keys that ticketcd did not write are never overwritten.
    Load {
        #[command(flatten)]
        shop: Shop,
        /// First remove the keys that ticketcd wrote under the prefix, then write the shop even if other keys remain. Runs under longer
        /// prefixes stay, and with an empty prefix nothing is removed
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        quota: NamedQuota,
        #[command(flatten)]
        access: Access,
    },
    /// Read the data back and compare every key with its expected value
    Verify {
        #[command(flatten)]
        shop: Shop,
        #[command(flatten)]
        access: Access,
    },
    /// Remove the keys and leases that ticketcd has left under the prefix
    ///
    /// All other keys stay, and the first few are listed. Runs and shops under a longer prefix stay too, so pass a run's own prefix to
    /// remove its keys. The keys of a run that is still going on are never removed.
    ///
    /// Each deletion adds a tombstone to the database, so the command stops early rather than take the database above 95% of its quota.
    Clean {
        /// Do not ask before removing unmarked keys that look like ticketcd's. Earlier versions left such keys behind
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        quota: NamedQuota,
        #[command(flatten)]
        access: Access,
    },
}

#[derive(clap::Args)]
#[command(next_help_heading = "Shop")]
pub struct Shop {
    /// Number of users
    #[arg(long, default_value_t = types::Dataset::default().users)]
    users: u32,

    /// Take the events from this CSV or .xlsx file, which has the columns event, price, quantity and optionally ticket type
    #[arg(long, value_name = "FILE", conflicts_with_all = ["events", "ticket_types", "stock", "price"])]
    catalogue: Option<PathBuf>,

    /// Map a column of the catalogue to your own heading, as in dataset.columns.quantity=tickets_left, or set dataset.encoding. You can repeat this flag
    #[arg(long = "set", value_name = "KEY=VALUE", requires = "catalogue", value_parser = catalogue_setting)]
    settings: Vec<CatalogueSetting>,

    /// Number of events
    #[arg(long, default_value_t = types::Dataset::default().events)]
    events: u32,

    /// Ticket types per event
    #[arg(long, default_value_t = types::Dataset::default().ticket_types)]
    ticket_types: u8,

    /// Tickets per type: an exact number, or a range to sample from
    #[arg(long, value_name = "MIN..MAX", default_value = "50..500", value_parser = stock)]
    stock: types::Stock,

    /// Price of a ticket: an exact price such as 9.90, or a range to sample from. Without it, prices range from 5 to 250
    #[arg(long, value_name = "MIN..MAX", value_parser = prices)]
    price: Option<types::Prices>,

    /// Seed for the generated data. The same seed always gives the same data
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl Shop {
    fn generate(&self, keys: &Keyspace) -> Result<Dataset, Failure> {
        let Self { users, events, ticket_types, stock, price, seed, .. } = *self;
        let mut columns = Vec::new();
        let mut encoding = None;
        for setting in &self.settings {
            match setting {
                CatalogueSetting::Column(pair) => columns.push(pair.clone()),
                CatalogueSetting::Encoding(name) => encoding = Some(name.as_str()),
            }
        }
        // `catalogue_setting` has already rejected unknown columns.
        let names = column_names(&columns).unwrap_or_default();
        let listing = self.catalogue.as_deref().map(|path| Scenario::read_catalogue_with(path, &names, encoding)).transpose()?;
        listing.iter().flat_map(|listing| &listing.remarks).for_each(|remark| note_wrapped(&format!("note: {remark}")));
        let catalogue = self.catalogue.clone().map(|path| CatalogueFile { path, listing });
        let spec = types::Dataset { users, catalogue, events, ticket_types, stock, price, ..types::Dataset::default() };
        spec.check().map_err(|problem| {
            let flag = problem.path.split('.').nth(1).unwrap_or_default().replace('_', "-");
            Failure::usage(format!("--{flag}: {}", problem.message))
        })?;
        Dataset::generate(&spec, seed, keys).map_err(Failure::from)
    }
}

#[derive(Clone)]
enum CatalogueSetting {
    /// A column, and its heading in the file.
    Column((String, String)),
    Encoding(String),
}

/// The flag is spelled as for `run`, so that the advice in a catalogue's errors fits both commands.
fn catalogue_setting(text: &str) -> Result<CatalogueSetting, String> {
    let unknown = "this command can only set dataset.encoding and columns, as in dataset.columns.quantity=tickets_left";
    let (key, value) = text.split_once('=').ok_or(unknown)?;
    let value = value.trim().trim_matches('"').to_owned();
    if key.trim() == "dataset.encoding" {
        return Ok(CatalogueSetting::Encoding(value));
    }
    let pair = (key.strip_prefix("dataset.columns.").ok_or(unknown)?.trim().to_owned(), value);
    column_names(std::slice::from_ref(&pair)).map_err(|error| printable::text(&error.to_string()).into_owned())?;
    Ok(CatalogueSetting::Column(pair))
}

fn column_names(headings: &[(String, String)]) -> serde_json::Result<ColumnNames> {
    serde_json::from_value(headings.iter().cloned().collect::<Value>())
}

fn stock(text: &str) -> Result<types::Stock, String> {
    bounds(text, "a number of tickets").map(|(min, max)| types::Stock { min, max })
}

fn prices(text: &str) -> Result<types::Prices, String> {
    bounds(text, "a price such as 9.90").map(|(min, max)| types::Prices { min, max })
}

/// `MIN..MAX`, or one number for both.
fn bounds<Number: FromStr>(text: &str, what: &str) -> Result<(Number, Number), String> {
    let number = |text: &str| text.trim().parse().map_err(|_| format!("{text:?} is not {what}"));
    let (min, max) = text.split_once("..").unwrap_or((text, text));
    Ok((number(min)?, number(max.trim_start_matches('='))?))
}

pub(super) async fn execute(command: Command) -> Result<Exit, Failure> {
    let stop = interruptible("finishing in-flight requests")?;
    let (Command::Load { access, .. } | Command::Verify { access, .. } | Command::Clean { access, .. }) = &command;
    let ended = access.connection.deadline(COMMAND_TIMEOUT).bound(run_command(&command, &access.connection, stop)).await;
    let show = |sentence: &str, json: &Value| print_as(access.is_json(), json, |_, screen| screen.message(sentence) + "\n");
    match ended? {
        Ok(Done { sentence, json, foreign: None }) => show(&sentence, &json),
        Ok(Done { sentence, mut json, foreign: Some(foreign) }) => {
            json["foreign_keys"] = json!(foreign);
            print_as(access.is_json(), &json, |_, screen| screen.message(&sentence) + "\n" + &summary::foreign_keys(&foreign, screen))
        }
        Err(mismatch @ DatasetError::Mismatch { .. }) => {
            let mismatch = mismatch.to_string();
            let json = json!({ "matches": false, "mismatch": mismatch });
            show(&format!("The dataset was modified: {}.", printable::text(&mismatch)), &json)?;
            Ok(Exit::VIOLATION)
        }
        Err(interrupted @ DatasetError::Interrupted { .. }) => {
            note(format_args!("ticketcd: {interrupted}"));
            Ok(Exit::INTERRUPTED)
        }
        Err(error) => Err(error.into()),
    }
}

/// What was done, in a sentence and as JSON.
struct Done {
    sentence: String,
    json: Value,
    /// What was left under the prefix, because ticketcd did not write it.
    foreign: Option<ForeignKeys>,
}

impl Done {
    /// Adds the longer prefixes that were left alone.
    fn beside(mut self, other_prefixes: &[String]) -> Self {
        if other_prefixes.is_empty() {
            return self;
        }
        let shown: Vec<String> = other_prefixes.iter().take(PREFIXES_SHOWN_MAX).map(|prefix| printable::cell(prefix)).collect();
        let more = if other_prefixes.len() > shown.len() { ", …" } else { "" };
        self.sentence += &format!(
            " ticketcd also has keys under {} ({}{more}), and left them alone. To remove them, pass such a prefix to `dataset clean` \
             with --prefix.",
            if other_prefixes.len() == 1 { "a longer prefix" } else { "longer prefixes" },
            shown.join(", ")
        );
        self.json["other_prefixes"] = json!(other_prefixes);
        self
    }
}

async fn run_command(command: &Command, connection: &Connection, stop: CancellationToken) -> Result<Result<Done, DatasetError>, Failure> {
    let keys = connection.keyspace();
    let prefix = keys.prefix();
    let connect = || target(connection, stop);
    Ok(match command {
        Command::Load { shop, force, quota, .. } => {
            let options = LoadOptions { force: *force, ..LoadOptions::default() };
            let dataset = shop.generate(&keys)?;
            let target = connect().await?;
            let clean_up_bytes = dataset.entries.iter().map(|entry| tombstone_bytes(entry.key.len())).sum();
            let account = open_account(&target.clients, quota, Plan::Load { clean_up_bytes }).await?;
            account.pay_for(&target.sink);
            check_room(&dataset, &target, &account, *force).await?;
            let loaded = dataset::load(&dataset, &target, options, reporter("Writing")).await;
            loaded.map(|Loaded { written, skipped, mut foreign, other_prefixes }| {
                let (users, events, seed) = (shop.users, dataset.catalogue.events.len() as u64, shop.seed);
                let there = if skipped == 0 { String::new() } else { format!(", {} already existed", count(skipped as u64)) };
                let content = match dataset.spec.listing() {
                    Some(listing) => format!("{} users, {}", count(users.into()), describe_catalogue(listing)),
                    None => format!("{} users and {} events", count(users.into()), count(events)),
                };
                let sentence =
                    format!("Wrote {} keys and a marker key under {prefix}{there}: {content}, seed {seed}.", count(written as u64));
                let json = json!({
                    "prefix": prefix, "written": written, "already_existed": skipped, "users": users, "events": events, "seed": seed,
                });
                if let Some(foreign) = &mut foreign {
                    foreign.delete_command = dataset::delete_command(&connection.etcdctl(), &keys, foreign, &other_prefixes);
                }
                Done { sentence, json, foreign }.beside(&other_prefixes)
            })
        }
        Command::Verify { shop, .. } => {
            let verified = dataset::verify(&shop.generate(&keys)?, &connect().await?, reporter("Reading")).await;
            verified.map(|Verified { keys, revision }| {
                let (seed, catalogue) = (shop.seed, if shop.catalogue.is_some() { "the catalogue and " } else { "" });
                let sentence =
                    format!("All {} keys under {prefix} match {catalogue}seed {seed}, at revision {revision}.", count(keys as u64));
                let json = json!({ "prefix": prefix, "matches": true, "keys": keys, "seed": seed, "revision": revision });
                Done { sentence, json, foreign: None }
            })
        }
        Command::Clean { quota, yes, .. } => {
            let target = connect().await?;
            let account = open_account(&target.clients, quota, Plan::Finish).await?;
            account.pay_for(&target.sink);
            let mut clean_up = CleanUp::new(&keys, &target);
            let outcome = remove(&mut clean_up, *yes).await;
            let removed = clean_up.removed;
            let sentence = format!("Removed {removed} under {prefix}.");
            let is_complete = matches!(outcome, Ok(Ok(())));
            if !is_complete && removed != Removed::default() {
                note(printable::text(&sentence));
            }
            if is_complete && count_leases(&target.clients, prefix, target.timeout).await.is_none() {
                note("ticketcd: the cluster did not list its leases for this user, so a lease without a key may remain until it expires");
            }
            let json = json!({ "prefix": prefix, "removed": removed.keys, "revoked": removed.leases });
            let done = Done { sentence, json, foreign: clean_up.foreign_keys(Some(&connection.etcdctl())) };
            outcome?.map(|()| done.beside(&clean_up.other_prefixes()))
        }
    })
}

/// Removes what a marker shows to be ours, and asks about the rest unless the user has already confirmed it.
async fn remove(clean_up: &mut CleanUp<'_>, is_confirmed: bool) -> Result<Result<(), DatasetError>, Failure> {
    if !is_confirmed {
        let doubt = match clean_up.remove_all(reporter("Removing")).await {
            Ok(()) => match clean_up.describe_unproven() {
                Some(doubt) => doubt,
                None => return Ok(Ok(())),
            },
            Err(DatasetError::MayBeRunning { .. }) => {
                "The run under this prefix has not recorded its end, and this store has no leases that could show whether it is still \
                 going on."
                    .to_owned()
            }
            outcome => return Ok(outcome),
        };
        note_wrapped(&doubt);
        if !blocking(ask_to_remove).await?? {
            return Err(Failure::usage("these keys were not removed. If you are sure that nobody needs them, pass --yes"));
        }
    }
    clean_up.confirm();
    Ok(clean_up.remove_all(reporter("Removing")).await)
}

/// Asks on a terminal; elsewhere nobody can answer.
fn ask_to_remove() -> Result<bool, Failure> {
    if !std::io::stdin().is_terminal() {
        return Ok(false);
    }
    note("Remove these keys? [y/N]");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).map_err(cannot(Failure::NotCarriedOut, "read the answer"))?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// Rejects a dataset that would take a member too close to its quota, counting the tombstones that removing it will add.
async fn check_room(dataset: &Dataset, target: &Target, account: &Account, is_replacing: bool) -> Result<(), Failure> {
    let Some(fullest) = account.fullest() else { return Ok(()) };
    // A load that resumes does not write again what is already there.
    let written = if is_replacing { 0 } else { count_keys(&target.clients, &dataset.keys, TIMEOUT).await.unwrap_or(0) };
    let estimate = |entry: &Entry| (entry.key.len() + entry.value.len()) as u64 + OVERHEAD_BYTES + tombstone_bytes(entry.key.len());
    let needed: u64 = dataset.entries.iter().skip(written as usize).map(estimate).sum();
    let room = account.capacity();
    if needed <= room {
        return Ok(());
    }
    let [needed, room, quota] = [needed, room, fullest.quota.0].map(|bytes| size(bytes as f64 / f64::from(1 << 20)));
    Err(Failure::Usage(format!(
        "writing the dataset and removing it later takes about {needed}, but {} has room for only {room} below 90% of its quota of {quota}. \
         Use fewer --users or --events, compact and defragment the cluster, or raise --quota-backend-bytes",
        printable::cell(&fullest.name)
    )))
}

/// The cluster. Nothing is recorded.
async fn target(connection: &Connection, stop: CancellationToken) -> Result<Target, Failure> {
    // Whatever a request fails with is to be reported before the time of the command is up.
    let retry_timeout = connection.limit(COMMAND_TIMEOUT).0.mul_f64(0.5).min(dataset::RETRY_TIMEOUT);
    let timeout = TIMEOUT.min(retry_timeout);
    let sink = Sink::discarding();
    sink.follow_interrupt(stop.clone());
    Ok(Target { clients: connection.connect().await?, sink, timeout, retry_timeout, stop })
}

/// How often a line is printed when standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// A progress bar on a terminal, periodic lines in a log. Dropping it clears what was drawn.
fn reporter(what: &'static str) -> impl FnMut(Progress) {
    let began = Instant::now();
    let mut printed = began;
    let bar = std::io::stderr().is_terminal().then(|| bar(what));
    move |progress| {
        if let Some(bar) = &bar {
            bar.set_length(progress.total as u64);
            bar.set_position(progress.done as u64);
        } else if printed.elapsed() >= LINE_INTERVAL {
            printed = Instant::now();
            note(line(what, progress, began.elapsed()));
        }
    }
}

fn bar(what: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg} {bar:40} {human_pos}/{human_len} keys  {per_sec:0}  {eta} left");
    ProgressBar::new(0).with_message(what).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// What is done, and the remaining time at the current rate.
fn line(what: &str, progress: Progress, elapsed: Duration) -> String {
    let Progress { done, total } = progress;
    let rest = match done {
        0 => String::new(),
        done => format!(", {:.0} s left", elapsed.as_secs_f64() * total.saturating_sub(done) as f64 / done as f64),
    };
    format!("{what}: {} of {} keys{rest}", count(done as u64), count(total as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stock_is_a_range_or_a_number() {
        assert_eq!(stock("5..20").unwrap(), types::Stock { min: 5, max: 20 });
        assert_eq!(stock("5..=20").unwrap(), types::Stock { min: 5, max: 20 });
        assert_eq!(stock("7").unwrap(), types::Stock { min: 7, max: 7 });
        assert!(stock("many").is_err());
    }

    #[test]
    fn a_line_shows_the_remaining_time() {
        let line = |done| line("Writing", Progress { done, total: 400 }, Duration::from_secs(10));
        assert_eq!(line(100), "Writing: 100 of 400 keys, 30 s left");
        assert_eq!(line(0), "Writing: 0 of 400 keys");
    }
}
