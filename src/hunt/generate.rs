//! One random scenario from a seed and an index.
//!
//! Every run of a hunt has a random stream of its own, so that run 12 of seed 7 does not depend on the runs before it, nor on
//! the machine. Each dimension is generated independently and then limited to what a scenario may contain: every scenario is valid, and
//! small enough for a laptop. Most loads last 5 to 10 s, and starting, auditing and checking make a run several times as long.
//!
//! Some strategies and settings break promises of the shop on any etcd: `naive` oversells. They are generated too, because what
//! they write exercises etcd like anything else, and the checks that they fail by design are waived in the generated scenario.

use ticketcd_base::settings::generator::Generator;
use ticketcd_history::names::StrategyName;
use ticketcd_judge::known_bugs::KnownBug;
use ticketcd_load::workload::random_weight;
use ticketcd_report::waivers::BY_DESIGN;
use ticketcd_shop::shop::purchase::StrategyGenerator;
use ticketcd_testbed::fault::{Aim, FaultGenerator};
use ticketcd_testbed::release::{EtcdBinary, Version};
use ticketcd_testbed::testbed::local;

use super::features::can_meet;
use super::focus::{break_in_turn, break_often, concentrate};
use crate::run::RunError;
use crate::scenario::streams::stream;
use crate::scenario::suite::CATCH_UP;
use crate::scenario::types::{
    Arrivals, Cancellations, Closed, Cluster, Constant, Dataset, Housekeeping, Inject, Known, Load, Mix, Pinning, Popularity, Queries,
    Ramp, ReadMode, Retry, Scenario, ScheduledFault, Spike, Stock, Strategy, Watchers, Workload,
};
use crate::scenario::units::{Rate, Span, Target};
use crate::scenario::{self, ScenarioError, waivers};

/// Changes whenever the same seed and index generate a different scenario, so that a hunt is not resumed with other scenarios.
/// A further fault or strategy is generated too, and changes it.
pub const GENERATOR_VERSION: u32 = 3_004 + Inject::GENERATED_COUNT as u32 + 100 * Strategy::NAMES.len() as u32;

/// Every fault that is generated.
pub fn faults() -> Vec<&'static str> {
    MEMBERS.iter().max().map(|members| Inject::generated(*members)).unwrap_or_default()
}

/// Sizes of clusters that are generated.
pub const MEMBERS: [u8; 3] = [1, 3, 5];

/// Tickets of a type that sell out, at most.
const SCARCE: u32 = 100;

/// Seeds of runs are short, because people type them.
const RUN_SEED_MAX: u64 = 1_000_000;

/// What a run of a hunt runs.
#[derive(Clone, Debug, PartialEq)]
pub struct GeneratedScenario {
    pub scenario: Scenario,
    /// The seed of its dataset, its load and its random faults.
    pub seed: u64,
}

/// Generates run `index` (from 1) of the hunt with this seed.
///
/// # Errors
/// When what was generated is not a valid scenario, which is an internal error.
pub fn generate(hunt_seed: u64, index: u32) -> Result<GeneratedScenario, ScenarioError> {
    let mut random = stream(hunt_seed, "hunt", index);
    let mut generator = Generator::new(&mut random);
    let seed = generator.number(0..RUN_SEED_MAX);
    let mut scenario = Scenario::new(&format!("{}{hunt_seed}-{index}", scenario::HUNT_PREFIX));
    scenario.description = format!("Drawn: ticketcd hunt --seed {hunt_seed}, run {index}.");
    scenario.cluster = cluster(&mut generator);
    (scenario.dataset, scenario.load) = dataset_and_load(&mut generator);
    add_faults(&mut generator, &mut scenario);
    if scenario.load.workload_settings().behaviours().requests_watch_fragments {
        // etcd fragments only the watch responses that exceed this limit.
        scenario.cluster.flags.push("--max-request-bytes=131072".to_owned());
    }
    scenario.cluster.flags.extend(catch_up(hunt_seed, index));
    concentrate(&mut scenario, &mut Generator::new(&mut stream(hunt_seed, "hunt focus", index)));
    keep_from_starving(&mut scenario);
    // Nobody chose these faults, so some hit idle links or disks. The hunt then does not count them.
    scenario.faults.iter_mut().for_each(|fault| fault.may_miss = true);
    if scenario.load.workload_settings().manages_users() {
        scenario.cluster.auth = true;
        // The default cost would make checking passwords most of the load.
        scenario.cluster.flags.push("--bcrypt-cost=4".to_owned());
    }
    scenario.known = scenario.load.strategy.checks_it_may_fail().iter().map(|check| Known::forever(BY_DESIGN, check.as_str())).collect();
    // Parsed and validated like a file, because the file that is kept of it must be accepted too.
    let scenario = scenario::parse("the drawn scenario", &scenario.to_toml())?;
    Ok(GeneratedScenario { scenario, seed })
}

/// Generates a run for this etcd, on which these bugs fail nothing.
///
/// # Errors
/// As for [`generate`].
pub fn generate_for(seed: u64, run: u32, etcd: &EtcdBinary, waived: &[KnownBug]) -> Result<GeneratedScenario, RunError> {
    let invalid = |error| RunError::Internal(format!("run {run} of seed {seed} has an invalid scenario: {error}"));
    let mut generated = generate(seed, run).map_err(invalid)?;
    fit(&mut generated.scenario, &etcd.version);
    waive(&mut generated.scenario, waived);
    generated.scenario.cluster.etcd = Some(etcd.path.display().to_string().into());
    Ok(generated)
}

/// The default of 5,000 entries is more than a run of a hunt writes while a member is away. A stream of its own, so that the other settings
/// do not depend on it.
fn catch_up(hunt_seed: u64, index: u32) -> Option<String> {
    let mut random = stream(hunt_seed, "hunt catch-up", index);
    let mut generator = Generator::new(&mut random);
    let entries = generator.pick(&[1, 10, 100, 1_000]);
    generator.percent(50).then(|| format!("{CATCH_UP}={entries}"))
}

/// Adapts a generated scenario to where it runs: to the release, and to a machine without FUSE, which has no faults of disks.
fn fit(scenario: &mut Scenario, release: &Version) {
    scenario.leave_out_unavailable(&local::capabilities(&scenario.cluster));
    scenario.fit_release(&release.to_string());
}

/// What a generated load does, in a word: a strategy that needs no settings, or another workload than the shop.
pub fn subjects() -> Vec<&'static str> {
    Strategy::names_with_defaults().into_iter().chain(Workload::generated()).collect()
}

fn dataset_and_load(generator: &mut Generator<'_>) -> (Dataset, Load) {
    let strategy = generator.pick(&Strategy::names_with_defaults());
    let buyers = buyers(generator);
    let mut dataset = dataset(generator, buyers);
    let load = load(generator, strategy, buyers, &mut dataset);
    let workload = Workload::generate(generator);
    if workload == Workload::Shop {
        return (dataset, load);
    }
    let Load { duration, warm_up, arrivals, members, timeout, housekeeping, channels, .. } = load;
    let load = Load { buyers, workload, duration, warm_up, arrivals, members, timeout, housekeeping, channels, ..Load::default() };
    (Dataset::default(), load)
}

fn cluster(generator: &mut Generator<'_>) -> Cluster {
    let members = match generator.number(0..100_u32) {
        0..20 => 1,
        20..75 => 3,
        _ => 5,
    };
    let election = generator.pick(&[300_u64, 500, 500, 500, 1000, 1000, 1000, 2000]);
    let heartbeats = generator.pick(&[5_u64, 10, 20]);
    let mut flags = Vec::new();
    // Commits of the backend come after each operation, or hardly ever.
    let generated: [(u32, &str, &[&str]); 3] = [
        (60, "--snapshot-count", &["20", "100", "1000", "10000"]),
        (20, "--backend-batch-limit", &["1", "100", "100000"]),
        (20, "--backend-batch-interval", &["10ms", "1s"]),
    ];
    for (chance, flag, values) in generated {
        if generator.percent(chance) {
            flags.push(format!("{flag}={}", generator.pick(values)));
        }
    }
    if generator.percent(15) {
        flags.push(format!("--pre-vote={}", generator.percent(50)));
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

fn buyers(generator: &mut Generator<'_>) -> u32 {
    match generator.number(0..100_u32) {
        0..8 => 1,
        8..15 => 2,
        _ => generator.magnitude(3, 200),
    }
}

fn dataset(generator: &mut Generator<'_>, buyers: u32) -> Dataset {
    let events = generator.pick(&[1, 1, 3, 20, 100]);
    let stock = if generator.percent(45) {
        // It sells out.
        let max = generator.magnitude(1, SCARCE);
        Stock { min: generator.number(1..=max), max }
    } else {
        let max = generator.magnitude(1_000, 1_000_000);
        Stock { min: max / 2, max }
    };
    let popularity = if generator.percent(40) { Popularity::Uniform } else { Popularity::Zipf(generator.pick(&[0.5, 1.0, 1.5, 2.0])) };
    // With many users, comparisons of all their keys take long.
    let users = generator.pick(&[50, 50, 2_000]);
    Dataset {
        // Fewer users than buyers now and then: two buyers of one user meet in its purchases.
        users: if generator.percent(15) { generator.number(1..=buyers) } else { buyers.max(users) },
        events,
        ticket_types: generator.number(1..=4),
        stock,
        tickets: None,
        popularity,
        ..Dataset::default()
    }
}

fn load(generator: &mut Generator<'_>, name: &str, buyers: u32, dataset: &mut Dataset) -> Load {
    let kind = StrategyName::from(name);
    let duration = Span::milliseconds(generator.number(10..=20_u64) * 500);
    let mix = mix(generator, &kind);
    let is_scarce = dataset.stock.max <= SCARCE;
    let watchers = if mix.watcher > 0 { watchers(generator, dataset) } else { Watchers::default() };
    let retry = match kind {
        StrategyName::Optimistic => generator.pick(&[Retry::Never, Retry::Never, Retry::SameCompare, Retry::SameCompare, Retry::Blind]),
        _ => Retry::Never,
    };
    let is_stale = generator.percent(25) && kind != StrategyName::FencedLock;
    let read = if is_stale { ReadMode::Serializable } else { ReadMode::Linearizable };
    let types_max = generator.number(1..=u32::from(dataset.ticket_types).min(3));
    // What is scarce is to be sold in the load that counts.
    let warm_up = if is_scarce { Span::seconds(0) } else { generator.milliseconds(&[0, 200, 500, 1000]) };
    let arrivals = arrivals(generator, &kind, buyers, duration);
    let quantity_max = generator.number(1..=5);
    let members = match generator.number(0..100_u32) {
        0..45 => Pinning::Pinned,
        45..70 => Pinning::Failover,
        _ => Pinning::Balanced,
    };
    let timeout = generator.milliseconds(&[500, 1000, 2000, 2000, 5000]);
    // A purchase is tried as often as a cancellation, and pauses as long.
    let (attempts, back_off) = (generator.pick(&[1, 3, 12, 12, 30]), generator.milliseconds(&[0, 1, 2, 2, 10]));
    let mut settings = StrategyGenerator { values: Generator::new(generator.random()), buyers, attempts, back_off, retry, read };
    // Only those with defaults are named here.
    let strategy = Strategy::generate(name, &mut settings).unwrap_or_else(|| Load::default().strategy);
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
        watchers,
        housekeeping: housekeeping(generator, &kind),
        channels: generator.pick(&[1, 1, 2, 4]),
        mix,
        strategy,
        ..Load::default()
    }
}

fn mix(generator: &mut Generator<'_>, strategy: &StrategyName) -> Mix {
    let mut nonzero_in_percent = |percent| random_weight(generator, percent);
    let mut mix = Mix {
        purchase: nonzero_in_percent(90),
        search: nonzero_in_percent(35),
        orders: nonzero_in_percent(35),
        revenue: nonzero_in_percent(25),
        range_compare: nonzero_in_percent(40),
        cancel: nonzero_in_percent(35),
        watcher: nonzero_in_percent(50),
        ..Mix::default()
    };
    // Orders are cancelled without a lock, on which these strategies rely.
    if matches!(strategy, StrategyName::Lock | StrategyName::FencedLock) {
        mix.cancel = 0;
    }
    // Without a purchase, the checks of locks and reservations have nothing to look at.
    if matches!(strategy, StrategyName::Lock | StrategyName::FencedLock | StrategyName::Hold) {
        mix.purchase = mix.purchase.max(10);
    }
    if mix == (Mix { purchase: 0, ..Mix::default() }) {
        mix.purchase = 100;
    }
    mix
}

/// From few and long watches to thousands of short ones. What each write costs is bounded: many watches at the same time
/// are spread over many events.
fn watchers(generator: &mut Generator<'_>, dataset: &mut Dataset) -> Watchers {
    let open_max = generator.magnitude(1, 2_000);
    if open_max > 100 {
        dataset.events = dataset.events.max(open_max / 10);
        dataset.popularity = Popularity::Uniform;
    }
    Watchers {
        open_max,
        streams: generator.pick(&[1, 1, 2, 4, 16]),
        progress_every: generator.milliseconds(&[0, 100, 1_000, 1_000, 5_000]),
    }
}

/// The closed model, or an open one that offers no more than can be sold: what is shed tests nothing.
fn arrivals(generator: &mut Generator<'_>, strategy: &StrategyName, buyers: u32, duration: Span) -> Arrivals {
    if generator.percent(55) {
        return Arrivals::Closed(Closed { think: generator.milliseconds(&[0, 0, 1, 10, 50]) });
    }
    let most = match strategy {
        StrategyName::Lock | StrategyName::FencedLock => buyers.clamp(2, 20),
        StrategyName::Hold => buyers.clamp(2, 60),
        _ => (2 * buyers).clamp(2, 200),
    };
    let mut rate = || Rate::PerSecond(f64::from(generator.magnitude(2, most)));
    let (one, other) = (rate(), rate());
    match generator.number(0..4_u8) {
        0 => Arrivals::Constant(Constant { rate: one }),
        1 => Arrivals::Poisson(Constant { rate: one }),
        2 => Arrivals::Ramp(Ramp { from: one, to: other }),
        _ => Arrivals::Spike(Spike {
            base: one,
            peak: other,
            at: within(generator, duration),
            lasts: generator.milliseconds(&[500, 1000, 3000]),
        }),
    }
}

/// A moment at which the load still goes on for a second.
fn within(generator: &mut Generator<'_>, duration: Span) -> Span {
    let last = duration.whole_milliseconds().saturating_sub(1_000);
    Span::milliseconds(generator.number(0..=last / 100) * 100)
}

fn housekeeping(generator: &mut Generator<'_>, strategy: &StrategyName) -> Housekeeping {
    // Under compaction `quoted` meets etcd#18667 before etcd 3.7, after which a run shows little else.
    let never = if *strategy == StrategyName::Quoted { 70 } else { 35 };
    Housekeeping {
        compact_every: if generator.percent(never) { Span::seconds(0) } else { generator.milliseconds(&[100, 100, 300, 1_000, 3_000]) },
        keep_revisions: generator.pick(&[0, 1, 1, 10, 100, 1_000, 10_000]),
        defragment_every: if generator.percent(65) { Span::seconds(0) } else { generator.milliseconds(&[300, 1_000, 3_000]) },
        optional: false,
    }
}

/// None, a timetable in which faults overlap as they come, or a pool of random ones. Some bugs need many crashes.
fn add_faults(generator: &mut Generator<'_>, scenario: &mut Scenario) {
    let inject = |generator: &mut Generator<'_>| Inject::generate(&mut FaultGenerator::new(generator.random(), scenario.cluster.members));
    match generator.number(0..100_u32) {
        0..10 => {}
        10..55 => {
            let count = generator.pick(&[1_usize, 1, 1, 2, 2, 3, 4]);
            scenario.faults =
                (0..count).map(|_| ScheduledFault::at(within(generator, scenario.load.duration), inject(generator))).collect();
        }
        _ => {
            let count = generator.number(1..=4_usize);
            let pool = (0..count).map(|_| inject(generator)).collect();
            let every_min = generator.milliseconds(&[300, 1_000, 2_000]);
            let overlap = generator.percent(60);
            break_often(scenario, pool, every_min, overlap);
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

/// Waives each of these etcd bugs that the scenario can run into.
fn waive(scenario: &mut Scenario, bugs: &[KnownBug]) {
    let met = bugs.iter().filter(|bug| can_meet(scenario, bug));
    let all: Vec<Known> = met.flat_map(waivers::of_checks).collect();
    scenario.known.extend(all);
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::time::Duration;

    use ticketcd_judge::explain::Explain;
    use ticketcd_judge::known_bugs::KNOWN_BUGS;

    use super::*;

    /// Scenarios of several hunts.
    fn many() -> impl Iterator<Item = GeneratedScenario> {
        static MANY: std::sync::LazyLock<Vec<GeneratedScenario>> = std::sync::LazyLock::new(|| {
            itertools::iproduct!(0..4_u64, 1..=1_250)
                .map(|(seed, index)| generate(seed, index).unwrap_or_else(|error| panic!("run {index} of seed {seed}: {error}")))
                .collect()
        });
        MANY.iter().cloned()
    }

    #[test]
    fn every_scenario_is_valid_and_short() {
        for generated in many() {
            let plan = generated.scenario.fault_plan(generated.seed);
            let last = plan.faults.iter().map(|fault| fault.heal_due()).max().unwrap_or_default();
            let load = &generated.scenario.load;
            let steady = if load.ends_with_faults { last } else { load.duration.0.max(last) };
            assert!(load.warm_up.0 + steady <= Duration::from_secs(16), "{}", generated.scenario.name);
        }
    }

    #[test]
    fn no_fault_is_planned_to_overlap_with_a_change_of_leader_or_membership() {
        let plans = many().take(500).map(|generated| generated.scenario.fault_plan(generated.seed));
        let changing: Vec<_> = plans.filter(|plan| plan.names().iter().any(|name| ["move_leader", "new_disk"].contains(name))).collect();
        assert!(changing.len() > 20);
        for plan in changing {
            assert!(plan.faults.windows(2).all(|pair| pair[0].heal_due() < pair[1].due), "{plan:?}");
        }
    }

    #[test]
    fn a_scenario_without_its_defaults_is_the_same_scenario() {
        for GeneratedScenario { scenario, .. } in many().take(40) {
            let short = scenario.to_short_toml();
            assert_eq!(scenario::parse("a test", &short).unwrap(), scenario);
            assert!(scenario.to_toml().contains("backend =") && !short.contains("backend ="), "{short}");
        }
    }

    #[test]
    fn a_run_depends_on_seed_and_index_only() {
        let later: Vec<GeneratedScenario> = (5..8).map(|index| generate(7, index).unwrap()).collect();
        let all: Vec<GeneratedScenario> = (1..8).map(|index| generate(7, index).unwrap()).collect();
        assert_eq!(all[4..], later);
        assert_ne!(all[0].scenario.load, all[1].scenario.load);
        assert_ne!(generate(8, 1).unwrap().seed, all[0].seed);
    }

    #[test]
    fn every_dimension_is_generated() {
        let mut pairs = BTreeSet::new();
        let mut seen: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for generated in many() {
            let load = &generated.scenario.load;
            let faults = generated.scenario.fault_plan(generated.seed).faults;
            pairs.extend(faults.iter().map(|fault| (load.subject(), fault.inject.name())));
            let targets = faults.iter().map(|fault| fault.inject.aim().recorded().in_words().to_string());
            let targets = targets.flat_map(|target| target.split([' ', '→']).map(str::to_owned).collect::<Vec<_>>());
            seen.entry("targets").or_default().extend(targets);
            seen.entry("members").or_default().insert(generated.scenario.cluster.members.to_string());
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
    fn a_scenario_with_waived_bugs_is_valid() {
        let mut scenario = generate(7, 1).unwrap().scenario;
        let before = scenario.known.len();
        waive(&mut scenario, &KNOWN_BUGS);
        let waived: Vec<&str> = scenario.known[before..].iter().map(|known| known.issue.as_str()).collect();
        assert!(!waived.is_empty());
        for bug in &KNOWN_BUGS {
            assert_eq!(waived.contains(&bug.name), can_meet(&scenario, bug), "{}", bug.name);
        }
        scenario::parse("test", &scenario.to_toml()).unwrap();
    }

    #[test]
    fn a_scenario_fits_the_release_that_it_runs_on() {
        let mut generated = generate(7, 1).unwrap().scenario;
        generated.cluster.flags = vec!["--snapshot-catchup-entries=10".to_owned(), "--snapshot-count=20".to_owned()];
        let fitted = |release: &str| {
            let mut scenario = generated.clone();
            fit(&mut scenario, &release.parse().unwrap());
            scenario.cluster.flags.len()
        };
        assert_eq!(["3.5.1", "3.5.30", "3.7.4"].map(fitted), [1, 2, 2]);
        assert!(many().any(|generated| generated.scenario.cluster.flags.iter().any(|flag| flag.starts_with(CATCH_UP))));
    }

    #[test]
    fn only_what_breaks_promises_by_itself_is_waived() {
        for generated in many() {
            let Scenario { load, known, .. } = &generated.scenario;
            let is_unsafe =
                matches!(load.strategy, Strategy::Naive(_) | Strategy::NaiveSeats(_) | Strategy::Lock(_) | Strategy::TwoStep(_))
                    || load.strategy.retry() == Retry::Blind;
            assert_eq!(!known.is_empty(), is_unsafe, "{}", generated.scenario.name);
        }
    }
}
