//! Shed operations: they were due while every client was busy, and would have waited at least until a client was free again.

use std::collections::{BTreeMap, VecDeque};

use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::event::{LoadSample, ShedOperation};

use super::{Outcome, Sample};
use crate::measuring::spool::Spool;

/// The most shed operations that are reconstructed from bare counts, so that a count in a damaged record cannot exhaust the memory.
const RECONSTRUCTED_MAX: usize = 4_000_000;

/// How long an operation waits for a free client before it is shed, in all builds that recorded bare counts.
const QUEUE_WAIT: Nanos = 100_000_000;

/// Operations that a load sample counted as shed between two moments.
struct Counted {
    from: Nanos,
    until: Nanos,
    operations: u64,
}

#[derive(Default)]
pub(super) struct ShedOperations {
    mix: Mix,
    /// Whether the waits for locks are timed by themselves.
    has_acquisitions: bool,
    /// Those whose waits have not been recorded yet.
    counted: VecDeque<Counted>,
    last_sample: Option<Nanos>,
    /// Those whose waits were recorded, until they are taken.
    recorded: Vec<ShedOperation>,
    /// Waits that were recorded before their operations were counted.
    uncounted: u64,
}

impl ShedOperations {
    pub(super) fn count_started(&mut self, sample: &Sample) {
        self.has_acquisitions |= sample.purpose == Purpose::Acquire;
        if sample.is_load() {
            self.mix.0.entry(sample.purpose).or_default().started += 1;
        }
    }

    /// Reads a load sample of the measurement window, which began at `steady`.
    pub(super) fn observe(&mut self, sample: &LoadSample, measured: Nanos) {
        let from = self.last_sample.replace(sample.at).unwrap_or(measured);
        if sample.shed > 0 {
            self.counted.push_back(Counted { from, until: sample.at, operations: sample.shed });
        }
        self.recorded.extend(sample.shed_operations.iter().map(|shed| ShedOperation { due: shed.due.max(measured), ..*shed }));
        self.uncounted += sample.shed_operations.len() as u64;
        // Waits are recorded in the order in which operations were shed.
        while let Some(second) = self.counted.front_mut().filter(|_| self.uncounted > 0) {
            let recorded = second.operations.min(self.uncounted);
            second.operations -= recorded;
            self.uncounted -= recorded;
            if second.operations == 0 {
                self.counted.pop_front();
            }
        }
    }

    /// They are kept until an operation has ended, because until then nothing is known about the mix.
    pub(super) fn take_recorded(&mut self) -> Vec<Sample> {
        if self.mix.0.is_empty() {
            return Vec::new();
        }
        self.recorded.drain(..).flat_map(|shed| self.mix.samples(shed, self.has_acquisitions)).collect()
    }

    /// All that were not taken yet. Older and truncated records only count them for each second. Those are spread evenly over their
    /// second, each with the wait that the record proves: until the first end of an operation in `samples` since that second began.
    pub(super) fn take_remaining(&mut self, samples: &Spool<Sample>) -> Vec<Sample> {
        let last_sample = self.last_sample;
        let reconstructed = self.counted.drain(..).flat_map(|Counted { from, until, operations }| {
            let free_again = samples.first_end(from, |sample| sample.is_load() && sample.outcome != Outcome::Shed);
            // What still waits when the load ends is shed at once.
            let queued = if Some(until) == last_sample { 0 } else { QUEUE_WAIT };
            let waited = free_again.map_or(0, |end| end.saturating_sub(until)).saturating_add(queued);
            let spacing = until.saturating_sub(from) / operations;
            (0..operations).map(move |index| ShedOperation { due: from + index * spacing, waited })
        });
        let shed = self.recorded.drain(..).chain(reconstructed.take(RECONSTRUCTED_MAX));
        shed.flat_map(|shed| self.mix.samples(shed, self.has_acquisitions)).collect()
    }
}

/// A client chooses the kind of an operation when it starts it, so a shed operation has no kind. Shed operations are therefore divided
/// among the kinds in the proportions of the operations that were started.
#[derive(Default)]
struct Mix(BTreeMap<Purpose, Kind>);

#[derive(Default)]
struct Kind {
    started: u64,
    shed: u64,
}

impl Mix {
    /// Gives a shed operation the kind that is furthest behind its share (the Sainte-Laguë method). A lock that was shed was not
    /// acquired either, so it may get a second sample.
    fn samples(&mut self, ShedOperation { due, waited }: ShedOperation, has_acquisitions: bool) -> impl Iterator<Item = Sample> + use<> {
        let claim = |kind: &Kind| kind.started as f64 / (2 * kind.shed + 1) as f64;
        let chosen = self.0.iter_mut().max_by(|(_, one), (_, other)| claim(one).total_cmp(&claim(other)));
        let purpose = chosen.map_or(Purpose::Unstated, |(purpose, kind)| {
            kind.shed += 1;
            *purpose
        });
        let free_again = due.saturating_add(waited);
        let sold = false;
        let purposes = [purpose].into_iter().chain((has_acquisitions && purpose == Purpose::Lock).then_some(Purpose::Acquire));
        purposes.map(move |purpose| Sample::new(purpose, due, free_again, free_again, sold).with_outcome(Outcome::Shed))
    }
}
