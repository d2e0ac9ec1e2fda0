//! The faults that somebody injected from the live page. The run's scenario lacks them, so a repetition takes them from `faults.jsonl`.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufReader};
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use ticketcd_base::printable;
use ticketcd_base::settings::problem::Problem;
use ticketcd_base::settings::units::Span;
use ticketcd_history::event::{FaultEvent, FaultStage};
use ticketcd_history::fault::Miss;
use ticketcd_history::names::FaultKind;
use ticketcd_history::{Nanos, run_file};
use ticketcd_report::fault_name;
use ticketcd_testbed::fault::Inject;

use crate::scenario::{Scenario, describe_problem};

const FILE: &str = "faults.jsonl";

/// Enough for the most random faults that a run can have.
const FILE_BYTES_MAX: u64 = 2 << 30;

/// More than anybody injects by hand. The scenario is validated again for each.
const FAULTS_MAX: usize = 1_000;

/// A fault that was injected by hand.
pub(super) struct HandFault {
    name: String,
    /// From the start of the measurement window.
    at: Span,
    /// As JSON. Earlier versions did not record them.
    settings: Option<String>,
    /// When its injection began, if it did.
    injected: Option<Nanos>,
    lasted: Option<Lasted>,
}

/// How long it took until the healing of a fault began.
#[derive(Clone, Copy)]
struct Lasted {
    /// From the start of its injection.
    with_injection: Duration,
    /// From the end of its injection.
    in_force: Span,
}

/// Why a fault that was injected by hand cannot become part of the scenario.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotReplayable {
    #[error("the ticketcd that recorded the run did not keep its settings")]
    NoSettings,
    #[error("its settings cannot be read: {0}")]
    Unreadable(#[from] serde_json::Error),
    /// The signature of a run does not cover its faults, so they must not choose what is executed.
    #[error("it starts an etcd binary that the scenario does not name")]
    StartsBinary,
    #[error("it was healed early, and has no setting for its length")]
    NoLength,
    #[error("the scenario would be invalid: {}", describe_problem(.0))]
    Invalid(Problem),
}

/// Why it is not known which faults were injected by hand.
#[derive(Debug, thiserror::Error)]
pub(super) enum UnknownFaults {
    #[error(transparent)]
    File(#[from] run_file::RunFileError),
    #[error("{FILE} is damaged: {0}")]
    Damaged(serde_json::Error),
    #[error("{FILE} has more than {FAULTS_MAX} of them")]
    TooMany,
}

/// The faults that were injected by hand into the run in `directory`, in their order.
///
/// Earlier versions did not mark such faults, but numbered them after the planned ones. `planned` is the number of those, if it is known.
pub(super) fn read(directory: &Path, planned: Option<usize>) -> Result<Vec<HandFault>, UnknownFaults> {
    let (file, _) = run_file::open(directory, FILE, FILE_BYTES_MAX)?;
    parse(BufReader::new(file), planned)
}

fn parse(lines: impl io::Read, planned: Option<usize>) -> Result<Vec<HandFault>, UnknownFaults> {
    let mut faults = BTreeMap::new();
    for event in serde_json::Deserializer::from_reader(lines).into_iter() {
        let FaultEvent { fault: number, at, stage } = match event {
            Ok(event) => event,
            // The run was killed while it wrote the last line.
            Err(error) if error.is_eof() => break,
            Err(error) => return Err(UnknownFaults::Damaged(error)),
        };
        match (stage, faults.get_mut(&number)) {
            (FaultStage::Planned { kind, target, due, miss, by_hand, .. }, _) => {
                let is_unplanned = planned.is_some_and(|planned| number as usize >= planned);
                // The repetitions of a planned fault are numbered in the same way.
                let has_button = matches!(kind, FaultKind::Kill | FaultKind::Pause | FaultKind::Partition);
                if by_hand.is_some() || (is_unplanned && has_button && miss.is_none_or(|miss| miss == Miss::Forbidden)) {
                    let name = fault_name(&kind, &target, &[]);
                    faults.insert(number, HandFault { name, at: rounded(due), settings: by_hand, injected: None, lasted: None });
                }
            }
            (FaultStage::Injected { .. }, Some(fault)) => fault.injected = Some(at),
            (FaultStage::Assessed(assessment), Some(fault)) => {
                let with_injection = Duration::from_nanos(assessment.until.saturating_sub(fault.injected.unwrap_or(assessment.from)));
                let in_force = rounded(assessment.until.saturating_sub(assessment.from));
                fault.lasted = Some(Lasted { with_injection, in_force });
            }
            _ => {}
        }
        if faults.len() > FAULTS_MAX {
            return Err(UnknownFaults::TooMany);
        }
    }
    Ok(faults.into_values().filter(|fault| fault.injected.is_some()).collect())
}

/// Rounds up to a millisecond, so that nothing lasts no time.
fn rounded(time: Nanos) -> Span {
    Span::milliseconds(time.div_ceil(1_000_000))
}

/// The faults that were injected by hand into a run, in words. It is empty if they cannot be read.
pub fn describe_hand_faults(directory: &Path) -> Vec<String> {
    read(directory, None).unwrap_or_default().iter().map(ToString::to_string).collect()
}

impl HandFault {
    /// Schedules it in the scenario of its run, for the same time and for as long as it really lasted.
    pub(super) fn add_to(&self, scenario: &mut Scenario, seed: u64) -> Result<(), NotReplayable> {
        scenario.add_fault(self.at, self.inject()?, seed).map_err(NotReplayable::Invalid)
    }

    fn inject(&self) -> Result<Inject, NotReplayable> {
        let inject: Inject = serde_json::from_str(self.settings.as_deref().ok_or(NotReplayable::NoSettings)?)?;
        if matches!(inject, Inject::Replace(_)) {
            return Err(NotReplayable::StartsBinary);
        }
        match self.lasted {
            // The page's button, or the end of the load, has healed it early.
            Some(Lasted { with_injection, in_force }) if with_injection < inject.lasts() => with_length(&inject, in_force),
            _ => Ok(inject),
        }
    }
}

/// The same fault with another length. Faults have different names for that setting, so this looks for the one that has the effect.
fn with_length(inject: &Inject, length: Span) -> Result<Inject, NotReplayable> {
    let written = serde_json::to_value(inject)?;
    let keys = written[inject.name()].as_object().into_iter().flat_map(serde_json::Map::keys);
    let mut changed = keys.filter_map(|key| {
        let mut settings = written.clone();
        settings[inject.name()][key] = Value::String(length.to_string());
        serde_json::from_str::<Inject>(&settings.to_string()).ok()
    });
    changed.find(|changed| changed.lasts() == length.0).ok_or(NotReplayable::NoLength)
}

/// `kill m2 at 2150ms for 10s`, with the times as a scenario writes them.
impl fmt::Display for HandFault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} at {}", printable::text(&self.name), self.at)?;
        let length = self.inject().map(|inject| Span(inject.lasts())).ok().or(self.lasted.map(|lasted| lasted.in_force));
        match length {
            Some(length) if !length.0.is_zero() => write!(formatter, " for {length}"),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::scenario;

    const MILLISECOND: u64 = 1_000_000;

    const KILL: &str = r#"{"kill":{"target":"leader","restart_after":"10s"}}"#;

    /// The lines of a kill of the leader at 2 s that is healed after this time.
    fn lines(number: u32, by_hand: Option<&str>, lasted_ms: u64) -> String {
        let from = 3_005 * MILLISECOND;
        let planned = json!({
            "kind": "kill", "target": { "members": "leader" }, "due": 2_000 * MILLISECOND, "survivable": true, "miss": Miss::Forbidden,
            "by_hand": by_hand,
        });
        let assessed = json!({ "from": from, "until": from + lasted_ms * MILLISECOND, "had_effect": true, "miss": Miss::Forbidden });
        let stages =
            [json!({ "planned": planned }), json!({ "injected": { "members": [1], "actions": [] } }), json!({ "assessed": assessed })];
        stages.map(|stage| json!({ "fault": number, "at": 3_000 * MILLISECOND, "stage": stage }).to_string() + "\n").concat()
    }

    fn only_fault(lines: &str, planned: Option<usize>) -> HandFault {
        let mut faults = parse(lines.as_bytes(), planned).unwrap();
        assert_eq!(faults.len(), 1);
        faults.remove(0)
    }

    fn replayed(settings: &str, lasted_ms: u64, scenario: &str) -> Result<Scenario, NotReplayable> {
        let mut scenario = scenario::parse("a test", &format!("name = 'a'\n{scenario}")).unwrap();
        only_fault(&lines(0, Some(settings), lasted_ms), None).add_to(&mut scenario, 1).map(|()| scenario)
    }

    #[test]
    fn a_fault_keeps_its_target_and_lasts_as_long_as_it_really_did() {
        let cut_off = r#"{"partition":{"isolate":"m2","for":"10s"}}"#;
        let latency = r#"{"latency":{"on":{"peers":"m1"},"delay":"10s","for":"10s"}}"#;
        for (settings, lasted_ms, expected) in [
            (KILL, 10_002, KILL.to_owned()),
            (KILL, 700, KILL.replace("10s", "700ms")),
            (cut_off, 700, cut_off.replace("10s", "700ms")),
            (latency, 700, latency.replace(r#""for":"10s""#, r#""for":"700ms""#)),
        ] {
            let faults = replayed(settings, lasted_ms, "").unwrap().faults;
            assert_eq!(faults.len(), 1);
            assert_eq!(faults[0].at, Span::seconds(2));
            assert_eq!(faults[0].inject, serde_json::from_str(&expected).unwrap());
        }
    }

    #[test]
    fn the_times_of_a_slowed_run_are_not_multiplied_twice() {
        let faults = replayed(KILL, 700, "time_scale = 4").unwrap().scaled().faults;
        assert_eq!(faults[0].at, Span::seconds(2));
        assert_eq!(faults[0].inject.lasts(), Duration::from_millis(700));
    }

    #[test]
    fn objectives_stay_with_their_faults() {
        let text = "fault = [{ at = '1s', inject.kill.target = 'm1' }, { at = '5s', inject.kill.target = 'm2' }]
            objective = [
                { metric = 'purchase.response.p50', phase = 'during fault 1', below = '1s' },
                { metric = 'purchase.response.p50', phase = 'during fault 2', below = '1s' },
            ]";
        let phases: Vec<_> = replayed(KILL, 700, text).unwrap().objectives.iter().map(|objective| objective.phase.to_string()).collect();
        assert_eq!(phases, ["during fault 1", "during fault 3"]);
    }

    #[test]
    fn a_fault_that_cannot_be_replayed_has_a_reason() {
        assert!(matches!(replayed(KILL, 700, "load.duration = '1s'"), Err(NotReplayable::Invalid(_))));
        assert!(matches!(replayed(r#"{"explode":{}}"#, 700, ""), Err(NotReplayable::Unreadable(_))));
        assert!(matches!(replayed(r#"{"replace":{"target":"m1","etcd":"./theirs"}}"#, 0, ""), Err(NotReplayable::StartsBinary)));
    }

    #[test]
    fn an_earlier_version_is_known_to_have_had_a_fault_beyond_its_plan() {
        let fault = only_fault(&[lines(0, None, 1_000), lines(1, None, 700)].concat(), Some(1));
        assert_eq!(fault.to_string(), "kill leader at 2s for 700ms");
        assert!(matches!(fault.inject(), Err(NotReplayable::NoSettings)));
    }

    #[test]
    fn only_the_last_line_may_be_damaged() {
        let whole = lines(0, Some(KILL), 700);
        assert_eq!(only_fault(&whole[..whole.len() - 20], None).to_string(), "kill leader at 2s for 10s");
        assert!(matches!(parse(format!("]\n{whole}").as_bytes(), None), Err(UnknownFaults::Damaged(_))));
    }
}
