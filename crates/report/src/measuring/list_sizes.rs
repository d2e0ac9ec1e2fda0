//! How much the lists of the workloads `kubernetes` and `kv` returned. Their latency and the members' memory mean little without it.

use rustc_hash::FxHashMap;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::{Request, Response, ResponseBody};
use ticketcd_history::run_info::{RunInfo, WorkloadKind};

/// How many keys the lists of a run had.
pub(crate) struct Lists {
    pub(crate) workload: WorkloadKind,
    pub(crate) is_of_all_namespaces: bool,
    pub(crate) mean: u64,
    pub(crate) largest: u64,
    /// The keys in the largest response, and the bytes of those keys and their values.
    pub(crate) largest_response: (u64, u64),
}

#[derive(Default)]
pub(crate) struct ListSizes {
    workload: WorkloadKind,
    /// The pages without a response yet, and whether each is the first of its list. That page states how many keys the whole list has.
    pages: FxHashMap<CallId, bool>,
    is_of_all_namespaces: bool,
    lists: u64,
    keys: u64,
    largest_list: u64,
    largest_response: (u64, u64),
}

impl ListSizes {
    pub(crate) fn new(info: &RunInfo) -> Self {
        Self { workload: info.workload, ..Self::default() }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke(Invoke { id, purpose: Purpose::List, request: Request::Range(range), .. })
                if matches!(self.workload, WorkloadKind::Kubernetes | WorkloadKind::Kv) =>
            {
                self.is_of_all_namespaces |= range.key.as_bytes().ends_with(b"registry/pods/");
                self.pages.insert(*id, range.revision == 0);
            }
            Event::Return(Return { id, outcome, .. }) if !self.pages.is_empty() => {
                let Some(is_first) = self.pages.remove(id) else { return };
                let CallOutcome::Ok(Response { body: ResponseBody::Range(page), .. }) = outcome else { return };
                let bytes = page.kvs.iter().map(|kv| (kv.key.len() + kv.value.len()) as u64).sum();
                if bytes > self.largest_response.1 {
                    self.largest_response = (page.kvs.len() as u64, bytes);
                }
                if is_first {
                    self.lists += 1;
                    self.keys = self.keys.saturating_add(page.count.unsigned_abs());
                    self.largest_list = self.largest_list.max(page.count.unsigned_abs());
                }
            }
            _ => {}
        }
    }

    /// None if no list succeeded.
    pub(crate) fn finish(&self) -> Option<Lists> {
        let Self { workload, is_of_all_namespaces, largest_list: largest, largest_response, .. } = *self;
        Some(Lists { workload, is_of_all_namespaces, mean: self.keys.checked_div(self.lists)?, largest, largest_response })
    }
}
