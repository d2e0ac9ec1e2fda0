//! The times in which the cluster had no leader.
//!
//! The members' reports alone would understate them: a partitioned leader is reported until the election that replaces it. So a
//! leaderless time begins with the fault that cost the leader. The reports could also overstate them, because a busy leader may be
//! slow to report its status. So whenever a new request succeeded, there was a leader.

use ticketcd_history::Nanos;

use super::Outages;
use super::service::{Disruptions, Gap};
use crate::measuring::leadership::{LeaderPeriod, Reign};
use crate::measuring::windows::{SECOND, Timeline, Window};

/// The status is sampled at this interval, so a shorter silence of a leader that then carries on proves nothing.
const SILENCE_MIN: Nanos = SECOND / 5;

impl Outages {
    /// The leaderless times that overlap a window, in full. None if no leader was ever reported.
    pub(super) fn leaderless_times(&self, window: &Window, timeline: &Timeline, disruptions: &Disruptions) -> Option<Vec<Gap>> {
        let reigns = timeline.leadership.reigns();
        let first = reigns.partition_point(|reign| reign.from <= window.from).saturating_sub(1);
        let near = (first..reigns.len()).take_while(|index| reigns[*index].from <= window.until);
        let gaps = near.filter_map(|index| self.gap_after(&reigns[index], reigns.get(index + 1), timeline, disruptions));
        (!reigns.is_empty()).then(|| gaps.filter(|gap| gap.began < window.until && gap.ended > window.from).collect())
    }

    /// Who led when, without the leaderless times.
    pub(crate) fn leader_periods(&self, timeline: &Timeline) -> Vec<LeaderPeriod> {
        let (reigns, disruptions) = (timeline.leadership.reigns(), Disruptions::new(timeline));
        let mut periods = Vec::new();
        let mut began = None;
        for (index, reign) in reigns.iter().enumerate() {
            let next = reigns.get(index + 1);
            let from = *began.get_or_insert(reign.from);
            let gap = self.gap_after(reign, next, timeline, &disruptions);
            if gap.is_none() && next.is_some() {
                continue;
            }
            let until = gap.map_or(reign.until.unwrap_or(timeline.last), |gap| gap.began).max(from);
            periods.push(LeaderPeriod {
                member: reign.leader.member.name(),
                term: reign.leader.term,
                from_seconds: timeline.seconds(from),
                until_seconds: timeline.seconds(until),
            });
            began = gap.map(|gap| gap.ended);
        }
        periods
    }

    /// The leaderless time between a reign and the next.
    fn gap_after(&self, reign: &Reign, next: Option<&Reign>, timeline: &Timeline, disruptions: &Disruptions) -> Option<Gap> {
        let noticed = reign.until?;
        let faults = timeline.faults_that_cost(reign.leader.member, noticed).unwrap_or((noticed, noticed));
        let [first, last] = <[Nanos; 2]>::from(faults).map(|began| began.clamp(reign.from, noticed));
        let ended = next.map_or(timeline.last, |next| next.from).max(last);
        // An earlier fault counts if nothing has succeeded since, so that a second fault cannot shorten the time.
        let gap = self.with_quorum.gaps(first, ended, disruptions).filter(|gap| gap.ended >= last).max_by_key(Gap::length)?;
        (next.is_some_and(|next| next.leader != reign.leader) || gap.length() >= SILENCE_MIN).then_some(gap)
    }
}
