//! One random scenario from a seed and an index.
//!
//! Every run of a hunt has a random stream of its own, so that run 12 of seed 7 does not depend on the runs before it, nor on
//! the machine. Each dimension is drawn independently and then limited to what a scenario may contain: every draw is valid, and
//! small enough for a laptop (about 8 s of load, 15 s in all).
//!
//! Some strategies and settings break promises of the shop on any etcd: `naive` oversells. They are drawn too, because what
//! they write exercises etcd like anything else, and the checks that they fail by design are waived in the drawn scenario.

use ticketcd_judge::known_defects::KnownDefect;

use super::features::can_meet;
use super::focus::{break_in_turn, break_often, concentrate};
use crate::fault::{Aim, Draws as FaultDraws};
use crate::release::{EtcdBinary, Version};
use crate::report::waivers::BY_DESIGN;
use crate::run::RunError;
use crate::scenario::streams::stream;
use crate::scenario::suite::CATCH_UP;
use crate::scenario::types::{
    Arrivals, Boards, Cancellations, Closed, Cluster, Constant, Dataset, Housekeeping, Inject, Known, Load, Mix, Pinning, Popularity,
    Queries, Ramp, ReadMode, Retry, Scenario, ScheduledFault, Spike, Stock, Strategy, Workload,
};
use crate::scenario::units::{Rate, Span, Target};
use crate::scenario::{self, ScenarioError, waivers};
use crate::settings::draws::Draws;
use crate::shop::purchase::StrategyDraws;
use crate::testbed::local;

/// Changes whenever the same seed and index draw another scenario than before, so that a hunt is not resumed with other draws.
/// A further fault or strategy is drawn too, and changes it.
pub const DRAW_VERSION: u32 = 3_004 + Inject::DRAWN_COUNT as u32 + 100 * Strategy::NAMES.len() as u32;

/// Every fault that is drawn.
pub fn faults() -> Vec<&'static str> {
    MEMBERS.iter().max().map(|members| Inject::drawn(*members)).unwrap_or_default()
}

/// Sizes of clusters that are drawn.
pub const MEMBERS: [u8; 3] = [1, 3, 5];

/// Tickets of a type that sell out, at most.
const SCARCE: u32 = 100;

/// Seeds of runs are short, because people type them.
const RUN_SEED_MAX: u64 = 1_000_000;

/// What a run of a hunt runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Drawn {
    pub scenario: Scenario,
    /// The seed of its dataset, its load and its random faults.
    pub seed: u64,
}

/// Draws run `index` (from 1) of the hunt with this seed.
///
/// # Errors
/// When what was drawn is not a valid scenario, which is an internal error.
pub fn draw(hunt_seed: u64, index: u32) -> Result<Drawn, ScenarioError> {
    let mut random = stream(hunt_seed, "hunt", index);
    let mut draws = Draws::new(&mut random);
    let seed = draws.number(0..RUN_SEED_MAX);
    let mut scenario = Scenario::new(&format!("hunt-{hunt_seed}-{index}"));
    scenario.description = format!("Drawn: ticketcd hunt --seed {hunt_seed}, run {index}.");
    scenario.cluster = cluster(&mut draws);
    (scenario.dataset, scenario.load) = dataset_and_load(&mut draws);
    add_faults(&mut draws, &mut scenario);
    if matches!(scenario.load.workload, Workload::Api(_)) {
        // So that watch responses are fragmented.
        scenario.cluster.flags.push("--max-request-bytes=131072".to_owned());
    }
    scenario.cluster.flags.extend(catch_up(hunt_seed, index));
    concentrate(&mut scenario, &mut Draws::new(&mut stream(hunt_seed, "hunt focus", index)));
    keep_from_starving(&mut scenario);
    if scenario.load.workload.manages_users() {
        scenario.cluster.auth = true;
        // The default cost would make checking passwords most of the load.
        scenario.cluster.flags.push("--bcrypt-cost=4".to_owned());
    }
    scenario.known = scenario.load.strategy.fails_by_design().iter().map(|check| Known::forever(BY_DESIGN, check)).collect();
    // Parsed and validated like a file, because the file that is kept of it must be accepted too.
    let scenario = scenario::parse("the drawn scenario", &scenario.to_toml())?;
    Ok(Drawn { scenario, seed })
}

/// Draws a run for this etcd, on which these defects fail nothing.
///
/// # Errors
/// As for [`draw`].
pub fn draw_for(seed: u64, run: u32, etcd: &EtcdBinary, waived: &[KnownDefect]) -> Result<Drawn, RunError> {
    let invalid = |error| RunError::Internal(format!("run {run} of seed {seed} has an invalid scenario: {error}"));
    let mut drawn = draw(seed, run).map_err(invalid)?;
    fit(&mut drawn.scenario, &etcd.version);
    waive(&mut drawn.scenario, waived);
    drawn.scenario.cluster.etcd = Some(etcd.path.display().to_string().into());
    Ok(drawn)
}

/// The default of 5,000 entries is more than a run of a hunt writes while a member is away. A stream of its own, so that the other draws are
/// what they were without it.
fn catch_up(hunt_seed: u64, index: u32) -> Option<String> {
    let mut random = stream(hunt_seed, "hunt catch-up", index);
    let mut draws = Draws::new(&mut random);
    let entries = draws.one_of(&[1, 10, 100, 1_000], 100);
    draws.percent(50).then(|| format!("{CATCH_UP}={entries}"))
}

/// Adapts a drawn scenario to where it runs: to the release, and to a machine without FUSE, which has no faults of disks.
fn fit(scenario: &mut Scenario, release: &Version) {
    scenario.leave_out_unavailable(&local::capabilities(&scenario.cluster));
    scenario.fit_release(&release.to_string());
}

/// What a drawn load does, in a word: a strategy that needs no settings, or another workload than the shop.
pub fn subjects() -> Vec<&'static str> {
    Strategy::names_with_defaults().into_iter().chain(Workload::drawn()).collect()
}

fn dataset_and_load(draws: &mut Draws<'_>) -> (Dataset, Load) {
    let strategy = draws.one_of(&Strategy::names_with_defaults(), "optimistic");
    let buyers = buyers(draws);
    let mut dataset = dataset(draws, buyers);
    let load = load(draws, strategy, buyers, &mut dataset);
    let workload = workload(draws);
    if workload == Workload::Shop {
        return (dataset, load);
    }
    let Load { duration, warm_up, arrivals, members, timeout, housekeeping, channels, .. } = load;
    let load = Load { buyers, workload, duration, warm_up, arrivals, members, timeout, housekeeping, channels, ..Load::default() };
    (Dataset::default(), load)
}

fn cluster(draws: &mut Draws<'_>) -> Cluster {
    let members = match draws.number(0..100_u32) {
        0..20 => 1,
        20..75 => 3,
        _ => 5,
    };
    let election = draws.one_of(&[300_u64, 500, 500, 500, 1000, 1000, 1000, 2000], 1000);
    let heartbeats = draws.one_of(&[5_u64, 10, 20], 10);
    let mut flags = Vec::new();
    // Commits of the backend come after each operation, or hardly ever.
    let drawn: [(u32, &str, &[&str]); 3] = [
        (60, "--snapshot-count", &["20", "100", "1000", "10000"]),
        (20, "--backend-batch-limit", &["1", "100", "100000"]),
        (20, "--backend-batch-interval", &["10ms", "1s"]),
    ];
    for (chance, flag, values) in drawn {
        if draws.percent(chance) {
            flags.push(format!("{flag}={}", draws.one_of(values, "")));
        }
    }
    if draws.percent(15) {
        flags.push(format!("--pre-vote={}", draws.percent(50)));
    }
    Cluster {
        members,
        election_timeout: Span::milliseconds(election),
        heartbeat_interval: Span::milliseconds(election / heartbeats),
        assertions: true,
        record_protocol: true,
        flags,
        ..Cluster::default()
    }
}

fn buyers(draws: &mut Draws<'_>) -> u32 {
    match draws.number(0..100_u32) {
        0..8 => 1,
        8..15 => 2,
        _ => draws.magnitude(3, 200),
    }
}

fn dataset(draws: &mut Draws<'_>, buyers: u32) -> Dataset {
    let events = draws.one_of(&[1, 1, 3, 20, 100], 3);
    let stock = if draws.percent(45) {
        // It sells out.
        let max = draws.magnitude(1, SCARCE);
        Stock { min: draws.number(1..=max), max }
    } else {
        let max = draws.magnitude(1_000, 1_000_000);
        Stock { min: max / 2, max }
    };
    let popularity = if draws.percent(40) { Popularity::Uniform } else { Popularity::Zipf(draws.one_of(&[0.5, 1.0, 1.5, 2.0], 1.0)) };
    // With many users, comparisons of all their keys take long.
    let users = draws.one_of(&[50, 50, 2_000], 50);
    Dataset {
        // Fewer users than buyers now and then: two buyers of one user meet in its purchases.
        users: if draws.percent(15) { draws.number(1..=buyers) } else { buyers.max(users) },
        events,
        ticket_types: draws.number(1..=4),
        stock,
        popularity,
    }
}

fn load(draws: &mut Draws<'_>, name: &str, buyers: u32, dataset: &mut Dataset) -> Load {
    let duration = Span::milliseconds(draws.number(10..=20_u64) * 500);
    let mix = mix(draws, name);
    let is_scarce = dataset.stock.max <= SCARCE;
    let boards = if mix.board > 0 { boards(draws, dataset) } else { Boards::default() };
    let retry = match name {
        "optimistic" => draws.one_of(&[Retry::Never, Retry::Never, Retry::SameGuard, Retry::SameGuard, Retry::Blind], Retry::Never),
        _ => Retry::Never,
    };
    let is_stale = draws.percent(25) && name != "fenced-lock";
    let read = if is_stale { ReadMode::Serializable } else { ReadMode::Linearizable };
    let types_max = draws.number(1..=u32::from(dataset.ticket_types).min(3));
    // What is scarce is to be sold in the load that counts.
    let warm_up = if is_scarce { Span::seconds(0) } else { draws.milliseconds(&[0, 200, 500, 1000]) };
    let arrivals = arrivals(draws, name, buyers, duration);
    let quantity_max = draws.number(1..=5);
    let members = match draws.number(0..100_u32) {
        0..45 => Pinning::Pinned,
        45..70 => Pinning::Failover,
        _ => Pinning::Balanced,
    };
    let timeout = draws.milliseconds(&[500, 1000, 2000, 2000, 5000]);
    // A purchase is tried as often as a cancellation, and pauses as long.
    let (attempts, back_off) = (draws.one_of(&[1, 3, 12, 12, 30], 12), draws.milliseconds(&[0, 1, 2, 2, 10]));
    let mut settings = StrategyDraws { draws: Draws::new(draws.random()), buyers, attempts, back_off, retry, read };
    // Only those with defaults are named here.
    let strategy = Strategy::draw(name, &mut settings).unwrap_or_else(|| Load::default().strategy);
    let has_queries = mix.search > 0 || mix.orders > 0 || mix.revenue > 0;
    Load {
        buyers,
        duration,
        warm_up,
        arrivals,
        quantity_max,
        types_max,
        members,
        timeout,
        queries: if has_queries { Queries { read } } else { Queries::default() },
        cancellations: if mix.cancel > 0 { Cancellations { attempts, back_off } } else { Cancellations::default() },
        boards,
        housekeeping: housekeeping(draws, name),
        channels: draws.one_of(&[1, 1, 2, 4], 1),
        mix,
        strategy,
        ..Load::default()
    }
}

fn workload(draws: &mut Draws<'_>) -> Workload {
    let weights = weights(draws, [90, 50, 50, 30, 50, 30, 50]);
    Workload::draw(draws, weights)
}

/// Weights of operations, from none to dominant. Each has its chance, in percent, to be more than none.
fn weights(draws: &mut Draws<'_>, chances: [u32; 7]) -> [u32; 7] {
    chances.map(|chance| if draws.percent(chance) { draws.magnitude(1, 100) } else { 0 })
}

fn mix(draws: &mut Draws<'_>, strategy: &str) -> Mix {
    let [purchase, search, orders, revenue, range_guard, cancel, board] = weights(draws, [90, 35, 35, 25, 40, 35, 50]);
    let mut mix = Mix { purchase, search, orders, revenue, range_guard, cancel, board };
    // Orders are cancelled without a lock, on which these strategies rely.
    if matches!(strategy, "lock" | "fenced-lock") {
        mix.cancel = 0;
    }
    // Without a purchase, the checks of locks and reservations have nothing to look at.
    if matches!(strategy, "lock" | "fenced-lock" | "hold") {
        mix.purchase = mix.purchase.max(10);
    }
    if mix == (Mix { purchase: 0, search: 0, orders: 0, revenue: 0, range_guard: 0, cancel: 0, board: 0 }) {
        mix.purchase = 100;
    }
    mix
}

/// From few and long watches to thousands of short ones. What each write costs is bounded: many watches at the same time
/// are spread over many events.
fn boards(draws: &mut Draws<'_>, dataset: &mut Dataset) -> Boards {
    let open_max = draws.magnitude(1, 2_000);
    if open_max > 100 {
        dataset.events = dataset.events.max(open_max / 10);
        dataset.popularity = Popularity::Uniform;
    }
    Boards { open_max, streams: draws.one_of(&[1, 1, 2, 4, 16], 2), progress_every: draws.milliseconds(&[0, 100, 1_000, 1_000, 5_000]) }
}

/// The closed model, or an open one that offers no more than can be sold: what is shed tests nothing.
fn arrivals(draws: &mut Draws<'_>, strategy: &str, buyers: u32, duration: Span) -> Arrivals {
    if draws.percent(55) {
        return Arrivals::Closed(Closed { think: draws.milliseconds(&[0, 0, 1, 10, 50]) });
    }
    let most = match strategy {
        "lock" | "fenced-lock" => buyers.clamp(2, 20),
        "hold" => buyers.clamp(2, 60),
        _ => (2 * buyers).clamp(2, 200),
    };
    let mut rate = || Rate::PerSecond(f64::from(draws.magnitude(2, most)));
    let (one, other) = (rate(), rate());
    match draws.number(0..4_u8) {
        0 => Arrivals::Constant(Constant { rate: one }),
        1 => Arrivals::Poisson(Constant { rate: one }),
        2 => Arrivals::Ramp(Ramp { from: one, to: other }),
        _ => Arrivals::Spike(Spike { base: one, peak: other, at: within(draws, duration), lasts: draws.milliseconds(&[500, 1000, 3000]) }),
    }
}

/// A moment at which the load still goes on for a second.
fn within(draws: &mut Draws<'_>, duration: Span) -> Span {
    let last = duration.whole_milliseconds().saturating_sub(1_000);
    Span::milliseconds(draws.number(0..=last / 100) * 100)
}

fn housekeeping(draws: &mut Draws<'_>, strategy: &str) -> Housekeeping {
    // Under compaction `quoted` meets etcd#18667 before etcd 3.7, after which a run shows little else.
    let never = if strategy == "quoted" { 70 } else { 35 };
    Housekeeping {
        compact_every: if draws.percent(never) { Span::seconds(0) } else { draws.milliseconds(&[100, 100, 300, 1_000, 3_000]) },
        keep_revisions: draws.one_of(&[0, 1, 1, 10, 100, 1_000, 10_000], 1_000),
        defragment_every: if draws.percent(65) { Span::seconds(0) } else { draws.milliseconds(&[300, 1_000, 3_000]) },
    }
}

/// None, a timetable in which faults overlap as they come, or a pool of random ones. Some defects need many crashes.
fn add_faults(draws: &mut Draws<'_>, scenario: &mut Scenario) {
    let inject = |draws: &mut Draws<'_>| Inject::draw(&mut FaultDraws::new(draws.random(), scenario.cluster.members));
    match draws.number(0..100_u32) {
        0..10 => {}
        10..55 => {
            let count = draws.one_of(&[1_usize, 1, 1, 2, 2, 3, 4], 1);
            scenario.faults = (0..count).map(|_| ScheduledFault::at(within(draws, scenario.load.duration), inject(draws))).collect();
        }
        _ => {
            let count = draws.number(1..=4_usize);
            let pool = (0..count).map(|_| inject(draws)).collect();
            break_often(scenario, pool, draws.milliseconds(&[300, 1_000, 2_000]), draws.percent(60));
        }
    }
}

/// Keeps faults from overlapping where one would leave another without a target, which makes the run invalid.
fn keep_from_starving(scenario: &mut Scenario) {
    let members = scenario.cluster.members;
    let needs_healthy_cluster = |inject: &Inject| matches!(inject.aim(), Aim::Alone(_) | Aim::Serving(_));
    let takes_quorum =
        |inject: &Inject| matches!(inject.aim(), Aim::Down(target) if members == 1 || matches!(target, Target::All | Target::Majority));
    if let Some(random) = &mut scenario.random_faults {
        random.overlap &= !random.pool.iter().any(|inject| needs_healthy_cluster(inject) || takes_quorum(inject));
    }
    let timetable: Vec<Inject> = scenario.faults.iter().map(|fault| fault.inject.clone()).collect();
    if timetable.len() > 1 && timetable.iter().any(needs_healthy_cluster) {
        break_in_turn(scenario, timetable);
    }
}

/// Waives those of these defects of etcd that a scenario can meet.
fn waive(scenario: &mut Scenario, defects: &[KnownDefect]) {
    let met = defects.iter().filter(|defect| can_meet(scenario, defect));
    let all: Vec<Known> = met.flat_map(waivers::of_checks).collect();
    scenario.known.extend(all);
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::time::Duration;

    use ticketcd_judge::explain::Explain;
    use ticketcd_judge::known_defects::KNOWN_DEFECTS;

    use super::*;

    /// Draws of several hunts.
    fn many() -> impl Iterator<Item = Drawn> {
        (0..4_u64)
            .flat_map(|seed| (1..=1_250).map(move |index| (seed, index)))
            .map(|(seed, index)| draw(seed, index).unwrap_or_else(|error| panic!("run {index} of seed {seed}: {error}")))
    }

    #[test]
    fn every_draw_is_valid_and_short() {
        for drawn in many() {
            let plan = drawn.scenario.fault_plan(drawn.seed);
            let last = plan.faults.iter().map(|fault| fault.heal_due()).max().unwrap_or_default();
            let load = &drawn.scenario.load;
            let steady = if load.ends_with_faults { last } else { load.duration.0.max(last) };
            assert!(load.warm_up.0 + steady <= Duration::from_secs(16), "{}", drawn.scenario.name);
        }
    }

    #[test]
    fn no_fault_is_planned_to_overlap_with_a_change_of_leader_or_membership() {
        let plans = many().take(500).map(|drawn| drawn.scenario.fault_plan(drawn.seed));
        let changing: Vec<_> = plans.filter(|plan| plan.names().iter().any(|name| ["move_leader", "new_disk"].contains(name))).collect();
        assert!(changing.len() > 20);
        for plan in changing {
            assert!(plan.faults.windows(2).all(|pair| pair[0].heal_due() < pair[1].due), "{plan:?}");
        }
    }

    #[test]
    fn a_scenario_without_its_defaults_is_the_same_scenario() {
        for Drawn { scenario, .. } in many().take(40) {
            let short = scenario.to_short_toml();
            assert_eq!(scenario::parse("a test", &short).unwrap(), scenario);
            assert!(scenario.to_toml().contains("backend =") && !short.contains("backend ="), "{short}");
        }
    }

    #[test]
    fn a_run_depends_on_seed_and_index_only() {
        let later: Vec<Drawn> = (5..8).map(|index| draw(7, index).unwrap()).collect();
        let all: Vec<Drawn> = (1..8).map(|index| draw(7, index).unwrap()).collect();
        assert_eq!(all[4..], later);
        assert_ne!(all[0].scenario.load, all[1].scenario.load);
        assert_ne!(draw(8, 1).unwrap().seed, all[0].seed);
    }

    #[test]
    fn every_dimension_is_drawn() {
        let mut pairs = BTreeSet::new();
        let mut seen: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for drawn in many() {
            let load = &drawn.scenario.load;
            let faults = drawn.scenario.fault_plan(drawn.seed).faults;
            pairs.extend(faults.iter().map(|fault| (load.subject(), fault.inject.name())));
            let targets = faults.iter().map(|fault| fault.inject.aim().recorded().in_words().to_string());
            let targets = targets.flat_map(|target| target.split([' ', '→']).map(str::to_owned).collect::<Vec<_>>());
            seen.entry("targets").or_default().extend(targets);
            seen.entry("members").or_default().insert(drawn.scenario.cluster.members.to_string());
            seen.entry("retries").or_default().insert(format!("{:?}", load.strategy.retry()));
            seen.entry("arrivals").or_default().insert(format!("{:?}", load.arrivals).split('(').next().unwrap_or_default().to_owned());
        }
        let expected: BTreeSet<(&str, &str)> =
            subjects().into_iter().flat_map(|subject| faults().into_iter().map(move |kind| (subject, kind))).collect();
        let (in_focus, others): (BTreeSet<_>, _) = pairs.into_iter().partition(|(subject, _)| !subjects().contains(subject));
        assert_eq!(others, expected);
        assert!(in_focus.contains(&("auth", "new_disk")) && in_focus.contains(&("coordination", "pause")), "{in_focus:?}");
        assert_eq!((seen["members"].len(), seen["retries"].len(), seen["arrivals"].len()), (3, 3, 5), "{seen:?}");
        for target in ["leader", "follower", "any", "minority", "majority", "all", "m1", "m5", "isolated", "|", "peers", "clients"] {
            assert!(seen["targets"].contains(target), "{target} is never hit");
        }
    }

    #[test]
    fn a_scenario_with_waived_defects_is_valid() {
        let mut scenario = draw(7, 1).unwrap().scenario;
        let before = scenario.known.len();
        waive(&mut scenario, &KNOWN_DEFECTS);
        let waived: Vec<&str> = scenario.known[before..].iter().map(|known| known.issue.as_str()).collect();
        assert!(!waived.is_empty());
        for defect in &KNOWN_DEFECTS {
            assert_eq!(waived.contains(&defect.name), can_meet(&scenario, defect), "{}", defect.name);
        }
        scenario::parse("test", &scenario.to_toml()).unwrap();
    }

    #[test]
    fn a_scenario_fits_the_release_that_it_runs_on() {
        let mut drawn = draw(7, 1).unwrap().scenario;
        drawn.cluster.flags = vec!["--snapshot-catchup-entries=10".to_owned(), "--snapshot-count=20".to_owned()];
        let fitted = |release: &str| {
            let mut scenario = drawn.clone();
            fit(&mut scenario, &release.parse().unwrap());
            scenario.cluster.flags.len()
        };
        assert_eq!(["3.5.1", "3.5.30", "3.7.4"].map(fitted), [1, 2, 2]);
        assert!(many().any(|drawn| drawn.scenario.cluster.flags.iter().any(|flag| flag.starts_with(CATCH_UP))));
    }

    #[test]
    fn only_what_breaks_promises_by_itself_is_waived() {
        for drawn in many() {
            let Scenario { load, known, .. } = &drawn.scenario;
            let is_unsafe = matches!(load.strategy, Strategy::Naive(_) | Strategy::Lock(_) | Strategy::TwoStep(_))
                || load.strategy.retry() == Retry::Blind;
            assert_eq!(!known.is_empty(), is_unsafe, "{}", drawn.scenario.name);
        }
    }
}
