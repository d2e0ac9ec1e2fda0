//! Objectives, and known bugs.

use chrono::NaiveDate;
use itertools::Itertools;
use ticketcd_base::settings::metric::{Metric, Unit};
use ticketcd_base::settings::period::Period;
use ticketcd_base::settings::types::{Arrivals, Canary, Known, Objective};
use ticketcd_base::settings::{limits, nearest};
use ticketcd_judge::checks::{check_infos, check_names};
use ticketcd_judge::known_bugs::{KNOWN_BUGS, KnownBug};

use super::super::Scenario;
use super::super::suggestions::metric_like;
use super::{Checked, Problem, between};

pub(super) fn objectives(scenario: &Scenario) -> Checked {
    scenario.objectives.iter().enumerate().try_for_each(|(index, objective)| check(&format!("objective.{index}"), objective, scenario))
}

fn check(path: &str, objective: &Objective, scenario: &Scenario) -> Checked {
    let at = |key: &str| format!("{path}.{key}");
    let metric = objective.metric.parse::<Metric>().map_err(|_| {
        let near = metric_like(&objective.metric, scenario.load.workload_settings().main_operation());
        let hint = near.map(|near| format!("did you mean `{near}`? ")).unwrap_or_default();
        let problem = Problem::new(at("metric"), format!("there is no metric {:?}", objective.metric));
        problem.help(format!("{hint}`ticketcd scenario metrics` lists all metrics"))
    })?;
    phase(&at("phase"), objective, metric, scenario)?;
    let is_of_a_step = objective.phase.is_steady() && matches!(scenario.load.arrivals, Arrivals::Search(_));
    if is_of_a_step
        && matches!(metric, Metric::UnknownShare | Metric::ConflictShare | Metric::AttemptsPerSuccess | Metric::Recovery | Metric::Fates(_))
    {
        let message = format!("`{metric}` is not measured for the individual steps of a rate search");
        return Err(Problem::new(at("metric"), message).help("use `failed_share`"));
    }
    if let Some(operations) = objective.operations_min {
        between(&at("operations_min"), operations, 1, limits::OPERATIONS_MAX)?;
    }
    if objective.abort && !(metric.is_watched() && objective.phase.is_steady() && objective.below.is_some()) {
        return Err(Problem::new(
            at("abort"),
            format!("this objective on `{metric}` cannot stop the load, because it is only evaluated afterwards"),
        )
        .help(
            "only an upper bound on an operation's latency, an outage, `failed_share`, `unknown_share`, `conflict_share`, or the members' \
             memory, database size or disk percentiles can stop the load, and it must not have a phase",
        ));
    }
    let (side, bound) = match (objective.below, objective.above) {
        (Some(bound), None) => ("below", bound),
        (None, Some(bound)) => ("above", bound),
        _ => return Err(Problem::new(path, "exactly one of `below` and `above` is required")),
    };
    let refused = |wanted: &str| Err(Problem::new(at(side), format!("the bound of `{metric}` must be {wanted}, not {bound}")));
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
    let name = objective.phase.to_string();
    let number = match objective.phase {
        Period::Steady => return Ok(()),
        Period::Fault(_, number) => number,
        Period::Step(_) | Period::Other(_) => {
            let parts = r#""steady", "before fault 1", "during fault 1" or "after fault 1""#;
            return Err(Problem::new(path, format!("{name:?} is not a phase: use {parts}")));
        }
    };
    if !metric.has_parts() {
        return Err(Problem::new(path, format!("`{metric}` is only measured for the whole load")).help("remove the phase"));
    }
    // The number of random faults depends on the seed, which is not known yet.
    if number > scenario.faults.len() && scenario.random_faults.is_none() {
        let there_are = match scenario.faults.len() {
            0 => "no faults".to_owned(),
            1 => "only 1 fault".to_owned(),
            count => format!("only {count} faults"),
        };
        return Err(Problem::new(path, format!("there is no phase {name:?}, because the scenario has {there_are}")));
    }
    Ok(())
}

pub(super) fn known(known: &[Known]) -> Checked {
    for (index, entry) in known.iter().enumerate() {
        let path = format!("known.{index}");
        if entry.issue.trim().is_empty() {
            return Err(
                Problem::new(format!("{path}.issue"), "the issue is empty").help("give the bug's issue number, such as \"etcd#18667\"")
            );
        }
        if entry.check != Known::ANY_CHECK {
            check_name(&format!("{path}.check"), &entry.check)?;
        } else if !KnownBug::named(&entry.issue).is_some_and(KnownBug::has_signature) {
            let recognised = KNOWN_BUGS.iter().filter(|bug| bug.has_signature()).map(|bug| bug.name).join(", ");
            let message = format!(
                "\"any\" only works for bugs that ticketcd recognises by their signature, and {:?} is not one of them",
                entry.issue
            );
            return Err(
                Problem::new(format!("{path}.check"), message).help(format!("specify a check, or use one of these bugs: {recognised}"))
            );
        }
        if !entry.until.parse::<NaiveDate>().is_ok_and(|date| date.to_string() == entry.until) {
            return Err(Problem::new(format!("{path}.until"), format!("{:?} is not a date such as \"2026-12-31\"", entry.until)));
        }
    }
    Ok(())
}

/// Whether there is such a bug, and whether the checks that may find it report such anomalies.
pub(super) fn canary(canary: &Canary) -> Checked {
    let Some(bug) = KnownBug::named(&canary.bug) else {
        let help = format!("the known bugs are {}", KNOWN_BUGS.iter().map(|bug| bug.name).join(", "));
        return Err(Problem::new("canary.defect", format!("{:?} is not a known etcd bug", canary.bug)).help(help));
    };
    let checks = check_infos().into_iter().filter(|info| bug.lists(info.name));
    let kinds: Vec<&str> = checks.flat_map(|info| info.kinds).map(|kind| kind.name).collect();
    if canary.anomalies.is_empty() {
        return Err(Problem::new("canary.anomalies", "the list is empty, so the bug could never be detected"));
    }
    let Some((index, kind)) = canary.anomalies.iter().find_position(|kind| !kinds.contains(&kind.as_str())) else { return Ok(()) };
    let message = format!("{kind:?} is not an anomaly that reveals {}", bug.name);
    Err(Problem::new(format!("canary.anomalies.{index}"), message).help(format!("use one of {}", kinds.join(", "))))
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
