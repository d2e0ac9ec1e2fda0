//! Whether the values of a scenario make sense. The types have been checked; here are ranges, and what must fit together.

mod background;
pub(super) mod effect;
mod load;
mod objectives;

use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between};
use ticketcd_base::settings::types::Lesson;
use ticketcd_base::settings::units::Span;
use ticketcd_history::names::StrategyName;
use ticketcd_report::expectation::Expectation;
use ticketcd_testbed::fault::Inject;
use ticketcd_testbed::fault::settings::{check_random, check_timetable};
use ticketcd_testbed::protocol::trigger::{Trigger, TriggerEvent};
use ticketcd_testbed::testbed::Backend;

use super::Scenario;

/// The first thing that does not make sense, in the order of the file format.
pub(super) fn validate(scenario: &Scenario) -> Checked {
    name(&scenario.name)?;
    if let Some(expect) = &scenario.expect {
        expect.parse::<Expectation>().map_err(|error| Problem::new("expect", error.to_string()))?;
    }
    scenario.lesson.as_ref().map_or(Ok(()), Lesson::check)?;
    rounds(scenario)?;
    scenario.canary.as_ref().map_or(Ok(()), objectives::canary)?;
    scenario.cluster.check()?;
    load::workload(scenario)?;
    scenario.dataset.check()?;
    super::fans::check(scenario)?;
    load::load(scenario)?;
    background::background(scenario)?;
    load::total(scenario)?;
    super::sale::check(scenario)?;
    time_scale(scenario)?;
    scenario.program.check()?;
    super::web_shop::check(scenario)?;
    objectives::objectives(scenario)?;
    objectives::known(&scenario.known)?;
    // How many members an existing cluster has is known when it was looked at: one endpoint may lead to all of them.
    if scenario.cluster.exists() { faults(scenario, *limits::MEMBERS.end()) } else { scenario.check_faults() }
}

/// Whether a class can buy the seats in each round of a lesson.
fn rounds(Scenario { lesson, dataset, load, cluster, .. }: &Scenario) -> Checked {
    let rounds = lesson.iter().flat_map(|lesson| &lesson.rounds);
    for (position, round) in rounds.clone().enumerate() {
        if !matches!(StrategyName::from(round.strategy.as_str()), StrategyName::Seats | StrategyName::NaiveSeats) {
            let problem = Problem::new(format!("lesson.round.{position}.strategy"), "must be a strategy that sells numbered seats");
            return Err(problem.help("use \"seats\" or \"naive-seats\""));
        }
        round.expect.parse::<Expectation>().map_err(|error| Problem::new(format!("lesson.round.{position}.expect"), error.to_string()))?;
    }
    let stock = dataset.stock_range();
    let is_one_hall = dataset.all_types() == 1 && stock.min == stock.max && dataset.catalogue.is_none();
    let is_here = load.drivers.is_none() && cluster.backend != Backend::Kubernetes;
    let (obstacle, help) = match rounds.count() {
        0 => return Ok(()),
        _ if !is_one_hall || stock.max > crate::classroom::SEATS_MAX => (
            format!("one hall of at most {} seats", crate::classroom::SEATS_MAX),
            "set dataset.events and dataset.ticket_types to 1, and dataset.stock to the number of seats; or remove the rounds",
        ),
        _ if !load.ends_sold_out || !is_here || load.fans.is_some() => (
            "a sale in this process that ends when it is sold out".to_owned(),
            "set load.ends_sold_out = true, and use neither drivers nor Kubernetes; or remove the rounds",
        ),
        _ if load.members != super::types::Pinning::Failover => {
            ("buyers who fail over, because the teacher may kill their member".to_owned(), "set load.members = \"failover\"")
        }
        _ => return Ok(()),
    };
    Err(Problem::new("lesson.round", format!("a class needs {obstacle}")).help(help))
}

/// Whether the times that have a hard limit stay within it when they are multiplied.
fn time_scale(scenario: &Scenario) -> Checked {
    // With a total, the duration is only a limit, which scaling caps.
    let duration = if scenario.load.total.is_some() { Span::default() } else { scenario.load.duration };
    let limited = [
        ("load.duration", duration, limits::SPAN_MAX),
        ("cluster.election_timeout", scenario.cluster.election_timeout, limits::ELECTION_TIMEOUT_MAX),
    ];
    match limited.into_iter().find(|(_, time, limit)| scenario.time_factor().times(*time).0 > *limit) {
        Some((key, _, limit)) => Err(Problem::new("time_scale", format!("this factor makes {key} longer than {}", Span(limit)))),
        None => Ok(()),
    }
}

/// Whether the faults make sense on a cluster of this size.
fn faults(scenario: &Scenario, members: u8) -> Checked {
    let load = scenario.load.duration;
    check_timetable(&scenario.faults, load, members)?;
    // The logs of local members can be read in any case.
    let is_local = scenario.cluster.backend == Backend::Local;
    let needs_protocol = |trigger: &Trigger| trigger.sold().is_none() && !(is_local && matches!(trigger.event, TriggerEvent::Log(_)));
    let waiting = scenario.faults.iter().position(|fault| fault.when.as_ref().is_some_and(needs_protocol));
    if let Some(index) = waiting.filter(|_| !scenario.cluster.record_protocol) {
        let problem = Problem::new(format!("fault.{index}.when"), "a fault can only wait for an event if the Raft protocol is recorded");
        return Err(problem.help("set cluster.record_protocol = true"));
    }
    if scenario.cluster.grows && scenario.faults.iter().any(|fault| matches!(fault.inject, Inject::Restore(_))) {
        let problem = Problem::new("cluster.grows", "cannot be combined with a restore, which would give the cluster another id");
        return Err(problem.help("omit it"));
    }
    if scenario.cluster.grows && !scenario.cluster.limits().accepts_learners {
        let problem = Problem::new("cluster.grows", "adds each member as a learner, which --max-learners=0 forbids");
        return Err(problem.help("omit one of them"));
    }
    if scenario.load.ends_with_faults && scenario.faults.is_empty() {
        let problem =
            Problem::new("load.ends_with_faults", "the load cannot end with the faults, because the scenario has no scheduled fault");
        return Err(problem.help("add a `[[fault]]`, or set load.ends_with_faults = false"));
    }
    scenario.random_faults.as_ref().map_or(Ok(()), |random| check_random(random, load, members))
}

impl Scenario {
    /// Whether the faults and the choice of members make sense on the cluster, now that its members are known.
    pub fn check_faults(&self) -> Checked {
        load::only_members(&self.load, self.cluster.members)?;
        faults(self, self.cluster.members)
    }
}

fn name(name: &str) -> Checked {
    let letters = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    // It becomes the name of a directory and an argument of commands.
    if name.is_empty() || name.len() > limits::NAME_LENGTH_MAX || !letters || name.starts_with('-') {
        let most = limits::NAME_LENGTH_MAX;
        return Err(Problem::new(
            "name",
            format!("{name:?} is not a valid name: use 1 to {most} letters, digits and hyphens, and do not start with a hyphen"),
        ));
    }
    Ok(())
}
