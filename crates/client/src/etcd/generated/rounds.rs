//! The order in which methods are called.
//!
//! Every round calls every method several times. Many calls have one extreme value, so a few rounds try each extreme of each field,
//! beside other fields that are mostly ordinary. A round consists of batches that mix a few methods, so that a request finds what the
//! previous ones of its method have left.

use rand::Rng;
use rand::seq::SliceRandom as _;
use ticketcd_wire::reflection::Rpc;

use super::values::Extreme;
use crate::etcd::probe::Limits;

/// After this many rounds, every extreme has been tried.
pub(super) const ROUNDS_PER_SWEEP: usize = 3;
const METHODS_PER_BATCH: usize = 4;
/// A method with few extremes still needs enough ordinary calls in a round to combine the values of its fields.
const CALLS_PER_FIELD: usize = 4;
const CALLS_FOR_FIELDS_MAX: usize = 12;

/// A request that is yet to be filled.
pub(super) struct Turn {
    pub(super) rpc: &'static Rpc,
    pub(super) extreme: Option<Extreme>,
}

struct Method {
    rpc: &'static Rpc,
    /// The next one is the first.
    extremes: Vec<Extreme>,
}

pub(super) struct Rounds {
    methods: Vec<Method>,
}

impl Rounds {
    pub(super) fn new(limits: &Limits, random: &mut impl Rng) -> Self {
        let mut methods = Vec::new();
        for rpc in Rpc::all() {
            let mut extremes = Extreme::all(&rpc.request_type(), limits);
            extremes.shuffle(random);
            methods.push(Method { rpc, extremes });
        }
        Self { methods }
    }

    /// The batches of the next round.
    pub(super) fn next_round(&mut self, random: &mut impl Rng) -> Vec<Vec<Turn>> {
        self.methods.shuffle(random);
        let mut batches = Vec::new();
        for methods in self.methods.chunks_mut(METHODS_PER_BATCH) {
            let mut batch: Vec<Turn> = methods.iter_mut().flat_map(Method::next_turns).collect();
            batch.shuffle(random);
            batches.push(batch);
        }
        batches
    }
}

impl Method {
    fn next_turns(&mut self) -> Vec<Turn> {
        let count = self.extremes.len().div_ceil(ROUNDS_PER_SWEEP);
        let extreme = self.extremes.iter().take(count).cloned().map(Some);
        let fields = self.rpc.request_type().fields().len();
        let ordinary = std::iter::repeat_n(None, (CALLS_PER_FIELD * fields).clamp(1, CALLS_FOR_FIELDS_MAX).max(count));
        let turns = extreme.chain(ordinary).map(|extreme| Turn { rpc: self.rpc, extreme }).collect();
        self.extremes.rotate_left(count);
        turns
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;

    use super::*;
    use crate::etcd::generated::tests::LIMITS;

    #[test]
    fn verify_sends_enough_requests_to_try_every_extreme() {
        let mut random = stream(1, "rounds", 0);
        let mut rounds = Rounds::new(&LIMITS, &mut random);
        let turns = (0..ROUNDS_PER_SWEEP).flat_map(|_| rounds.next_round(&mut random)).flatten().count();
        let scenario = include_str!("../../../../../scenarios/verify/requests.toml");
        let planned = scenario.lines().find_map(|line| line.strip_prefix("generated_requests = ")).unwrap().replace('_', "");
        assert!(turns <= planned.parse().unwrap(), "a sweep takes {turns} requests");
    }
}
