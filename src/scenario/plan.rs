//! The plan of a run, as `--dry-run` prints it: cluster, dataset, load, faults and objectives.

use std::time::Duration;

use itertools::Itertools;
use serde::Serialize;
use serde_json::Value;
use ticketcd_base::printable;
use ticketcd_base::settings::limits::SPAN_MAX;
use ticketcd_base::settings::types::{Arrivals, Objective};
use ticketcd_base::settings::units::{Rate, Span};
use ticketcd_base::terminal::Screen;
use ticketcd_history::nanos;
use ticketcd_load::fans::{Fans, Shape};
use ticketcd_load::table::Workload;
use ticketcd_report::comparison::etcd_flag;
use ticketcd_report::numbers::{count, counted, duration, money, seconds};
use ticketcd_testbed::fault::{Plan, PlannedFault};
use ticketcd_testbed::protocol::trigger::Trigger;
use ticketcd_testbed::testbed::Backend;

use super::{RunKind, Scenario, describe_crowd};

/// A long run can have thousands of random faults.
const FAULTS_SHOWN_MAX: usize = 20;

impl Scenario {
    /// Describes what a run would do. `plan` is the fault plan that `seed` generates.
    pub fn render_plan(&self, kind: &RunKind, plan: &Plan, seed: u64, screen: Screen) -> String {
        let description = printable::cell(&self.description);
        let title = if description.is_empty() { self.name.clone() } else { format!("{}: {description}", self.name) };
        let (has_shop, mut load) = match kind {
            RunKind::Workload => (self.load.workload == Workload::Shop, self.load_lines()),
            RunKind::Program { .. } if self.shop.is_some() => (true, self.load_lines()),
            RunKind::Program { .. } => (self.program_sells(), vec![self.program_line()]),
        };
        let only_members = &self.load.only_members;
        load.extend((!only_members.is_empty()).then(|| format!("clients only on {}", only_members.iter().join(", "))));
        let sections = [
            ("Scenario", vec![title]),
            ("Cluster", self.cluster_lines()),
            ("Dataset", if has_shop { self.dataset_lines() } else { Vec::new() }),
            ("Load", load),
            ("Faults", self.fault_lines(kind, &plan.faults, seed)),
            ("Objectives", self.objectives.iter().map(objective_line).collect()),
        ];
        let mut text = String::new();
        // Other workloads write their own initial keys, so "none" would be wrong for them.
        let has_own_keys = !has_shop && matches!(kind, RunKind::Workload);
        for (heading, mut lines) in sections.into_iter().filter(|(heading, _)| *heading != "Dataset" || !has_own_keys) {
            if lines.is_empty() {
                lines.push("none".to_owned());
            }
            for (index, line) in lines.iter().enumerate() {
                let lead = format!("{:<12}", if index == 0 { heading } else { "" });
                text.push_str(&screen.wrapped(&lead, &printable::text(line)));
            }
        }
        text
    }

    fn cluster_lines(&self) -> Vec<String> {
        let cluster = &self.cluster;
        if cluster.exists() {
            return vec!["an existing cluster".to_owned()];
        }
        let kind = match cluster.backend {
            Backend::Docker => "in containers",
            Backend::Kubernetes => "in Kubernetes pods",
            Backend::Local | Backend::External => "on this machine",
        };
        let mut parts = vec![format!("{} {kind}", counted(cluster.members.into(), "member"))];
        parts.extend(cluster.etcd.as_ref().map(|etcd| format!("etcd {}", etcd.named().join(" / "))));
        parts.extend(cluster.image.as_ref().map(|image| format!("image {image}")));
        parts.extend(cluster.tls.then(|| "with TLS".to_owned()));
        parts.extend(cluster.auth.then(|| format!("with authentication{}", if cluster.jwt { " (JWT)" } else { "" })));
        parts.extend(cluster.grows.then(|| "grown from one member".to_owned()));
        let mut lines = vec![parts.join(", ")];
        lines.extend(cluster.describe_latency());
        lines.extend(cluster.leader.map(|leader| format!("{leader} leads at the start")));
        lines.extend(cluster.snapshot.as_ref().map(|snapshot| format!("restored from {}", snapshot.display())));
        lines.extend((!cluster.flags.is_empty()).then(|| format!("etcd flags: {}", applying_flags(&cluster.flags).join(" "))));
        lines
    }

    fn dataset_lines(&self) -> Vec<String> {
        let Some((file, listing)) = self.dataset.catalogue.as_ref().zip(self.dataset.listing()) else {
            return vec![self.generated_dataset()];
        };
        let users = counted(self.dataset.users.into(), "user");
        let totals = format!("{users}, {}, from {}", super::describe_catalogue(listing), file.path.display());
        [totals].into_iter().chain(listing.first_rows.clone()).chain(listing.remarks.clone()).collect()
    }

    fn generated_dataset(&self) -> String {
        let dataset = &self.dataset;
        let prices = dataset.price.and_then(|prices| prices.in_cents().ok()).map_or_else(String::new, |cents| {
            format!(" at {}", [*cents.start(), *cents.end()].into_iter().dedup().map(|cents| money(cents.into())).join(" to "))
        });
        let stock = dataset.stock_range();
        let per_type = [stock.min, stock.max].into_iter().dedup().map(|tickets| count(tickets.into())).join(" to ");
        let tickets = match dataset.tickets {
            Some(total) => format!("{} in all", counted(total.into(), "ticket")),
            None => format!("{per_type} tickets per type"),
        };
        let scarce = match dataset.scarce().events {
            0 => String::new(),
            events => format!("; also {} with only a few tickets", counted(events.into(), "event")),
        };
        format!(
            "{}, {}, {} per event, {tickets}{prices}{scarce}",
            counted(dataset.users.into(), "user"),
            counted(dataset.events.into(), "event"),
            counted(dataset.ticket_types.into(), "ticket type"),
        )
    }

    fn load_lines(&self) -> Vec<String> {
        let load = &self.load;
        let (client, work) = if let Some(shop) = &self.shop {
            let instances = counted(self.program.instances.unwrap_or(1).into(), "instance");
            ("buyer", format!("{} to {instances} of your shop", shop.buy.request.route))
        } else if load.fans.is_some() {
            ("fan", format!("strategy {}", load.subject()))
        } else if load.workload == Workload::Shop {
            let mix = load.weights().into_iter().filter(|(_, weight)| *weight > 0).map(|(name, weight)| format!("{name} {weight}"));
            ("buyer", format!("strategy {}; mix by weight: {}", load.subject(), { mix }.join(", ")))
        } else {
            ("client", format!("workload {}", describe_choice(&load.workload)))
        };
        let warm_up = if load.warm_up.0.is_zero() { String::new() } else { format!(", after a warm-up of {}", time(load.warm_up.0)) };
        let mut lines = match &load.fans {
            Some(fans) => fan_lines(fans, load.timeout.0),
            None => vec![format!("{} {}{warm_up}", counted(load.buyers.into(), client), self.length()), arrivals_line(&load.arrivals)],
        };
        lines.push(work);
        if let Some(background) = load.background_load() {
            lines.push(format!("{} with workload {}", counted(background.buyers.into(), "background client"), background.subject()));
        }
        if self.may_shorten_warm_up() {
            lines.push("the warm-up ends early if it could sell more than a tenth of the tickets".to_owned());
        }
        lines.extend(self.adapts_to_machine().then(|| "on a slow machine, all times are stretched (time_scale)".to_owned()));
        lines
    }

    fn program_line(&self) -> String {
        format!("{} of your program, {}", counted(self.program.instances.unwrap_or(1).into(), "instance"), self.length())
    }

    fn length(&self) -> String {
        let length = time(self.load.duration.0);
        if let Some(total) = self.load.total {
            let limit = if self.load.duration.0 < SPAN_MAX { format!(" (at most {length})") } else { String::new() };
            return format!("for {}{limit}", counted(total.into(), "operation"));
        }
        if self.load.ends_sold_out {
            return format!("until every ticket is sold (at most {length})");
        }
        if self.load.ends_with_faults { format!("until the last fault is over (at most {length})") } else { format!("for {length}") }
    }

    fn fault_lines(&self, kind: &RunKind, faults: &[PlannedFault], seed: u64) -> Vec<String> {
        let shown = (1..).zip(faults).take(FAULTS_SHOWN_MAX);
        let mut lines: Vec<String> =
            shown.map(|(number, fault)| format!("{number}. {}: {}", start_time(fault), describe_choice(&fault.inject))).collect();
        if faults.len() > FAULTS_SHOWN_MAX {
            lines.push(format!("and {} more", count((faults.len() - FAULTS_SHOWN_MAX) as u64)));
        }
        lines.extend(self.share_caveat(kind));
        lines.extend(self.random_faults.as_ref().map(|_| format!("Random faults depend on the seed. To get these, pass --seed {seed}.")));
        lines
    }
}

/// etcd's flags without those that a later one overrides.
fn applying_flags(flags: &[String]) -> Vec<&str> {
    // etcd adds up the lists of repeated feature gates, and a value may be a word of its own.
    let is_replaceable = |flag: &str| flag.starts_with('-') && flag.contains('=') && !flag.starts_with("--feature-gates");
    let is_overridden = |index: usize| flags[index + 1..].iter().any(|later| etcd_flag(later).0 == etcd_flag(&flags[index]).0);
    flags
        .iter()
        .enumerate()
        .filter(|(index, flag)| !(is_replaceable(flag) && is_overridden(*index)))
        .map(|(_, flag)| flag.as_str())
        .collect()
}

/// A length of time as a plan shows it.
pub(crate) fn time(span: Duration) -> String {
    if span > Duration::from_hours(1) { seconds(span.as_secs_f64()) } else { duration(nanos(span)) }
}

fn start_time(fault: &PlannedFault) -> String {
    if let Some(share) = fault.when.as_ref().and_then(Trigger::sold) {
        return match fault.follows {
            Some(follows) => format!("at {share} of the tickets, after recovery from fault {}", follows.fault + 1),
            None => format!("at {share} of the tickets"),
        };
    }
    let due = match fault.follows {
        Some(follows) => format!("{} after recovery from fault {}", time(follows.after), follows.fault + 1),
        None => format!("at {}", time(fault.due)),
    };
    let due = match fault.inject.trigger() {
        Some(trigger) => format!("{due} or later, on every {}", trigger.name()),
        None => due,
    };
    match &fault.when {
        Some(trigger) => format!("{due}, on the next event {}", describe_choice(&trigger.event)),
        None => due,
    }
}

fn fan_lines(fans: &Fans, timeout: Duration) -> Vec<String> {
    let shape = match fans.shape {
        _ if fans.over().is_zero() => "",
        Shape::Even => ", at equal intervals",
        Shape::Random => ", at random moments",
        Shape::Rush => ", most of them early",
    };
    let retries = fans.retries.map(|retries| format!(", tries again at most {}", counted(retries.into(), "time"))).unwrap_or_default();
    let mut lines = vec![
        format!("{}{shape}", describe_crowd(fans.info(timeout))),
        format!("each orders once{retries} and leaves after {}", time(fans.patience.0)),
    ];
    if fans.other_choices > 0 {
        lines.push(format!("after \"sold out\", a fan tries up to {}", counted(fans.other_choices.into(), "other ticket type")));
    }
    lines
}

fn arrivals_line(arrivals: &Arrivals) -> String {
    let rate = |rate: Rate| match rate {
        Rate::PerSecond(rate) if rate.fract() == 0.0 => format!("{}/s", count(rate as u64)),
        Rate::PerSecond(rate) => format!("{rate}/s"),
        Rate::Share(_) => format!("{rate} of the calibrated rate"),
    };
    match arrivals {
        Arrivals::Closed(closed) if closed.think == Span::default() => "closed-loop, as fast as etcd responds".to_owned(),
        Arrivals::Closed(closed) => format!("closed-loop, with a mean think time of {}", time(closed.think.0)),
        Arrivals::Constant(constant) => format!("open-loop, at a constant {}", rate(constant.rate)),
        Arrivals::Poisson(poisson) => format!("open-loop, Poisson arrivals at {}", rate(poisson.rate)),
        Arrivals::Ramp(ramp) => format!("open-loop, a ramp from {} to {}", rate(ramp.from), rate(ramp.to)),
        Arrivals::Spike(spike) => {
            format!(
                "open-loop at {}, with a spike to {} at {} for {}",
                rate(spike.base),
                rate(spike.peak),
                time(spike.at.0),
                time(spike.lasts.0)
            )
        }
        Arrivals::Search(search) => format!("open-loop, searching for the highest rate in steps of {}", time(search.step.0)),
    }
}

fn objective_line(objective: &Objective) -> String {
    let mut words = vec![objective.metric.clone()];
    words.extend((!objective.phase.is_steady()).then(|| objective.phase.to_string()));
    words.extend(objective.below.map(|bound| format!("below {bound}")));
    words.extend(objective.above.map(|bound| format!("above {bound}")));
    words.extend(objective.abort.then(|| "(stops the load if missed)".to_owned()));
    words.join(" ")
}

/// A choice with its settings, under the names that a scenario file uses: `kill (restart_after=2s, target=leader)`.
fn describe_choice(choice: &impl Serialize) -> String {
    match serde_json::to_value(choice).unwrap_or_default() {
        Value::Object(table) => table.iter().map(|(name, settings)| format!("{name} ({})", flatten("", settings).join(", "))).join(", "),
        name => flatten("", &name).concat(),
    }
}

/// Every value below `path`, as `key=value`.
fn flatten(path: &str, value: &Value) -> Vec<String> {
    let text = match value {
        Value::Null => return Vec::new(),
        Value::Object(table) => return table.iter().flat_map(|(key, value)| flatten(&super::keys::join(path, key), value)).collect(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    vec![if path.is_empty() { text } else { format!("{path}={text}") }]
}
