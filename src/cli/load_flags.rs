//! The shorthands for the most common changes to a scenario, such as `--clients`, `--rate` and `--duration`.

use std::ffi::OsStr;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use clap::{Arg, Command, Error};
use ticketcd_base::settings::limits::SPAN_MAX;
use ticketcd_base::settings::units::Span;
use ticketcd_report::numbers::{count, counted};

use super::note_wrapped;
use crate::scenario::{FaultFlags, Override, Scenario, ScenarioError};

#[derive(Default, clap::Args)]
pub(super) struct LoadFlags {
    /// Sell to this many fans, who arrive on schedule and order once each. By default, `sale` has enough to buy every ticket
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    fans: Option<String>,
    /// The time within which the fans arrive, such as 10s. With 0s, they all come at once. By default, up to 500 come per second, and
    /// fewer if the faults need more time
    #[arg(long, value_name = "TIME")]
    over: Option<String>,
    /// Number of concurrent clients. They replace a scenario's fans. Short for --set load.buyers=N [alias: --buyers]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    clients: Option<String>,
    // A flag of its own instead of an alias, so that errors can quote the name that was typed.
    #[arg(long, value_name = "N", allow_negative_numbers = true, hide = true, conflicts_with = "clients")]
    buyers: Option<String>,
    /// Send this many operations per second, such as 500. The scenario's arrivals are replaced with a constant open-loop rate, which
    /// covers all operations of the mix. A percentage, such as 60%, is relative to the rate that a short calibration reaches
    #[arg(long, allow_negative_numbers = true)]
    rate: Option<String>,
    /// How long the load lasts, such as 30s or 8h, up to 7d. The warm-up is not included
    #[arg(long, value_name = "TIME")]
    duration: Option<String>,
    /// End the load after this many operations. The warm-up is not included, and --duration becomes an upper limit
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    total: Option<String>,
    /// Send every operation to the member that is the leader when the load starts. Short for --set load.members=leader
    #[arg(long)]
    target_leader: bool,
    /// Number of etcd members to start. Short for --set cluster.members=N
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub members: Option<String>,
    /// Round-trip time between every two members, such as 30ms. Short for --set cluster.peer_round_trip=TIME
    #[arg(long, value_name = "TIME")]
    peer_round_trip: Option<String>,
    /// Number of events on sale. Short for --set dataset.events=N
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    events: Option<String>,
    /// Exact number of tickets on sale. They are divided evenly among the events and their ticket types. Short for --set dataset.tickets=N
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    tickets: Option<String>,
    /// Tickets of each type of each event, such as 5000 or 50..500. For an exact total, use --tickets instead
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    stock: Option<String>,
    /// Price of a ticket, such as 49.90 or 20..80
    #[arg(long, allow_negative_numbers = true)]
    price: Option<String>,
    /// Sell the tickets in this CSV or .xlsx file. It needs the columns event, price and quantity
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    catalogue: Option<String>,
    /// Inject a fault, such as 'kill leader at 25%'. Write 'KIND TARGET [at TIME or SHARE] [for TIME]', where KIND is kill, pause,
    /// partition, power-loss, terminate or restart, and TARGET is leader, follower, any, minority, majority, all or a name such as m1. A
    /// SHARE counts the tickets sold, or the time if the load sells nothing. Faults without `at` are spread over the load, and `random`
    /// generates some from the seed. You can repeat this flag. It replaces the scenario's own faults
    #[arg(long, value_name = "FAULT", conflicts_with = "no_faults")]
    fault: Vec<String>,
    /// Run the scenario without its faults. Objectives about those faults are dropped too
    #[arg(long)]
    pub no_faults: bool,
    /// Override a scenario key, such as cluster.members=5. You can repeat this flag. List entries are counted from 0, so fault.0.at is
    /// the time of the first fault. `ticketcd scenario show NAME --resolved` prints every key
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

impl LoadFlags {
    pub(super) fn has_fault_flags(&self) -> bool {
        !self.fault.is_empty()
    }

    /// The keys that these flags set in a run with this seed. A shorthand wins over `--set` for its own key.
    pub(super) fn overrides(&self, seed: u64, is_for_program: bool) -> Result<Vec<Override>, ScenarioError> {
        let rate = self.rate.as_ref().map(|typed| {
            let number = typed.strip_suffix("/s").unwrap_or(typed);
            Override::from_flag("--rate", "load.arrivals.constant.rate", number).typed_as(format!("--rate {typed}"))
        });
        let catalogue =
            self.catalogue.as_deref().map(|path| Override::new("dataset.catalogue", path).typed_as(format!("--catalogue {path}")));
        let plain = [
            ("--fans", "load.fans.count", &self.fans),
            ("--over", "load.fans.over", &self.over),
            ("--clients", "load.buyers", &self.clients),
            ("--buyers", "load.buyers", &self.buyers),
            ("--duration", "load.duration", &self.duration),
            ("--total", "load.total", &self.total),
            ("--events", "dataset.events", &self.events),
            ("--tickets", "dataset.tickets", &self.tickets),
            ("--members", "cluster.members", &self.members),
            ("--peer-round-trip", "cluster.peer_round_trip", &self.peer_round_trip),
        ];
        let plain = plain.into_iter().filter_map(|(flag, key, text)| Some(Override::from_flag(flag, key, text.as_deref()?)));
        let ranges = [("stock", &self.stock), ("price", &self.price)];
        let plain = plain.chain(ranges.into_iter().filter_map(|(name, typed)| Some(dataset_range(name, typed.as_deref()?))));
        let leader = self.target_leader.then(|| Override::new("load.members", "leader").typed_as("--target-leader".to_owned()));
        let mut set = Override::parse_all(&self.set)?;
        let mut overrides = self.implied_overrides();
        // The faults come before `--set`, which can then change their other keys.
        if !self.fault.is_empty() {
            overrides.push(Override::faults(FaultFlags { phrases: self.fault.clone(), seed, is_for_program }));
            set.retain(|change| change.path() != "fault");
        }
        Ok(overrides.into_iter().chain(set).chain(plain).chain(rate).chain(leader).chain(catalogue).collect())
    }

    /// Keeps the scenario from ending the load before --total or --duration does. Any flag for the same keys comes later, and wins.
    fn implied_overrides(&self) -> Vec<Override> {
        let unlimited =
            self.total.iter().map(|total| Override::new("load.duration", Span(SPAN_MAX).to_string()).typed_as(format!("--total {total}")));
        let timed = self.duration.iter().map(|time| Override::unset("load.ends_with_faults").typed_as(format!("--duration {time}")));
        unlimited.chain(timed).map(|change| change.in_passing(&[])).collect()
    }

    /// Removes the faults if asked to, and those settings of a scenario that would defeat a shorthand.
    pub(super) fn adjust(&self, scenario: &mut Scenario) {
        let changes_concurrency = self.clients.is_some() || self.buyers.is_some() || self.rate.is_some();
        if changes_concurrency
            && !self.sets("load.in_flight_min")
            && let Some(minimum) = scenario.load.in_flight_min.take()
        {
            let minimum = count(minimum.into());
            note_wrapped(&format!(
                "note: you changed the load, so the run no longer requires {minimum} requests in flight (load.in_flight_min)"
            ));
        }
        if self.no_faults {
            let dropped = scenario.remove_faults();
            if dropped > 0 {
                note_wrapped(&format!("note: dropped {} about faults that will not be injected", counted(dropped as u64, "objective")));
            }
        }
    }

    /// The first of these flags that makes sense only for ticketcd's own clients.
    pub(super) fn flag_for_clients(&self) -> Option<&'static str> {
        let flags = [
            ("--fans", &self.fans),
            ("--over", &self.over),
            ("--clients", &self.clients),
            ("--buyers", &self.buyers),
            ("--rate", &self.rate),
            ("--total", &self.total),
        ];
        flags.into_iter().find(|(_, value)| value.is_some()).map(|(flag, _)| flag)
    }

    fn sets(&self, key: &str) -> bool {
        self.set.iter().any(|text| text.split_once('=').is_some_and(|(path, _)| path.trim() == key))
    }
}

/// The override of `--stock` or `--price`, which take a number or `MIN..MAX` as they do in `dataset load`.
fn dataset_range(name: &str, typed: &str) -> Override {
    let value = typed.split_once("..").map_or_else(|| typed.to_owned(), |(min, max)| format!("{{ min = {min}, max = {max} }}"));
    Override::from_flag(name, &format!("dataset.{name}"), &value).typed_as(format!("--{name} {typed}"))
}

/// Hides a shared flag on a command where it makes no sense, and rejects it there with the reason.
pub(super) fn not_applicable(reason: &'static str) -> impl FnOnce(Arg) -> Arg {
    move |flag| {
        let is_switch = !flag.get_action().takes_values();
        if is_switch {
            flag.hide(true).value_parser(Rejected(reason).map(|typed| typed == "true"))
        } else {
            flag.hide(true).value_parser(Rejected(reason))
        }
    }
}

#[derive(Clone)]
struct Rejected(&'static str);

impl TypedValueParser for Rejected {
    type Value = String;

    fn parse_ref(&self, command: &Command, flag: Option<&Arg>, value: &OsStr) -> Result<String, Error> {
        // clap also parses the default of a switch that was not given.
        if value == "false" && flag.is_some_and(|flag| !flag.get_action().takes_values()) {
            return Ok("false".to_owned());
        }
        let name = flag.and_then(Arg::get_long).unwrap_or_default();
        Err(Error::raw(ErrorKind::ArgumentConflict, format!("--{name} does not apply to `{}`: {}\n", command.get_name(), self.0)))
    }
}
