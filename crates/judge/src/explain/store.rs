//! What a store that is not etcd lacks, and what a run there cannot check.

use itertools::Itertools as _;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_history::store::Feature;

use super::Explain;

impl Explain for Feature {
    fn in_words(&self) -> String {
        match self {
            Self::Transactions => "transactions other than the kinds that Kubernetes uses",
            Self::DeleteRange => "DeleteRange",
            Self::SerializableReads => "serializable reads",
            Self::SortedReads => "sorted reads",
            Self::Leases => "lease operations other than grant",
            Self::Locks => "locks",
            Self::WatchIds => "watch ids chosen by the client",
            Self::RaftStatus => "leader and Raft term",
            Self::KeyVersions => "the version of a key (always 0)",
            Self::OptionalPrevKv => "that previous values are sent only on request",
            Self::BareDeleteEvents => "that a deletion event has only its key and revision",
        }
        .to_owned()
    }
}

/// Whether a store without it responds differently, rather than rejecting a request.
fn is_of_responses(feature: Feature) -> bool {
    matches!(feature, Feature::KeyVersions | Feature::OptionalPrevKv | Feature::BareDeleteEvents)
}

/// What a reader must know of a store that is not etcd, a sentence each; nothing for etcd.
pub fn store(etcd: &EtcdInfo) -> Vec<String> {
    let Some(store) = &etcd.compatible else { return Vec::new() };
    let (of_responses, of_requests): (Vec<Feature>, Vec<Feature>) = store.lacks.iter().partition(|feature| is_of_responses(**feature));
    let sentence = |lead: &str, features: &[Feature]| {
        (!features.is_empty()).then(|| format!("{lead}: {}.", features.iter().map(Explain::in_words).join("; ")))
    };
    let identity = "This store is not etcd, whatever version it reports, so findings are not matched against etcd's known bugs.";
    let unsupported = sentence("Not checked, because the store does not support them", &of_requests);
    let different = sentence("Not checked, because the store's responses differ from etcd's", &of_responses);
    [identity.to_owned()].into_iter().chain(unsupported).chain(different).collect()
}

/// The version of an etcd, or of a store that only reports one, as it stands behind the word "etcd".
pub fn version(etcd: &EtcdInfo) -> String {
    etcd.release().map_or_else(|| format!("API {} (compatible store)", etcd.version), str::to_owned)
}
