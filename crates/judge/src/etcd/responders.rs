//! Whose state a response shows: guarantees about a member's own state end with its process.

use rustc_hash::FxHashMap;

use ticketcd_history::call::Invoke;
use ticketcd_history::event::MemberEvent;
use ticketcd_history::request::Response;
use ticketcd_history::run_info::{Gateway, RunInfo};
use ticketcd_history::{MemberIndex, Nanos};

/// The members that respond.
#[derive(Default)]
pub(super) struct Responders {
    /// Set where several members respond at one address.
    pub(super) gateway: Option<Gateway>,
    /// The address of a member of an existing cluster may fail over to another member.
    is_shared: bool,
    /// When each member's process was last started or ended.
    replaced: FxHashMap<MemberIndex, Nanos>,
}

impl Responders {
    pub(super) fn new(info: &RunInfo) -> Self {
        Self { gateway: info.testbed.gateway, is_shared: info.is_shared(), ..Self::default() }
    }

    /// A member's process was started or ended.
    pub(super) fn observe(&mut self, event: &MemberEvent) {
        let replaced = self.replaced.entry(event.member).or_default();
        *replaced = event.at.max(*replaced);
    }

    /// A number that is the same for all responses of one member, and since when its process has run. `None` if the response may be from
    /// the process before, or from the cache of a proxy.
    pub(super) fn identify(&self, invoke: &Invoke, response: &Response) -> Option<(u64, Nanos)> {
        let member = match self.gateway {
            None if self.is_shared && response.member_id != 0 => response.member_id,
            None => invoke.member.0.into(),
            Some(Gateway::Balancer) => response.member_id,
            Some(Gateway::Proxy) => return None,
        };
        let since = self.replaced.get(&invoke.member).copied().unwrap_or(0);
        (invoke.sent > since).then_some((member, since))
    }
}
