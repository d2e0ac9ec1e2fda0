//! How far the current phase of a run has got, out of how much.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::request::{Request, TxnOp};
use ticketcd_history::{Nanos, nanos, seconds};
use ticketcd_report::numbers::{self, count, counted};

use crate::scenario::Scenario;

/// A shorter load is over before anybody wonders how long it will take.
const SHOWN_LOAD_MIN: Duration = Duration::from_secs(60);

type KeysRead = Box<dyn Fn() -> (u64, u64) + Send>;

/// How far the audit has got. Its pages are recorded only when it is complete, so the events cannot tell.
#[derive(Clone, Default)]
pub struct AuditProgress(Arc<Mutex<Option<KeysRead>>>);

impl AuditProgress {
    /// Shows what `keys_read` returns: how many keys were read, and how many there are.
    pub fn follow(&self, keys_read: impl Fn() -> (u64, u64) + Send + 'static) {
        *self.0.lock() = Some(Box::new(keys_read));
    }
}

#[derive(Default)]
pub(super) struct Totals {
    initial_keys: u64,
    warm_up: Duration,
    /// Zero if the load may end at any time.
    load: Duration,
    audit: AuditProgress,
    /// The current phase, and when it began. The recovery is a part of the load.
    phase: Option<(Phase, Nanos)>,
    keys_sent: u64,
}

impl Totals {
    pub(super) fn new(scenario: &Scenario, audit: AuditProgress) -> Self {
        let (load, writes_keys) = (&scenario.load, scenario.shop.is_none() || scenario.program_sells());
        Self {
            initial_keys: if writes_keys { scenario.estimated_space().keys.initial as u64 } else { 0 },
            warm_up: load.warm_up.0,
            load: if load.is_open_ended() { Duration::ZERO } else { load.duration.0 },
            audit,
            ..Self::default()
        }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::Phase(began) if began.phase != Phase::Recovery => self.phase = Some((began.phase, began.at)),
            // The audit is over.
            Event::Probe(attempt) if attempt.generated.is_some() => self.phase = None,
            Event::Invoke(Invoke { purpose: Purpose::Seed, request: Request::Put(_), .. }) => self.keys_sent += 1,
            Event::Invoke(Invoke { purpose: Purpose::Seed, request: Request::Txn(txn), .. }) => {
                self.keys_sent += txn.success.iter().filter(|operation| matches!(operation, TxnOp::Put(_))).count() as u64;
            }
            _ => {}
        }
    }

    /// `None` if the current phase is short or has no total.
    pub(super) fn describe(&self, now: Nanos) -> Option<String> {
        let (phase, began) = self.phase?;
        // The shop's total is an estimate, and a request may be sent twice.
        let keys = |(done, total): (u64, u64)| (total > 0).then(|| format!("{} of {}", count(done), counted(total.max(done), "key")));
        let time = |length: Duration| {
            let (done, total) = (now.saturating_sub(began).min(nanos(length)), nanos(length));
            (length > SHOWN_LOAD_MIN).then(|| format!("{}% done, {} left", done * 100 / total, numbers::seconds(seconds(total - done))))
        };
        match phase {
            Phase::Seed => keys((self.keys_sent, self.initial_keys)),
            Phase::WarmUp => time(self.warm_up),
            Phase::Measurement => time(self.load),
            Phase::Audit => keys(self.audit.0.lock().as_ref()?()),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::PhaseBegan;

    use super::*;

    #[test]
    fn each_long_phase_has_a_total() {
        let audit = AuditProgress::default();
        audit.follow(|| (7, 30_000));
        let mut totals = Totals::new(&crate::scenario::load("kv", &["load.duration=200s".to_owned()]).unwrap(), audit);
        let [seed, warm_up, load, recovery, audit] =
            [Phase::Seed, Phase::WarmUp, Phase::Measurement, Phase::Recovery, Phase::Audit].map(|phase| {
                totals.observe(&Event::Phase(PhaseBegan { phase, at: 0 }));
                totals.describe(150_000_000_000).unwrap_or_default()
            });
        assert_eq!([seed, warm_up, audit], ["0 of 10,000 keys", "", "7 of 30,000 keys"]);
        assert!(load.starts_with("75% done, 50") && recovery == load, "{load}");
    }
}
