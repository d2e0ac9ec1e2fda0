//! The compactions that may have happened: those that were requested and not rejected.

use std::collections::BTreeMap;

use ticketcd_history::Revision;
use ticketcd_history::call::{Invoke, Return};
use ticketcd_history::request::Request;

/// How many such requests there are for each revision.
#[derive(Default)]
pub(in crate::etcd) struct Requested(BTreeMap<Revision, u32>);

impl Requested {
    /// A compaction may take effect before its response.
    pub(in crate::etcd) fn sent(&mut self, revision: Revision) {
        *self.0.entry(revision).or_default() += 1;
    }

    pub(in crate::etcd) fn ended(&mut self, invoke: &Invoke, returned: &Return) {
        if let Request::Compact(compact) = invoke.request
            && returned.outcome.api_error().is_some()
        {
            match self.0.get_mut(&compact.revision) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(self.0.remove(&compact.revision)),
            }
        }
    }

    /// 0 if there is none.
    pub(in crate::etcd) fn highest(&self) -> Revision {
        self.0.last_key_value().map_or(0, |(revision, _)| *revision).max(0)
    }

    pub(super) fn contains(&self, revision: Revision) -> bool {
        self.0.contains_key(&revision)
    }
}
