//! Turns the arguments of `--fault` into a scenario's keys. What a share or a missing `at` means depends on the rest of the scenario.

use std::time::Duration;

use itertools::Itertools as _;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use ticketcd_base::settings::limits::SPAN_MAX;
use ticketcd_base::settings::problem::Problem;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::{Share, Span, Target};
use ticketcd_base::terminal::announce_once;
use ticketcd_load::fans::Fans;
use toml::{Table, Value};

use super::fault_phrase::{Fault, KILL, PARTITION, PAUSE, Phrase, Start};
use super::{Override, Scenario, ScenarioError, Source, implied, overrides};

/// The pause between faults that follow each other, in a load that ends with its faults.
const GAP: Span = Span::seconds(1);
/// A default crowd takes at least this long to arrive for each fault that is spread over that time.
const ARRIVALS_PER_FAULT: Duration = Duration::from_secs(6);
/// Shares are spread in hundredths of a percent, so that they stay readable.
const WHOLE: u64 = 10_000;

/// All arguments of `--fault`.
#[derive(Clone, Debug, PartialEq)]
pub struct FaultFlags {
    pub phrases: Vec<String>,
    /// The run's seed, from which `random` is generated.
    pub seed: u64,
    /// Whether the load comes from a user's program.
    pub is_for_program: bool,
}

/// What the faults without `at` are spread over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Timeline {
    Sale,
    Clock,
    /// The load ends with its faults, so they simply follow each other.
    Sequence,
}

/// Replaces each `--fault` override with overrides for the scenario keys that it stands for.
pub(super) fn expand(source: &Source, name_or_path: &str, overrides: &[Override]) -> Result<Vec<Override>, ScenarioError> {
    let Some((position, flags)) = overrides.iter().enumerate().find_map(|(position, flag)| Some((position, flag.fault_flags()?))) else {
        return Ok(overrides.to_vec());
    };
    let phrases = flags.phrases.iter().cloned().map(Phrase).collect_vec();
    let parsed: Vec<Option<Fault>> = phrases.iter().map(Phrase::parse).try_collect()?;
    let others = overrides.iter().filter(|flag| flag.fault_flags().is_none() && !flag.is_about_faults()).cloned().collect_vec();
    let others = implied::applying(source, &others);
    let mut rest = overrides::unchecked(source, &others)?;
    rest.drop_unfitting_extras(&others);
    let sells = if flags.is_for_program { rest.program_sells() || rest.shop.is_some() } else { rest.load.is_to_sell() };
    if !sells {
        refuse_start_at_end(&phrases, &parsed)?;
    }
    // A warm-up or a calibration would sell tickets before the faults can count them.
    let may_follow_sale = rest.load.warm_up.0.is_zero() || !implied::is_chosen_by_user(source, &others, "load.warm_up");
    let may_follow_sale = may_follow_sale && sells && !flags.is_for_program && !rest.load.arrivals.has_share();
    let needs_timeline = parsed.iter().any(|fault| fault.as_ref().is_none_or(|fault| fault.start.is_none()));
    let timeline = if rest.load.fans.is_some() {
        let sells_out = rest.clone().with_catalogue_read(name_or_path, &others)?.sells_out_early();
        // Faults that go by the clock must come while fans still arrive. Without a pace of its own, the crowd slows down for them.
        let chosen = rest.load.fans.as_ref().and_then(|fans| fans.over);
        rest.prepare_fans(source, name_or_path, &others);
        let needed = rest.load.fans.as_ref().map(Fans::over).unwrap_or_default().max(ARRIVALS_PER_FAULT * phrases.len() as u32);
        rest.load.duration = chosen.unwrap_or(Span(needed));
        if sells_out { Timeline::Sale } else { Timeline::Clock }
    } else if rest.load.ends_sold_out {
        Timeline::Sale
    } else if rest.load.ends_with_faults {
        Timeline::Sequence
    } else if needs_timeline && may_follow_sale && rest.clone().with_catalogue_read(name_or_path, &others)?.sells_out_early() {
        Timeline::Sale
    } else {
        Timeline::Clock
    };
    let keys = keys(&rest, sells, timeline, flags.seed, phrases.into_iter().zip(parsed).collect());
    Ok([&overrides[..position], &keys, &overrides[position + 1..]].concat())
}

/// Refuses `at 100%` of a load's time, which is the end of the load however long that is.
fn refuse_start_at_end(phrases: &[Phrase], parsed: &[Option<Fault>]) -> Result<(), ScenarioError> {
    let at_end = Some(Start::Share(Share::percent(100)));
    let Some(index) = parsed.iter().position(|fault| fault.as_ref().is_some_and(|fault| fault.start == at_end)) else { return Ok(()) };
    let problem = Problem::new(format!("fault.{index}.at"), "this load sells nothing, so 100% is the moment at which it ends");
    Err(phrases[index].locate(problem.help("choose a smaller share")))
}

fn keys(rest: &Scenario, sells: bool, timeline: Timeline, seed: u64, parsed: Vec<(Phrase, Option<Fault>)>) -> Vec<Override> {
    let typed = parsed.first().map(|(phrase, _)| phrase.typed()).unwrap_or_default();
    let duration = rest.load.duration.0.min(SPAN_MAX);
    let pool = pool(rest);
    let mut random = stream(seed, "fault flags", 0);
    let mut keys = vec![Override::unset("random_faults").typed_as(typed.clone())];
    let mut phrases = Vec::new();
    let mut faults = Vec::new();
    for (phrase, fault) in parsed {
        match fault {
            Some(fault) => faults.push(fault),
            None if timeline == Timeline::Clock => keys.push(Override::new("random_faults", random_faults(&pool)).typed_as(phrase.typed())),
            // The faults of `[random_faults]` go by the clock, so they would miss a short sale.
            None => {
                announce_once(&format!("note: --fault random has chosen its faults with seed {seed}"));
                let count = random.random_range(2..=4_u8);
                faults.extend((0..count).filter_map(|_| pool.choose(&mut random).cloned()));
            }
        }
        phrases.resize(faults.len(), phrase);
    }
    // Without tickets, a share can only be one of the load's time.
    for fault in faults.iter_mut().filter(|_| !sells) {
        if let Some(Start::Share(share)) = fault.start {
            fault.start = Some(Start::Time(Span::milliseconds(share.of(milliseconds(duration)))));
        }
    }
    // A fault that follows another is numbered after all that don't, so a mixed list would lose its order.
    let take_turns = timeline != Timeline::Clock && faults.iter().all(|fault| fault.start.is_none());
    let starts = starts(&faults, timeline, duration);
    let tables = faults.iter().zip(&starts).enumerate().map(|(index, (fault, start))| table(fault, *start, take_turns && index > 0));
    let tables = tables.collect_vec();
    keys.push(Override::new("fault", tables.clone()).typed_as(typed.clone()));
    // Each is set once more by itself, so that an error points into the flag that is wrong.
    for (index, (table, phrase)) in tables.into_iter().zip(phrases).enumerate() {
        keys.push(Override::new(format!("fault.{index}"), table).written_as(phrase));
    }
    if starts.iter().any(|start| matches!(start, Start::Share(_))) {
        keys.push(Override::new("load.warm_up", "0s").typed_as(typed).unless_chosen());
    }
    keys
}

/// What `random` chooses from. These faults need nothing but a cluster that ticketcd has started.
fn pool(scenario: &Scenario) -> Vec<Fault> {
    if scenario.cluster.members == 1 && !scenario.cluster.exists() {
        return vec![Fault::new(&KILL, Target::Leader), Fault::new(&PAUSE, Target::Leader)];
    }
    let pairs = [&KILL, &PAUSE, &PARTITION].into_iter().cartesian_product([Target::Leader, Target::Follower]);
    pairs.map(|(kind, target)| Fault::new(kind, target)).collect()
}

fn random_faults(pool: &[Fault]) -> Table {
    let times = [("from", "1s"), ("every_min", "3s"), ("every_max", "8s")];
    let mut table: Table = times.into_iter().map(|(key, time)| (key.to_owned(), time.into())).collect();
    table.insert("pool".to_owned(), pool.iter().map(Fault::inject).collect_vec().into());
    table
}

fn table(fault: &Fault, start: Start, follows_previous: bool) -> Table {
    let single = |key: &str, value: Value| Table::from_iter([(key.to_owned(), value)]);
    let mut table = match start {
        Start::Time(time) => single("at", time.to_string().into()),
        Start::Share(share) => single("when", single("event", single("sold", share.to_string().into()).into()).into()),
    };
    table.insert("inject".to_owned(), fault.inject());
    if follows_previous {
        table.insert("after_previous".to_owned(), true.into());
    }
    table
}

fn milliseconds(time: Duration) -> u64 {
    Span(time.min(SPAN_MAX)).whole_milliseconds()
}

/// The start of each fault. Those without one are spread evenly between their neighbours that have one.
fn starts(faults: &[Fault], timeline: Timeline, duration: Duration) -> Vec<Start> {
    if timeline == Timeline::Sequence && faults.iter().all(|fault| fault.start.is_none()) {
        return vec![Start::Time(GAP); faults.len()];
    }
    let is_sale = timeline == Timeline::Sale;
    let end = if is_sale { WHOLE } else { milliseconds(duration) };
    let length = |fault: &Fault| if is_sale { 0 } else { milliseconds(fault.lasts().0) };
    let position = |fault: &Fault| match fault.start? {
        Start::Share(share) if is_sale => Some(share.of(WHOLE)),
        Start::Time(time) if !is_sale => Some(milliseconds(time.0)),
        _ => None,
    };
    let mut starts = Vec::new();
    let mut free_from = 0;
    for (index, fault) in faults.iter().enumerate() {
        if let Some(start) = fault.start {
            // After a fault at the very end, only the time before it is left.
            free_from = position(fault).map(|at| at + length(fault)).filter(|over| *over < end).unwrap_or(free_from);
            starts.push(start);
            continue;
        }
        let until = faults[index..].iter().find_map(position).filter(|next| (free_from + 1..end).contains(next)).unwrap_or(end);
        let spread = faults[index..].iter().take_while(|later| position(later).is_none()).filter(|later| later.start.is_none());
        let gaps = spread.clone().count() as u64 + 1;
        let room = until.saturating_sub(free_from);
        // Faults that are too long to take turns overlap.
        let calm = room.checked_sub(spread.map(length).sum()).filter(|calm| *calm > 0);
        let at = free_from + calm.unwrap_or(room) / gaps;
        free_from = if calm.is_some() { at + length(fault) } else { at };
        starts.push(if is_sale { Start::Share(share_at(at)) } else { Start::Time(Span::milliseconds(at - at % 100)) });
    }
    starts
}

/// The share of a position up to [`WHOLE`], in whole percent.
fn share_at(position: u64) -> Share {
    Share::percent(((position + 50) / 100).clamp(1, 99) as u8)
}
