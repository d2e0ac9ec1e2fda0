//! Which parts of etcd's API an endpoint lacks. No request here changes anything.
//!
//! Only a definite "not implemented" counts. A timeout, a denied permission or any other error shows nothing, and the feature is taken to be
//! there: otherwise a slow etcd would lose checks.

use std::collections::BTreeSet;
use std::time::Duration;

use ticketcd_history::Blob;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Delete, Range, Request, Sort, SortOrder, SortTarget, Txn, TxnOp, prefix_end};
use ticketcd_history::store::Feature;
use tokio::task::JoinSet;

use super::client::Client;
use super::errors::is_unsupported;
use super::watch::refuses_requested_watch_id;

/// The features whose requests the endpoint does not implement. The user may write `unused`, and no key begins with it.
pub async fn unimplemented(client: &Client, unused: &Blob, timeout: Duration) -> BTreeSet<Feature> {
    let mut probes = JoinSet::new();
    for (feature, request) in requests(unused) {
        let client = client.clone();
        probes.spawn(async move { shows_lack(&client.call(&request, timeout).await).then_some(feature) });
    }
    let refuses_ids = tokio::time::timeout(timeout, refuses_requested_watch_id(client, unused)).await == Ok(true);
    probes.join_all().await.into_iter().flatten().chain(refuses_ids.then_some(Feature::WatchIds)).collect()
}

/// A request for each feature, valid on every release of etcd.
fn requests(unused: &Blob) -> [(Feature, Request); 6] {
    let get = Range { key: unused.clone(), ..Range::default() };
    let sort = Sort { target: SortTarget::ModRevision, order: SortOrder::Descend };
    let reads = vec![TxnOp::Range(get.clone()), TxnOp::Range(get.clone())];
    [
        (Feature::Transactions, Request::Txn(Txn { success: reads, ..Txn::default() })),
        (Feature::DeleteRange, Request::Delete(Delete { key: unused.clone(), ..Delete::default() })),
        (Feature::SerializableReads, Request::Range(Range { serializable: true, ..get.clone() })),
        (Feature::SortedReads, Request::Range(Range { range_end: prefix_end(unused.as_bytes()), sort, ..get })),
        (Feature::Leases, Request::LeaseTimeToLive { id: 1, keys: false }),
        (Feature::Locks, Request::Unlock { key: unused.clone() }),
    ]
}

fn shows_lack(outcome: &CallOutcome) -> bool {
    match outcome {
        CallOutcome::Ok(_) => false,
        CallOutcome::Refused { code, message } | CallOutcome::Unknown { code, message } => is_unsupported(code, message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::errors::{etcd_texts, timed_out};

    fn failed(code: &str, message: &str) -> CallOutcome {
        CallOutcome::Unknown { code: code.to_owned(), message: message.to_owned() }
    }

    #[test]
    fn a_feature_is_lacking_only_where_the_store_states_it() {
        assert!(shows_lack(&failed("Unimplemented", "unknown service v3lockpb.Lock")));
        assert!(shows_lack(&failed("InvalidArgument", "etcdserver: unsupported operations in txn request")));
        assert!(shows_lack(&failed("Unknown", "lease time to live is not supported")));

        assert!(!shows_lack(&timed_out(Duration::from_secs(5))));
        assert!(!shows_lack(&failed("Unavailable", "connect: protocol not supported")));
        assert!(!shows_lack(&failed("Unknown", "context deadline exceeded")));
        for text in etcd_texts() {
            for code in ["Unknown", "InvalidArgument", "PermissionDenied", "Unavailable"] {
                assert!(!shows_lack(&failed(code, text)), "{code}: {text}");
            }
        }
    }
}
