//! Shortens a scenario that violated a promise: leaves out whatever it shows the same violation without.
//!
//! A change that is harmless by itself may not fit the rest of a scenario. Every changed scenario therefore goes through `valid`, and one
//! that is still refused when its run begins, as for the order of its releases, only counts as not showing the violation.

use std::cmp::Reverse;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use ticketcd_judge::known_bugs::KnownBug;
use ticketcd_testbed::fault::Plan;
use tokio_util::sync::CancellationToken;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use super::record::{Found, Record};
use super::violation::violations;
use crate::run::suite::{Ended, Suite, run_suite};
use crate::run::{RunError, RunOptions, check_in_advance};
use crate::scenario::types::{Dataset, Load, RandomFaults, Scenario, ScheduledFault, TimeScale};
use crate::scenario::units::Span;

/// How often a scenario runs to learn how often it shows the violation.
const RUNS: usize = 5;

/// A scenario is reliable when this many of its runs show the violation.
const SHOWN_MIN: usize = 3;

/// How often a shorter scenario runs, at most. Fewer than [`RUNS`], because otherwise each step could make the violation rarer.
const TRIES: usize = 4;

/// How many of the scenarios that were accepted last are counted, at most: a lucky one is less reliable than those before it.
const COUNTED_MAX: usize = 4;

/// How often the faults of a scenario are repeated that shows its violation in few runs.
const REPEATED: u32 = 4;

/// A shorter load hardly ever begins.
const LOAD_MIN: Duration = Duration::from_secs(2);

/// How long a load goes on after its last fault, at least.
const FOLLOW_ON_TIME: Duration = Duration::from_secs(1);

/// For each known bug of a hunt, and each kind of anomaly that resembles none, the directories of the runs that showed it. Those with
/// most anomalies come first: they are the likeliest to show it again.
pub fn occurrences(records: &[Record]) -> Vec<Vec<(&str, &Found)>> {
    let kept = records.iter().filter_map(|record| Some((record.kept.as_deref()?, &record.findings)));
    let mut all: Vec<_> = kept.flat_map(|(run, findings)| findings.iter().map(move |found| (run, found))).collect();
    all.sort_by_key(|(_, found)| Reverse(found.count));
    let mut groups: Vec<Vec<(&str, &Found)>> = Vec::new();
    for (run, found) in all.into_iter().filter(|(_, found)| !found.is_waived) {
        match groups.iter_mut().find(|group| group.iter().any(|(_, other)| other.bug() == found.bug() && other.is_like(found))) {
            Some(group) if group.iter().any(|(other, _)| *other == run) => {}
            Some(group) => group.push((run, found)),
            None => groups.push(vec![(run, found)]),
        }
    }
    groups
}

/// Runs scenarios to see whether they show a violation.
pub struct Shrinking {
    pub wanted: Found,
    /// The seed of every run: another one would aim the faults at other members.
    pub seed: u64,
    /// How many runs are in progress at the same time. Some violations need a busy machine, and others an idle one.
    pub jobs: u8,
    /// Where the runs in progress are recorded.
    pub directory: PathBuf,
    /// No further scenario is tried then.
    pub until: Instant,
    pub interrupted: CancellationToken,
}

/// A scenario, and what its runs showed.
pub struct Tried {
    pub scenario: Scenario,
    /// Without those that were interrupted.
    pub runs: usize,
    /// The violation, once for each run that showed it.
    pub shown: Vec<Found>,
}

impl Tried {
    pub fn is_reliable(&self) -> bool {
        self.shown.len() >= SHOWN_MIN
    }

    /// How many further runs may be enough to accept it; none when it is accepted, or cannot be any more.
    fn lacking(&self) -> usize {
        let lacking = SHOWN_MIN.saturating_sub(self.shown.len());
        if self.runs + lacking > TRIES { 0 } else { lacking }
    }
}

impl Shrinking {
    /// The scenario to begin with. Where few runs show the violation, each run repeats the scenario: too few runs would show whether a shorter
    /// one still has it.
    ///
    /// # Errors
    /// When the recorded scenario itself is refused, or a run cannot be recorded.
    pub async fn begin(&self, recorded: Scenario) -> Result<Tried, RunError> {
        let once = match unless_refused(self.count(prepared(&recorded, self.seed)).await)? {
            Some(once) => once,
            None => self.count(recorded).await?,
        };
        if once.is_reliable() || Instant::now() >= self.until {
            return Ok(once);
        }
        // A scenario that cannot be longer gets its further occasions from further runs.
        let longer = repeated(&once.scenario, self.seed).unwrap_or_else(|| once.scenario.clone());
        Ok(match unless_refused(self.count(longer).await)? {
            Some(longer) if longer.shown.len() > once.shown.len() => longer,
            Some(longer) if once.shown.is_empty() => Tried { runs: once.runs + longer.runs, ..once },
            _ => once,
        })
    }

    /// The shortest scenario that is found in time and shows the violation in most runs, or else the one that shows it most often.
    ///
    /// # Errors
    /// When a run cannot be recorded.
    pub async fn shrink(&self, first: Tried, mut note: impl FnMut(&Scenario)) -> Result<Tried, RunError> {
        let mut accepted = Vec::new();
        let mut search = Search::new(first.scenario.clone(), self.seed);
        while !self.interrupted.is_cancelled()
            && Instant::now() < self.until
            && let Some(candidate) = search.candidate()
        {
            if let Some(tried) = unless_refused(self.repeat(candidate, Tried::lacking).await)?.filter(Tried::is_reliable) {
                note(&tried.scenario);
                search.shortest = tried.scenario.clone();
                accepted.push(tried);
            } else {
                search.reject();
            }
        }
        // The runs that chose a scenario do not count for it: they were the lucky ones.
        let mut best = first;
        for shorter in accepted.into_iter().rev().take(COUNTED_MAX) {
            let counted = unless_refused(self.count(shorter.scenario.clone()).await)?;
            if self.interrupted.is_cancelled() {
                return Ok(shorter);
            }
            let Some(counted) = counted else { continue };
            if counted.is_reliable() {
                return Ok(counted);
            }
            if counted.shown.len() > best.shown.len() {
                best = counted;
            }
        }
        Ok(best)
    }

    async fn count(&self, scenario: Scenario) -> Result<Tried, RunError> {
        self.repeat(scenario, |tried| RUNS - tried.runs).await
    }

    /// Runs a scenario until `runs_needed` returns 0.
    async fn repeat(&self, scenario: Scenario, runs_needed: fn(&Tried) -> usize) -> Result<Tried, RunError> {
        let mut repetitions = Repetitions { shrinking: self, runs_needed, begun: 0, tried: Tried { scenario, runs: 0, shown: Vec::new() } };
        // Members that do not come back are expected here, and worth no warning.
        run_suite(&mut repetitions, self.jobs, &self.interrupted).with_subscriber(NoSubscriber::new()).await?;
        Ok(repetitions.tried)
    }
}

/// The user did not ask for a scenario that we have made, so its refusal is not an error.
fn unless_refused(tried: Result<Tried, RunError>) -> Result<Option<Tried>, RunError> {
    match tried {
        Err(error) if error.is_refusal() => Ok(None),
        tried => tried.map(Some),
    }
}

/// The runs of one scenario.
struct Repetitions<'a> {
    shrinking: &'a Shrinking,
    /// How many further runs are needed.
    runs_needed: fn(&Tried) -> usize,
    begun: usize,
    tried: Tried,
}

impl Suite for Repetitions<'_> {
    /// Where the run is recorded.
    type Key = PathBuf;
    type Error = RunError;

    /// Plans one more run of the scenario, or none while the runs in progress may be enough to decide.
    fn plan(&mut self, running: usize) -> Result<Option<(PathBuf, RunOptions)>, RunError> {
        if running >= (self.runs_needed)(&self.tried) {
            return Ok(None);
        }
        let Shrinking { wanted, seed, directory, .. } = self.shrinking;
        let directory = directory.join(self.begun.to_string());
        self.begun += 1;
        // Left by a run that was stopped because the ones beside it had decided.
        let _ = std::fs::remove_dir_all(&directory);
        let checks = match wanted.bug().and_then(KnownBug::named) {
            Some(bug) => bug.checks.iter().map(ToString::to_string).collect(),
            None => vec![wanted.check.clone()],
        };
        let defaults = options(&self.tried.scenario, *seed);
        // Only the violation that we look for may end the load early. All checks still judge the run afterwards.
        Ok(Some((directory.clone(), RunOptions { directory: Some(directory), only_online_checks: Some(checks), ..defaults })))
    }

    fn observe(&mut self, directory: PathBuf, ended: Ended) -> Result<ControlFlow<()>, RunError> {
        // What stays is removed with the directory around it.
        let _ = std::fs::remove_dir_all(directory);
        if self.shrinking.interrupted.is_cancelled() {
            return Ok(ControlFlow::Break(()));
        }
        let found = violations(&ended.outcome?.result, &self.tried.scenario);
        self.tried.shown.extend(self.shrinking.wanted.recurrence(&found).cloned());
        self.tried.runs += 1;
        Ok(if (self.runs_needed)(&self.tried) == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }
}

/// Takes each way to shorten a scenario as long as that is accepted, and never comes back to one: a try costs several runs.
struct Search {
    shortest: Scenario,
    seed: u64,
    /// Which of [`shorter`] is next, and which of its candidates.
    way: usize,
    position: usize,
}

impl Search {
    fn new(scenario: Scenario, seed: u64) -> Self {
        Self { shortest: scenario, seed, way: 0, position: 0 }
    }

    fn candidate(&mut self) -> Option<Scenario> {
        let ways = shorter(&self.shortest);
        loop {
            let Some(candidate) = ways.get(self.way)?.get(self.position) else {
                (self.way, self.position) = (self.way + 1, 0);
                continue;
            };
            match valid(candidate, self.seed) {
                Some(candidate) if candidate != self.shortest => return Some(candidate),
                _ => self.reject(),
            }
        }
    }

    fn reject(&mut self) {
        self.position += 1;
    }
}

/// A changed scenario as it would be read from its file, unless its parts no longer fit together.
fn valid(scenario: &Scenario, seed: u64) -> Option<Scenario> {
    let scenario = scenario.reparsed("a changed scenario").ok()?;
    check_in_advance(options(&scenario, seed)).ok()?;
    Some(scenario)
}

/// What every run of a scenario has in common.
fn options(scenario: &Scenario, seed: u64) -> RunOptions {
    RunOptions { fail_fast: true, is_quiet: true, is_wal_optional: true, ..RunOptions::new(scenario.clone(), seed, None) }
}

/// The recorded scenario in the form that is easiest to shorten.
fn prepared(recorded: &Scenario, seed: u64) -> Scenario {
    let scenario = without_objectives(recorded, seed).unwrap_or_else(|| recorded.clone());
    with_timetable(&scenario, seed).unwrap_or(scenario)
}

/// No violation needs an objective, but an objective needs the fault and the operations that it is about.
fn without_objectives(scenario: &Scenario, seed: u64) -> Option<Scenario> {
    // A run records the factor that it has measured. If `auto` is still there, it did not apply, perhaps because of the objectives.
    let time_scale = scenario.time_scale.filter(|scale| *scale != TimeScale::Auto);
    valid(&Scenario { objectives: Vec::new(), time_scale, ..scenario.clone() }, seed)
}

/// The same scenario with its random faults written down, so that they can be left out one by one.
fn with_timetable(scenario: &Scenario, seed: u64) -> Option<Scenario> {
    // One that waits for another has no moment of its own.
    if scenario.faults.iter().any(|fault| fault.after_previous) {
        return None;
    }
    let generated = Plan::generate(&[], Some(scenario.random_faults.as_ref()?), scenario.load.duration, seed).faults;
    let mut written = Scenario { random_faults: None, ..scenario.clone() };
    written.faults.extend(generated.into_iter().map(|fault| ScheduledFault::at(Span(fault.due), fault.inject)));
    written.faults.sort_by_key(|fault| fault.at);
    for fault in &mut written.faults {
        fault.may_miss = true;
    }
    valid(&written, seed)
}

/// The same scenario so often in one run that a violation of every fifth run is shown by most. `None` if time does not end its load.
fn repeated(scenario: &Scenario, seed: u64) -> Option<Scenario> {
    let load = &scenario.load;
    if load.ends_sold_out || load.fans.is_some() || load.total.is_some() {
        return None;
    }
    let mut longer = scenario.clone();
    longer.load.duration = Span(load.duration.0 * REPEATED);
    if scenario.faults.iter().all(|fault| !fault.after_previous) {
        // A share of the sale comes only once, and the response to an alarm repeats itself.
        let repeatable = scenario.faults.iter().filter(|fault| !fault.waits_for_sale() && fault.inject.trigger().is_none());
        for later in (1..REPEATED).map(|time| load.duration.0 * time) {
            longer.faults.extend(repeatable.clone().map(|fault| ScheduledFault { at: Span(fault.at.0 + later), ..fault.clone() }));
        }
    }
    valid(&longer, seed)
}

/// Shorter scenarios, by what they leave out. What makes the later runs cheaper comes first.
fn shorter(scenario: &Scenario) -> [Vec<Scenario>; 5] {
    let with = |change: &dyn Fn(&mut Scenario)| {
        let mut shorter = scenario.clone();
        change(&mut shorter);
        match shorter.faults.first_mut() {
            Some(first) => {
                first.after_previous = false;
                // Its time counted from the fault before it. Now its share alone decides when it comes.
                if first.waits_for_sale() {
                    first.at = Span::default();
                }
            }
            None => shorter.load.ends_with_faults = false,
        }
        shorter
    };
    let (faults, duration) = (scenario.faults.len(), scenario.load.duration.0);
    let less_time = with(&|shorter| shorter.load.duration.0 = duration.min(needed(scenario).max(duration / 2)));
    let halves = vec![
        with(&|shorter| shorter.random_faults = None),
        with(&|shorter| shorter.faults.clear()),
        with(&|shorter| shorter.faults.truncate(faults.div_ceil(2))),
        with(&|shorter| drop(shorter.faults.drain(..faults / 2))),
        less_time.clone(),
    ];
    let settings = vec![
        with(&|shorter| shorter.cluster.members = 1),
        with(&|shorter| shorter.cluster.members = shorter.cluster.members.min(3)),
        with(&|shorter| shorter.load.housekeeping.defragment_every = Span::default()),
        with(&|shorter| shorter.load.housekeeping.compact_every = Span::default()),
        with(&|shorter| match &mut shorter.load.fans {
            Some(fans) => fans.count = Some(fans.count().div_ceil(4)),
            None => shorter.load.buyers = shorter.load.buyers.div_ceil(4),
        }),
        with(&|Scenario { load, .. }| (load.mix, load.queries, load.cancellations, load.watchers) = Default::default()),
        with(&|shorter| shorter.load.strategy = Load::default().strategy),
        with(&|shorter| shorter.dataset = Dataset { users: shorter.dataset.users, ..Dataset::default() }),
    ];
    let flags = (0..scenario.cluster.flags.len()).map(|flag| with(&|shorter| drop(shorter.cluster.flags.remove(flag))));
    let single_faults = (0..faults).filter(|_| faults > 1).map(|fault| with(&|shorter| drop(shorter.faults.remove(fault))));
    [halves, settings, single_faults.collect(), flags.collect(), vec![less_time]]
}

/// How long the load of a scenario must last for its faults.
fn needed(scenario: &Scenario) -> Duration {
    let ends = scenario.faults.iter().map(|fault| fault.at.0 + fault.inject.lasts() + FOLLOW_ON_TIME);
    let end_of_random = |random: &RandomFaults| {
        let longest = random.pool.iter().map(|inject| inject.lasts()).max().unwrap_or_default();
        random.from.0 + longest + random.calm_before_end.0 + FOLLOW_ON_TIME
    };
    ends.chain(scenario.random_faults.iter().map(end_of_random)).max().unwrap_or_default().max(LOAD_MIN)
}

#[cfg(test)]
mod tests {
    use super::super::generate::generate;
    use super::*;
    use crate::scenario;

    fn found(kind: &str, count: u64, resembles: Option<&str>) -> Found {
        Found { check: String::new(), kind: kind.to_owned(), count, issue: None, is_waived: false, resembles: resembles.map(str::to_owned) }
    }

    #[test]
    fn each_bug_is_looked_for_in_its_own_runs() {
        let record =
            |kept: &str, findings| Record { kept: Some(kept.to_owned()), findings, ..Record::planned(1, &generate(1, 1).unwrap()) };
        let records = [
            record("a", vec![found("panic", 5, Some("one")), found("crashed", 4, Some("one"))]),
            record("b", vec![found("panic", 3, Some("other")), Found { is_waived: true, ..found("oversold", 99, None) }]),
            record("c", vec![found("crashed", 9, Some("one")), found("panic", 2, None), found("stale_read", 1, None)]),
        ];
        let runs: Vec<String> = occurrences(&records).iter().map(|group| group.iter().map(|(run, _)| *run).collect()).collect();
        assert_eq!(runs, ["ca", "b", "c", "c"]);
    }

    #[test]
    fn a_rare_violation_has_more_occasions() {
        let text = "name = \"a\"\nload.duration = \"5s\"\n[[fault]]\nat = \"1s\"\ninject.kill = { target = \"any\" }";
        let longer = repeated(&scenario::parse("a test", text).unwrap(), 1).unwrap();
        let seconds: Vec<u64> = longer.faults.iter().map(|fault| fault.at.0.as_secs()).collect();
        assert_eq!((longer.load.duration, seconds), (Span::seconds(20), vec![1, 6, 11, 16]));
        assert!(scenario::parse("a test", &longer.to_toml()).is_ok());
    }

    /// What is left of a scenario whose violation needs something, and after how many tries.
    fn shrunk(scenario: Scenario, shows: impl Fn(&Scenario) -> bool) -> (Scenario, usize) {
        let mut search = Search::new(scenario, 1);
        for tries in 0..100 {
            match search.candidate() {
                Some(candidate) if shows(&candidate) => search.shortest = candidate,
                Some(_) => search.reject(),
                None => return (search.shortest, tries),
            }
        }
        panic!("it goes round in a circle: {:?}", search.shortest);
    }

    #[test]
    fn every_generated_scenario_has_shorter_ones_until_little_is_left() {
        for index in 1..40 {
            let generated = generate(3, index).unwrap();
            let (scenario, _) = shrunk(prepared(&generated.scenario, generated.seed), |_| true);
            assert!(scenario.random_faults.is_none());
            assert!(scenario.faults.is_empty() && scenario.load.buyers == 1 && scenario.cluster.members == 1, "{}", scenario.to_toml());
        }
    }

    #[test]
    fn a_fault_at_a_share_keeps_its_share_and_is_not_repeated() {
        let text = r#"name = "a"
            load = { duration = "9s", warm_up = "0s" }
            fault = [{ when.event.sold = "30%", inject.kill.target = "m1" }]
            random_faults = { every_min = "20s", every_max = "20s", pool = [{ restart.target = "m2" }] }"#;
        let recorded = scenario::parse("a test", text).unwrap();
        let longer = repeated(&prepared(&recorded, 1), 1).unwrap();
        let names: Vec<_> = longer.faults.iter().map(|fault| fault.inject.name()).collect();
        assert_eq!(names, ["kill", "restart", "restart", "restart", "restart"]);
        assert_eq!(longer.faults[0].when, recorded.faults[0].when);
    }

    /// Checks every scenario that is run on the way from this one, for a violation that needs nothing, everything, or every other part.
    fn assert_nothing_is_refused(recorded: &Scenario, seed: u64) {
        // The others need a program, or a FUSE that this machine lacks, and are only validated.
        let can_run = check_in_advance(options(recorded, seed)).is_ok();
        let assert_accepted = |scenario: &Scenario| {
            scenario.reparsed(&recorded.name).unwrap();
            if can_run {
                check_in_advance(options(scenario, seed)).unwrap_or_else(|error| panic!("{error}\n{}", scenario.to_toml()));
            }
        };
        let first = prepared(recorded, seed);
        let longer = repeated(&first, seed);
        assert_accepted(&first);
        longer.iter().for_each(assert_accepted);
        let searches = [(&first, [false, false]), (&first, [false, true]), (longer.as_ref().unwrap_or(&first), [true, true])];
        for (start, outcomes) in searches {
            let mut search = Search::new(start.clone(), seed);
            for is_shown in outcomes.into_iter().cycle().take(40) {
                let Some(candidate) = search.candidate() else { break };
                assert_accepted(&candidate);
                if is_shown {
                    search.shortest = candidate;
                } else {
                    search.reject();
                }
            }
        }
    }

    #[test]
    fn no_scenario_that_is_made_from_a_built_in_one_is_refused() {
        let files = scenario::library().iter().chain(scenario::suite_files()).chain(scenario::CANARIES).chain(scenario::LESSONS);
        for file in files {
            assert_nothing_is_refused(&scenario::load(file.name, &[]).unwrap(), 1);
        }
    }

    #[test]
    fn no_scenario_that_is_made_from_a_generated_one_is_refused() {
        for index in 1..25 {
            let generated = generate(5, index).unwrap();
            assert_nothing_is_refused(&generated.scenario, generated.seed);
        }
    }

    #[test]
    fn no_scenario_that_is_made_from_one_with_tight_rules_is_refused() {
        for text in [
            "load.warm_up = '0s'\nfault = [{ when.event.sold = '30%', inject.kill.target = 'leader' }]",
            "load.warm_up = '0s'
             fault = [
                 { at = '1s', inject.kill.target = 'm1' },
                 { after_previous = true, at = '1s', when.event.sold = '30%', inject.kill.target = 'm2' },
             ]",
            "fault = [{ at = '0s', inject.recover_nospace = {} }]",
            "fault = [{ at = '1s', inject.save_snapshot = {} }, { at = '2s', inject.restore = {} }, { at = '5s', inject.restore = {} }]",
            "load.duration = '7d'",
            "cluster.flags = ['--corrupt-check-time=1s']\nfault = [{ at = '1s', inject.corrupt = {} }]",
            "load.duration = '20s'
             fault = [{ at = '0s', inject.kill.target = 'm1' }, { after_previous = true, at = '0s', inject.kill.target = 'm2' }]
             random_faults = { every_min = '1s', every_max = '1s', pool = [{ pause = { target = 'any', for = '12s' } }] }",
        ] {
            let recorded = scenario::parse("a test", &format!("name = 'a'\n{text}")).unwrap();
            check_in_advance(options(&recorded, 1)).unwrap();
            assert_nothing_is_refused(&recorded, 1);
        }
    }

    #[tokio::test]
    async fn only_the_refusal_of_the_recorded_scenario_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let shrinking = Shrinking {
            wanted: found("panic", 1, None),
            seed: 1,
            jobs: 1,
            directory: directory.path().to_owned(),
            until: Instant::now() + Duration::from_secs(600),
            interrupted: CancellationToken::new(),
        };
        // Only a run finds out that there is no such binary.
        let mut scenario = Scenario::new("a");
        scenario.cluster.etcd = Some(directory.path().join("etcd").display().to_string().into());
        assert!(shrinking.begin(scenario.clone()).await.is_err_and(|error| error.is_refusal()));
        let first = Tried { scenario: scenario.clone(), runs: RUNS, shown: Vec::new() };
        assert_eq!(shrinking.shrink(first, |_| {}).await.unwrap().scenario, scenario);
    }

    #[test]
    fn an_objective_does_not_keep_its_fault() {
        let text = "name = 'a'
            fault = [{ at = '1s', inject.kill.target = 'm1' }]
            objective = [{ metric = 'purchase.response.p50', phase = 'during fault 1', below = '1s' }]";
        let (shortest, _) = shrunk(prepared(&scenario::parse("a test", text).unwrap(), 1), |_| true);
        assert_eq!(shortest.faults, []);
    }

    fn four_rounds_of_faults() -> Scenario {
        let mut text = r#"name = "a"
            load = { buyers = 60, warm_up = "0s", duration = "29s", arrivals.closed.think = "5ms", workload.kv = { put = 20, range = 80 } }"#
            .to_owned();
        let faults = [
            (0, r#"hold_messages = { on.peers = "leader", for = "4080ms" }"#),
            (0, r#"hold_messages = { on.peers = "leader", for = "4600ms" }"#),
            (25, r#"pause = { target = "leader", for = "4s" }"#),
        ];
        for (round, (delay, fault)) in itertools::iproduct!([1_000, 8_000, 15_000, 22_000], faults) {
            text.push_str(&format!("\n[[fault]]\nat = \"{}ms\"\ninject.{fault}", round + delay));
        }
        scenario::parse("a test", &text).unwrap()
    }

    #[test]
    fn what_a_violation_needs_stays_and_is_not_tried_again_after_each_step() {
        let names = |scenario: &Scenario| scenario.faults.iter().map(|fault| fault.inject.name()).collect::<Vec<_>>();
        let (scenario, tries) = shrunk(four_rounds_of_faults(), |scenario| {
            let has_faults = ["hold_messages", "pause"].iter().all(|name| names(scenario).contains(name));
            has_faults && scenario.load.buyers > 10
        });
        assert_eq!((names(&scenario), scenario.load.buyers), (vec!["hold_messages", "pause"], 15));
        assert_eq!(scenario.load.duration, Span::milliseconds(6_600));
        assert!(tries <= 20, "{tries}");
    }

    #[test]
    fn a_shorter_scenario_runs_until_three_runs_have_shown_the_violation_or_two_have_not() {
        let lacking = |(shown, runs)| Tried { scenario: Scenario::new("a"), runs, shown: vec![found("panic", 1, None); shown] }.lacking();
        assert_eq!([(0, 0), (0, 1), (2, 3), (3, 3), (0, 2), (2, 4)].map(lacking), [3, 3, 1, 0, 0, 0]);
    }
}
