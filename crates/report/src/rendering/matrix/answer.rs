//! Which variant did best: the sentence that says so, and what limits that statement.

use itertools::Itertools as _;
use ticketcd_base::settings::fate::{Fate, FateColumn};
use ticketcd_base::settings::metric::Metric;
use ticketcd_history::names::StrategyName;

use super::columns::title;
use super::cost_text::{circumstances, cost_to_fans};
use super::distance_text::costs;
use super::leader_text::{one_sided, unequal_leaders};
use crate::deciding::estimate::Role;
use crate::deciding::matrix::MatrixRow;
use crate::deciding::matrix::criteria::{
    Ceiling, FANS_OVER_BOUND, UNSERVED_SHARE, WRITE_OUTAGE, criteria, has_crowd, is_about_outages, of_fans, rankings, sold_out_share,
};
use crate::deciding::matrix::effects::effects;
use crate::deciding::matrix::ranking::Ranking;
use crate::deciding::matrix::variants::{Variant, all_runs};
use crate::deciding::result::RunVerdict;
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::settling::{SOLD_OUT_SHARE, SteadyState};
use crate::numbers::{counted, list, percent, precise_percent};
use crate::rendering::summary::verdict_word;
use crate::table::{BAD, DOUBTFUL, GOOD, Tone};

/// More variants than this are counted instead of named.
const NAMES_MAX: usize = 3;

pub(super) struct Answer<'a> {
    /// The first one is the headline.
    pub(super) sentences: Vec<String>,
    pub(super) tone: Tone,
    /// What the headline rests on.
    pub(super) ranking: Option<Ranking<'a>>,
}

/// Which metric the headline is about.
#[derive(Clone, Copy)]
pub(crate) enum Lead {
    /// The one that says most about this load.
    Usual,
    /// The user's choice.
    Named(Metric),
    /// The one in which a comparison has found the difference that matters most.
    Changed(Metric),
}

pub(super) fn answer<'a>(variants: &'a [Variant<'a>], lead: Lead) -> Answer<'a> {
    let is_named = matches!(lead, Lead::Named(_));
    let is_settled = |variant: &&Variant| variant.unsettled_because().is_none() || variants.len() == 1;
    let (ranked, unranked): (Vec<&Variant>, Vec<_>) = variants.iter().filter(|variant| variant.is_sound()).partition(is_settled);
    let (metrics, ceiling) = match lead {
        Lead::Usual => criteria(variants, &ranked),
        Lead::Named(metric) => (vec![metric], None),
        Lead::Changed(metric) => {
            let (usual, ceiling) = criteria(variants, &ranked);
            ([metric].into_iter().chain(usual).collect(), ceiling)
        }
    };
    let rankings = rankings(&ranked, metrics);
    let has_excluded = variants.iter().any(|variant| variant.worst_run().is_some_and(|row| !row.is_correct()));
    let passed = variants.iter().filter(|variant| variant.worst_run().is_some_and(MatrixRow::is_correct));
    let mut sentences = Vec::new();
    match ranked[..] {
        [only] if variants.len() > 1 => sentences.push(format!("Only {} can be ranked.", only.name())),
        [] if variants.len() == 1 => sentences.push("At least one run was invalid, did not finish or did not pass the checks.".to_owned()),
        [] => sentences.push("No variant can be ranked.".to_owned()),
        // A sale that sells out is a test of correctness more than of speed.
        _ if has_excluded && !is_named && sold_out_share(&ranked) > SOLD_OUT_SHARE => {
            sentences.push(format!("Only {} passed the checks.", list(passed.map(Variant::name), "and")));
        }
        _ if rankings.is_empty() => sentences.push("The runs have no figure by which the variants can be ranked.".to_owned()),
        _ if !is_named => sentences.extend(cost_to_fans(variants)),
        _ => {}
    }
    // The fans' waits also depend on their timeouts, so the outage is given as etcd's part of the cost.
    let leads_with_waits = !is_named && rankings.first().is_some_and(|first| first.metric == FANS_OVER_BOUND);
    let adds_outage = leads_with_waits && ranked.len() > 1 && is_about_outages(variants, &ranked);
    let among = match (has_excluded, unranked.is_empty()) {
        (_, false) => " among the ranked variants",
        (true, true) => " among the variants that passed",
        (false, true) => "",
    };
    let by_setting =
        rankings.first().filter(|_| ranked.len() > 1).map(|first| (effects(variants, &ranked, &unranked, first.metric), first.metric));
    let (distance, costs) = rankings.first().and_then(|first| costs(variants, &ranked, first.metric)).unzip();
    sentences.extend(costs.into_iter().flatten());
    // With several settings, the best of all variants would hide that the winner may depend on the load.
    if let Some((of_settings, metric)) = by_setting.filter(|(effects, _)| !effects.is_empty()) {
        // An unsettled variant needs no mention here, because no winner is named where it looks better.
        let among = if has_excluded { among } else { "" };
        let others = of_settings.iter().filter(|effect| Some(&effect.factor) != distance.as_ref());
        sentences.extend(others.map(|effect| effect.sentence(metric, ranked[0], among)));
        if adds_outage {
            let on_outage = effects(variants, &ranked, &unranked, WRITE_OUTAGE);
            sentences.extend(on_outage.iter().map(|effect| effect.sentence(WRITE_OUTAGE, ranked[0], among)));
        }
    } else if distance.is_none() {
        if let Some(first) = rankings.first() {
            let better = list(unranked.iter().filter(|variant| first.is_outdone_by(variant)).map(|variant| variant.name()), "and");
            let what = title(first.metric);
            sentences.splice(
                ..0,
                (!better.is_empty()).then(|| format!("There is no winner yet: {better} led in {what}, but not at a steady rate.")),
            );
        }
        sentences.extend(rankings.iter().zip([among, " among these"]).map(|(ranking, among)| ranking.sentence(among)));
        if adds_outage && rankings.iter().all(|ranking| ranking.metric != WRITE_OUTAGE) {
            sentences.extend(Ranking::of(&ranked, WRITE_OUTAGE, Role::Main).map(|ranking| ranking.sentence(among)));
        }
    }
    sentences.extend(ceiling.map(explain));
    if all_runs(variants).any(|row| row.is_staged) {
        sentences.push(
            "A staged sale has no timings, because ticketcd holds purchases for its faults. To compare speed, use --fans.".to_owned(),
        );
    }
    let ranking = rankings.into_iter().next();
    let winners = ranking.iter().filter(|ranking| !ranking.beaten.is_empty()).flat_map(|ranking| &ranking.leaders);
    let mut doubts = Vec::from_iter(unequal_leaders(variants));
    doubts.extend(unsettled(variants));
    doubts.extend(winners.clone().filter_map(|entry| unserved(entry.variant)));
    let lucky = ranked.iter().flat_map(|variant| &variant.runs).filter(|row| row.is_unsafe);
    doubts.extend(lucky.map(|row| format!("`{}` passed here, but it is unsafe by design.", row.strategy)).unique());
    if all_runs(variants).any(|row| row.has_missed_deletions) {
        doubts.push("Many deletions found no key, which takes etcd less work. Each run's report counts them.".to_owned());
    }
    doubts.extend(verdicts(variants));
    doubts.extend([disturbance, unmeasured_machine, slowdown, freezes, shared_machine].iter().filter_map(|doubt| doubt(variants)));
    doubts.extend(ranking.as_ref().filter(|_| ranked.len() > 1).and_then(next_step));
    let is_clear = doubts.is_empty() && (winners.count() == 1 || variants.len() == 1);
    let tone = match all_runs(variants).any(|row| row.verdict.tone() == BAD) {
        true => BAD,
        false if is_clear => GOOD,
        false => DOUBTFUL,
    };
    // The headline's figures mean little without the sale that they come from.
    let after_headline = sentences.len().min(1);
    sentences.splice(after_headline..after_headline, circumstances(variants));
    Answer { sentences: [sentences, doubts, one_sided(variants), Vec::from_iter(shop_processes(variants))].concat(), tone, ranking }
}

/// A sentence for each reason why variants reached no steady state, and the next step.
fn unsettled(variants: &[Variant]) -> Vec<String> {
    let sound = || variants.iter().filter(|variant| variant.is_sound());
    let sentence = |why: &'static str| {
        let names = sound().filter(|variant| variant.unsettled_because() == Some(why)).map(Variant::name).collect_vec();
        let names = if names.len() > NAMES_MAX { counted(names.len() as u64, "variant") } else { list(names.iter(), "and") };
        format!("{names} reached no steady state, because {why}.")
    };
    let mut sentences = sound().filter_map(Variant::unsettled_because).unique().map(sentence).collect_vec();
    sentences.extend(
        (!sentences.is_empty()).then(|| "To get figures that can be compared, make the load longer (--duration or --total).".to_owned()),
    );
    let mut unsettled_runs = sound().filter(|variant| variant.unsettled_because().is_some()).flat_map(|variant| &variant.runs);
    if unsettled_runs.any(|row| row.shop_processes.is_some() && row.steady_state == Some(SteadyState::Falling)) {
        sentences.push("A shop also slows down as each user's list of purchases grows, so try more users (dataset.users).".to_owned());
    }
    sentences
}

/// A strategy may rely on all buyers sharing one process, which few real shops can do.
fn shop_processes(variants: &[Variant]) -> Option<String> {
    let counts = all_runs(variants).filter_map(|row| row.shop_processes).unique().collect_vec();
    let has_batches = all_runs(variants).any(|row| row.strategy == StrategyName::Batched);
    Some(match counts[..] {
        _ if variants.len() == 1 => return None,
        [] => return None,
        [1] if has_crowd(variants) && !has_batches => return None,
        [1] if has_batches => {
            "The shop ran as one process, which `batched` relies on. To try several, add `--vary load.drivers=1,4`.".to_owned()
        }
        [1] => "The shop ran as one process.".to_owned(),
        [processes] => format!("The shop ran as {processes} processes."),
        _ => format!("The shop ran as {} processes, one for each driver.", list(counts.iter().sorted().map(u64::to_string), "or")),
    })
}

fn explain(ceiling: Ceiling) -> String {
    match ceiling {
        Ceiling::Stock(share) => {
            let why = "of the orders found their tickets sold out, so the stock limited the sales. To compare speed, add tickets";
            format!("Up to {} {why} (dataset.stock).", precise_percent(share))
        }
        Ceiling::Rate => "The ranked runs kept up with the load, so their throughput only shows the requested rate.".to_owned(),
        Ceiling::RateOf(paced) => {
            format!("{} kept up with the load, and may be able to do more.", list(paced.into_iter().map(Variant::name), "and"))
        }
    }
}

fn next_step(Ranking { runs, runs_needed, leaders, .. }: &Ranking) -> Option<String> {
    if runs < runs_needed {
        return Some(format!("So few runs can differ by chance. To be surer, repeat each variant with `--runs {runs_needed}`."));
    }
    (leaders.len() > 1).then(|| "A tie doesn't show that the variants are equal. Longer runs vary less, and may separate them.".to_owned())
}

/// Turning clients away is a cheap way to look fast.
fn unserved(winner: &Variant) -> Option<String> {
    if let Some(crowd) = winner.measured().find_map(|row| row.crowd) {
        let gave_up = winner.median(of_fans(Fate::GaveUp, FateColumn::Count))?;
        let is_many = gave_up.value > UNSERVED_SHARE * f64::from(crowd.fans);
        return is_many.then(|| format!("Even with {}, {} fans gave up.", winner.name(), gave_up.with_unit()));
    }
    let shares = [
        (Metric::FailedShare, "operations failed"),
        (Metric::ShedShare, "operations were shed"),
        (Metric::ConflictShare, "orders gave up"),
    ];
    let large = shares
        .into_iter()
        .filter_map(|(metric, what)| Some((winner.median(metric)?.value, what)))
        .filter(|(share, _)| *share > UNSERVED_SHARE);
    let parts = list(large.map(|(share, what)| format!("{} of the {what}", precise_percent(share))), "and");
    (!parts.is_empty()).then(|| format!("Even with {}, {parts}.", winner.name()))
}

/// A sentence for each way in which variants fell short of a plain pass.
fn verdicts(variants: &[Variant]) -> Vec<String> {
    let excluded = if variants.len() > 1 { ", and cannot win" } else { "" };
    let flaw = |variant: &Variant| {
        let row = variant.worst_run()?;
        let alike = variant.runs.iter().filter(|other| (other.verdict, other.exit_code) == (row.verdict, row.exit_code)).count() as u64;
        let runs = if alike == 1 { "a run".to_owned() } else { counted(alike, "run") };
        Some(match row.verdict {
            RunVerdict::Pass if row.is_correct() => return None,
            RunVerdict::ObjectiveMissed if variant.was_aborted() => format!("had a run that a missed objective stopped{excluded}"),
            RunVerdict::ObjectiveMissed if row.is_correct() => "missed an objective".to_owned(),
            RunVerdict::Pass | RunVerdict::ObjectiveMissed => format!("had a waived violation{excluded}"),
            RunVerdict::Violation => format!("had a violation{excluded}"),
            verdict => format!("had {runs} with the verdict \"{}\"{excluded}", verdict_word(verdict)),
        })
    };
    let names = |what: &String| list(variants.iter().filter(|variant| flaw(variant).as_ref() == Some(what)).map(Variant::name), "and");
    variants.iter().filter_map(flaw).unique().map(|what| format!("{} {what}.", names(&what))).collect()
}

fn slowdown(variants: &[Variant]) -> Option<String> {
    let slowed = all_runs(variants).filter(|row| row.was_slowed).count() as u64;
    let runs = counted(slowed, "run");
    (slowed > 0).then(|| format!("ticketcd slowed down {runs} to protect the cluster, so the figures don't show what the cluster can do."))
}

fn freezes(variants: &[Variant]) -> Option<String> {
    let frozen = all_runs(variants).filter(|row| row.was_frozen).count() as u64;
    (frozen > 0)
        .then(|| format!("ticketcd was frozen or lost a driver in {}, so the figures include its own delay.", counted(frozen, "run")))
}

fn unmeasured_machine(variants: &[Variant]) -> Option<String> {
    let unmeasured = all_runs(variants).filter(|row| row.is_disturbance_unknown).count() as u64;
    (unmeasured > 0).then(|| format!("ticketcd could not measure whether other programs disturbed {}.", counted(unmeasured, "run")))
}

pub(crate) fn disturbance(variants: &[Variant]) -> Option<String> {
    let shares = all_runs(variants).filter_map(|row| row.disturbed_share);
    let (disturbed, all) = (shares.clone().count(), counted(all_runs(variants).count() as u64, "run"));
    let most = percent(shares.reduce(f64::max)?);
    Some(format!(
        "Other programs disturbed {disturbed} of {all} and took up to {most} of the CPU time. For reliable figures, use an idle machine."
    ))
}

fn shared_machine(variants: &[Variant]) -> Option<String> {
    let local = || all_runs(variants).filter(|row| row.local_members > 0 && row.processors > 0);
    let largest = local().max_by_key(|row| row.local_members)?;
    let is_crowded = largest.local_members >= largest.processors && local().any(|row| row.limited_by == Some(LimitKind::ServerCpu));
    let effect = match local().map(|row| row.local_members).all_equal() {
        true => is_crowded.then_some("the figures")?,
        false => "the cost of more members",
    };
    let (members, cpus) = (counted(largest.local_members, "member"), counted(largest.processors, "CPU"));
    Some(format!("{members} shared {cpus} with the load, so {effect} may be very different on separate machines."))
}
