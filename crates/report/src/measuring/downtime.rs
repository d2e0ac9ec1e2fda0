//! When members did not respond while the members' etcd was replaced.

use std::collections::BTreeMap;

use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberSample};
use ticketcd_history::{MemberIndex, Nanos};

/// Gathers from the event stream when members were silent.
#[derive(Debug, Default)]
pub(crate) struct Downtime {
    has_steps: bool,
    /// From when to when members did not respond.
    silent: BTreeMap<MemberIndex, Vec<(Nanos, Option<Nanos>)>>,
}

impl Downtime {
    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Fault(FaultEvent { stage: FaultStage::Planned { kind, .. }, .. }) => {
                self.has_steps |= kind.changes_release();
            }
            // Without steps, nothing is kept.
            _ if !self.has_steps => {}
            Event::Sample(sample) => self.sample(sample),
            _ => {}
        }
    }

    fn sample(&mut self, sample: &MemberSample) {
        let silences = self.silent.entry(sample.member).or_default();
        match (silences.last_mut(), &sample.status) {
            (Some((_, until @ None)), Some(_)) => *until = Some(sample.at),
            (Some((_, None)), None) | (_, Some(_)) => {}
            (_, None) => silences.push((sample.at, None)),
        }
    }

    /// How long a member did not respond within a span; unknown when no sample fell into that time.
    pub(crate) fn silence(&self, member: MemberIndex, from: Nanos, until: Nanos) -> Option<Nanos> {
        let within = |(since, responded): &(Nanos, Option<Nanos>)| responded.unwrap_or(until).min(until).saturating_sub((*since).max(from));
        let silence = self.silent.get(&member).into_iter().flatten().map(within).sum();
        (silence > 0).then_some(silence)
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::MemberStatus;

    use super::*;

    #[test]
    fn how_long_a_member_was_silent_is_unknown_when_nobody_asked() {
        let mut record = Downtime::default();
        let mut asked = |at: Nanos, responds: bool| {
            record.sample(&MemberSample { member: MemberIndex(0), at, status: responds.then(MemberStatus::default), took: 0 });
        };
        asked(100, true);
        asked(300, false);
        asked(500, false);
        asked(700, true);
        assert_eq!(record.silence(MemberIndex(0), 200, 900), Some(400));
        assert_eq!(record.silence(MemberIndex(0), 400, 600), Some(200), "only what lies within the span counts");
        assert_eq!(record.silence(MemberIndex(0), 750, 900), None);
        assert_eq!(record.silence(MemberIndex(1), 200, 900), None);
    }
}
