//! Objectives, and known defects.

use chrono::NaiveDate;
use itertools::Itertools;
use ticketcd_judge::checks::{check_infos, check_names};
use ticketcd_judge::known_defects::{KNOWN_DEFECTS, KnownDefect};

use super::super::metric::{Metric, Unit};
use super::super::types::{Arrivals, Canary, Known, Objective, Scenario};
use super::super::{limits, nearest};
use super::{Checked, Problem, between};

pub(super) fn objectives(scenario: &Scenario) -> Checked {
    scenario.objectives.iter().enumerate().try_for_each(|(index, objective)| check(&format!("objective.{index}"), objective, scenario))
}

fn check(path: &str, objective: &Objective, scenario: &Scenario) -> Checked {
    let at = |key: &str| format!("{path}.{key}");
    let metric = objective.metric.parse::<Metric>().map_err(|error| Problem::new(at("metric"), error.to_string()))?;
    phase(&at("phase"), objective, metric, scenario)?;
    let is_of_a_step = objective.phase == "steady" && matches!(scenario.load.arrivals, Arrivals::Search(_));
    if is_of_a_step && matches!(metric, Metric::UnknownShare | Metric::ConflictShare) {
        let message = format!("`{metric}` is not known for each rate that a search tries");
        return Err(Problem::new(at("metric"), message).help("use `failed_share`"));
    }
    if let Some(operations) = objective.operations_min {
        between(&at("operations_min"), operations, 1, limits::OPERATIONS_MAX)?;
    }
    if objective.abort && !(metric.is_watched() && objective.phase == "steady" && objective.below.is_some()) {
        return Err(Problem::new(at("abort"), format!("`{metric}` of this kind is known only after the load")).help(
            "the load can end for the latency of operations, `failed_share`, `unknown_share` and `conflict_share`, of the whole load, \
                 with `below`",
        ));
    }
    let (side, bound) = match (objective.below, objective.above) {
        (Some(bound), None) => ("below", bound),
        (None, Some(bound)) => ("above", bound),
        _ => return Err(Problem::new(path, "exactly one of `below` and `above` is required")),
    };
    let refused = |wanted: &str| Err(Problem::new(at(side), format!("the bound of `{metric}` is {wanted}, not {bound}")));
    match (metric.unit(), metric.unit().of(bound)) {
        (Unit::Milliseconds, None) => refused("a time such as \"250ms\""),
        (Unit::PerSecond | Unit::Count, None) => refused("a number such as 1000"),
        (Unit::Share, None) => refused("a share such as \"5%\""),
        (Unit::Bytes, None) => refused("a size such as \"500MB\""),
        (Unit::Processors, None) => refused("CPU time such as \"150%\", where 100% is one core"),
        (Unit::Share, Some(share)) if !(0.0..=1.0).contains(&share) => refused("a share from 0% to 100%"),
        (_, Some(number)) if number < 0.0 => refused("a number that is not negative"),
        _ => Ok(()),
    }
}

fn phase(path: &str, objective: &Objective, metric: Metric, scenario: &Scenario) -> Checked {
    let name = objective.phase.as_str();
    if name == "steady" {
        return Ok(());
    }
    let number = ["before", "during", "after"]
        .iter()
        .find_map(|when| name.strip_prefix(when)?.strip_prefix(" fault ")?.parse::<usize>().ok())
        // Written as the windows are named: no zeros in front.
        .filter(|number| *number > 0 && name.ends_with(&format!(" {number}")));
    let Some(number) = number else {
        let parts = r#""steady", or "before fault 1", "during fault 1", "after fault 1""#;
        return Err(Problem::new(path, format!("{name:?} is no part of a run: {parts}")));
    };
    if !metric.has_parts() {
        return Err(Problem::new(path, format!("`{metric}` exists for the whole load only")).help("leave the phase out"));
    }
    // How many faults are drawn at random is not known before they are.
    if number > scenario.faults.len() && scenario.random_faults.is_none() {
        let there_are = match scenario.faults.len() {
            0 => "no fault".to_owned(),
            1 => "only 1 fault".to_owned(),
            count => format!("only {count} faults"),
        };
        return Err(Problem::new(path, format!("there is {there_are} in this scenario, so no {name:?}")));
    }
    Ok(())
}

pub(super) fn known(known: &[Known]) -> Checked {
    for (index, entry) in known.iter().enumerate() {
        let path = format!("known.{index}");
        if entry.issue.trim().is_empty() {
            return Err(Problem::new(format!("{path}.issue"), "names no issue").help("say where the bug is known: \"etcd#18667\""));
        }
        if entry.check != Known::ANY_CHECK {
            check_name(&format!("{path}.check"), &entry.check)?;
        } else if !KnownDefect::named(&entry.issue).is_some_and(KnownDefect::has_signature) {
            let recognised = KNOWN_DEFECTS.iter().filter(|defect| defect.has_signature()).map(|defect| defect.name).join(", ");
            let message = format!("\"any\" waives what has the signature of a bug, and {:?} has none", entry.issue);
            return Err(Problem::new(format!("{path}.check"), message).help(format!("name a check, or one of these bugs: {recognised}")));
        }
        if !entry.until.parse::<NaiveDate>().is_ok_and(|date| date.to_string() == entry.until) {
            return Err(Problem::new(format!("{path}.until"), format!("{:?} is no date such as \"2026-12-31\"", entry.until)));
        }
    }
    Ok(())
}

/// Whether there is such a defect, and whether the checks that may find it report such anomalies.
pub(super) fn canary(canary: &Canary) -> Checked {
    let Some(defect) = KnownDefect::named(&canary.defect) else {
        let help = format!("the known ones are {}", KNOWN_DEFECTS.iter().map(|defect| defect.name).join(", "));
        return Err(Problem::new("canary.defect", format!("{:?} is no known bug of etcd", canary.defect)).help(help));
    };
    let checks = check_infos().into_iter().filter(|info| defect.checks.contains(&info.name));
    let kinds: Vec<&str> = checks.flat_map(|info| info.kinds).map(|kind| kind.name).collect();
    if canary.anomalies.is_empty() {
        return Err(Problem::new("canary.anomalies", "is empty, so that nothing would show the bug"));
    }
    let Some((index, kind)) = canary.anomalies.iter().find_position(|kind| !kinds.contains(&kind.as_str())) else { return Ok(()) };
    let message = format!("{kind:?} is no anomaly that {} is found by", defect.name);
    Err(Problem::new(format!("canary.anomalies.{index}"), message).help(format!("it is found by {}", kinds.join(", "))))
}

fn check_name(path: &str, name: &str) -> Checked {
    let names = check_names();
    if names.contains(&name) {
        return Ok(());
    }
    let help = nearest(name, names.iter().copied()).map(|near| format!("did you mean `{near}`?"));
    Err(Problem::new(path, format!("there is no check {name:?}"))
        .help(help.unwrap_or_else(|| format!("the checks are {}", names.join(", ")))))
}
