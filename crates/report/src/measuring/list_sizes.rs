//! How much the lists of the workloads `kubernetes` and `kv` returned. Their latency and the members' memory mean little without it.

use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Invoke};
use ticketcd_history::request::{Range, RangeResponse, Request, Response, ResponseBody};
use ticketcd_history::run_info::{RunInfo, WorkloadKind};

use crate::measuring::calls::CallStep;

/// How many keys the lists of a run had.
#[derive(Clone, Copy)]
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

    pub(crate) fn observe(&mut self, step: &CallStep<'_>) {
        if !matches!(self.workload, WorkloadKind::Kubernetes | WorkloadKind::Kv) {
            return;
        }
        match step {
            CallStep::Sent { invoke, .. } => {
                if let Some(range) = listed_range(invoke) {
                    self.is_of_all_namespaces |= range.key.as_bytes().ends_with(b"registry/pods/");
                }
            }
            CallStep::Returned { call, returned } => {
                if let Some(range) = listed_range(&call.invoke)
                    && let CallOutcome::Ok(Response { body: ResponseBody::Range(page), .. }) = &returned.outcome
                {
                    self.count_page(range, page);
                }
            }
        }
    }

    fn count_page(&mut self, range: &Range, page: &RangeResponse) {
        let bytes = page.kvs.iter().map(|kv| (kv.key.len() + kv.value.len()) as u64).sum();
        let (_, largest_bytes) = self.largest_response;
        if bytes > largest_bytes {
            self.largest_response = (page.kvs.len() as u64, bytes);
        }
        // Only the first page asks for the current revision, and it states how many keys the whole list has.
        if range.revision == 0 {
            let keys = page.count.unsigned_abs();
            self.lists += 1;
            self.keys = self.keys.saturating_add(keys);
            self.largest_list = self.largest_list.max(keys);
        }
    }

    /// `None` if no list succeeded.
    pub(crate) fn finish(&self) -> Option<Lists> {
        Some(Lists {
            workload: self.workload,
            is_of_all_namespaces: self.is_of_all_namespaces,
            mean: self.keys.checked_div(self.lists)?,
            largest: self.largest_list,
            largest_response: self.largest_response,
        })
    }
}

/// The range that a request reads, if the request is a page of a list.
fn listed_range(invoke: &Invoke) -> Option<&Range> {
    match &invoke.request {
        Request::Range(range) if invoke.purpose == Purpose::List => Some(range),
        _ => None,
    }
}
