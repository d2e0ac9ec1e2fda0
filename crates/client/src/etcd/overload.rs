//! How long a client should stay away from a cluster that is overloaded.
//!
//! etcd still applies a write whose client has given up. So once responses take longer than the timeout, clients that try again at once
//! fill its queue with work that nobody waits for, and keep it full.

use std::time::Duration;

use ticketcd_history::call::CallOutcome;
use ticketcd_history::error_table::Cause;

/// The pause doubles from a quarter of the timeout to eight timeouts.
const FIRST_PAUSE_DIVISOR: u32 = 4;
const DOUBLINGS_MAX: u32 = 5;
/// One timeout is what a failover looks like, and its client has already waited. The second is a sign of overload.
const FIRST_WITH_PAUSE: u32 = 2;

/// The signs of overload that one client has seen.
#[derive(Clone, Copy, Debug, Default)]
pub struct Overload {
    /// Each sign raises it and each response lowers it, so that one lucky response does not bring the client back to full speed.
    level: u32,
    /// Whether the last call was such a sign.
    is_acute: bool,
}

impl Overload {
    pub fn observe(&mut self, outcome: &CallOutcome) {
        let is_refused = outcome.cause() == Some(Cause::Overload);
        self.is_acute = is_refused || outcome.is_timeout() || outcome.cause() == Some(Cause::Timeout);
        if self.is_acute {
            let least = if is_refused { FIRST_WITH_PAUSE } else { 0 };
            self.level = (self.level + 1).clamp(least, FIRST_WITH_PAUSE + DOUBLINGS_MAX);
        } else if matches!(outcome, CallOutcome::Ok(_)) {
            self.level = self.level.saturating_sub(1);
        }
    }

    /// The longest pause before the next call of a client with this timeout. The caller adds the jitter.
    pub fn pause_max(self, timeout: Duration) -> Duration {
        let doublings = self.level.checked_sub(FIRST_WITH_PAUSE).filter(|_| self.is_acute);
        doublings.map_or(Duration::ZERO, |doublings| timeout / FIRST_PAUSE_DIVISOR * (1 << doublings))
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::request::{Response, ResponseBody};

    use super::*;

    /// The pause in seconds after each call, with a timeout of 4 s: `t` timed out, `m` was one of too many requests, `l` was lost, and `+` got a response.
    fn pauses(calls: &str) -> Vec<u64> {
        let mut overload = Overload::default();
        let outcome = |call| match call {
            't' => CallOutcome::Unknown { code: CallOutcome::TIMEOUT.to_owned(), message: String::new() },
            'm' => CallOutcome::Refused { code: "Unknown".to_owned(), message: "etcdserver: too many requests".to_owned() },
            'l' => CallOutcome::lost(),
            _ => CallOutcome::Ok(Response { member_id: 1, revision: 2, raft_term: 2, body: ResponseBody::Put { prev_kv: None } }),
        };
        let pause = |call| {
            overload.observe(&outcome(call));
            overload.pause_max(Duration::from_secs(4)).as_secs()
        };
        calls.chars().map(pause).collect()
    }

    #[test]
    fn the_pause_begins_with_the_second_timeout_and_doubles_up_to_a_limit() {
        assert_eq!(pauses("tttttttt"), [0, 1, 2, 4, 8, 16, 32, 32]);
        assert_eq!(pauses("t+t+ll"), [0; 6]);
    }

    #[test]
    fn a_member_that_says_it_is_overloaded_is_believed_at_once() {
        assert_eq!(pauses("mm"), [1, 2]);
    }

    #[test]
    fn one_response_ends_the_pause_but_is_not_taken_for_a_recovery() {
        assert_eq!(pauses("tttt+t++++t"), [0, 1, 2, 4, 0, 4, 0, 0, 0, 0, 0]);
    }
}
