//! What drifted during a soak, and what did not.

use std::mem::discriminant;

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Statistic;

use crate::measuring::drift::{Drift, DriftResult, DriftSubject, Trend};
use crate::numbers::{counted, in_minutes, list, milliseconds, size};

impl DriftResult {
    /// What was compared, and then a sentence for each figure. Members with the same trend share one.
    pub(crate) fn sentences(&self) -> Vec<String> {
        let period = in_minutes(self.period_seconds);
        let mut sentences = vec![format!("The load was divided into six periods of about {period}, and the last five were compared.")];
        for figures in
            self.figures.chunk_by(|one, next| one.member().is_some() && discriminant(&one.subject) == discriminant(&next.subject))
        {
            let by_trend = figures.iter().sorted_by_key(|figure| std::cmp::Reverse(figure.trend)).collect_vec();
            sentences.extend(by_trend.chunk_by(|one, next| one.trend == next.trend).filter_map(sentence));
            let restarts = figures.iter().map(Drift::restarts_that_may_hide_a_leak).fold(0, u64::saturating_add);
            sentences.extend((restarts > 0).then(|| format!("{} may have hidden a memory leak.", counted(restarts, "restart"))));
        }
        sentences
    }
}

impl Drift {
    fn member(&self) -> Option<&str> {
        match &self.subject {
            DriftSubject::Memory { member, .. } | DriftSubject::Database { member } => Some(member),
            DriftSubject::Latency { .. } => None,
        }
    }

    fn restarts_that_may_hide_a_leak(&self) -> u64 {
        match self.subject {
            DriftSubject::Memory { restarts, .. } if self.trend != Trend::Rising => restarts,
            _ => 0,
        }
    }

    fn change(&self) -> f64 {
        self.levels.first().zip(self.levels.last()).map_or(0.0, |(first, last)| (last - first).abs())
    }
}

fn sentence(alike: &[&Drift]) -> Option<String> {
    let most = alike.iter().rev().max_by(|one, other| one.change().total_cmp(&other.change()))?;
    let members = list(alike.iter().filter_map(|figure| figure.member()), "and");
    let (subject, show): (String, fn(f64) -> String) = match most.subject {
        DriftSubject::Memory { .. } => (format!("The median memory of {members}"), size),
        DriftSubject::Database { .. } => (format!("The median database size of {members}"), size),
        DriftSubject::Latency { operation, statistic } => {
            let statistic = if statistic == Statistic::P50 { "median" } else { "p99" };
            (format!("The {statistic} latency of {}, away from faults,", operation.name().replace('_', " ")), milliseconds)
        }
    };
    let (lowest, highest) = alike.iter().flat_map(|figure| &figure.levels).minmax().into_option()?;
    let [first, last, lowest, highest] = [most.levels.first()?, most.levels.last()?, lowest, highest].map(|level| show(*level));
    let place = most.member().filter(|_| alike.len() > 1).map(|member| format!("; {member}'s went")).unwrap_or_default();
    Some(match most.trend {
        Trend::Rising => format!("{subject} rose{place} from {first} to {}{last}.", if most.is_lower_bound { "at least " } else { "" }),
        Trend::Falling => format!("{subject} fell{place} from {first} to {last}."),
        Trend::Steady if lowest == highest => format!("{subject} was steady at {lowest}."),
        Trend::Steady => format!("{subject} was steady at {lowest} to {highest}."),
        Trend::LatePeak => {
            let peak = alike.iter().filter_map(|figure| figure.peaks.last().copied()).fold(0.0, f64::max);
            format!("{subject} stayed near {last}, but the 90th percentile reached {} in the last period.", show(peak))
        }
        Trend::Varying => format!("{subject} varied between {lowest} and {highest} without a clear trend."),
        Trend::Unknown => format!("{subject} cannot be compared, because too many operations timed out or were shed."),
    })
}
