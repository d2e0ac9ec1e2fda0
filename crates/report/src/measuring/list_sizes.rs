//! How many objects the lists of the workload `kubernetes` returned. Their latency and the members' memory mean little without it.

use rustc_hash::FxHashSet;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::{Request, Response, ResponseBody};
use ticketcd_history::run_info::{RunInfo, WorkloadKind};

use crate::numbers::{count, counted};

#[derive(Default)]
pub(crate) struct ListSizes {
    is_kubernetes: bool,
    /// The first page of a list states how many objects the whole list has.
    first_pages: FxHashSet<CallId>,
    is_of_all_namespaces: bool,
    lists: u64,
    objects: u64,
    largest: u64,
}

impl ListSizes {
    pub(crate) fn new(info: &RunInfo) -> Self {
        Self { is_kubernetes: info.workload == WorkloadKind::Kubernetes, ..Self::default() }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke(Invoke { id, purpose: Purpose::List, request: Request::Range(range), .. })
                if self.is_kubernetes && range.revision == 0 =>
            {
                self.is_of_all_namespaces = range.key.as_bytes().ends_with(b"registry/pods/");
                self.first_pages.insert(*id);
            }
            Event::Return(Return { id, outcome, .. }) if !self.first_pages.is_empty() => {
                if self.first_pages.remove(id)
                    && let CallOutcome::Ok(Response { body: ResponseBody::Range(page), .. }) = outcome
                {
                    self.lists += 1;
                    self.objects = self.objects.saturating_add(page.count.unsigned_abs());
                    self.largest = self.largest.max(page.count.unsigned_abs());
                }
            }
            _ => {}
        }
    }

    pub(crate) fn note(&self) -> Option<String> {
        let sizes = format!("{} on average, and at most {}", counted(self.objects.checked_div(self.lists)?, "object"), count(self.largest));
        Some(if self.is_of_all_namespaces {
            format!("Each list read all namespaces: {sizes}.")
        } else {
            format!("Each list read one namespace: {sizes}. To list all objects, set load.workload.kubernetes.list_all_namespaces.")
        })
    }
}
