//! What a scenario needs of etcd's API, for stores that have only a part of it.

use itertools::Itertools as _;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_judge::explain::Explain;

use super::Scenario;

impl Scenario {
    /// Names the features that its load needs and a store lacks; `None` if it can run there.
    pub fn unsupported_by(&self, store: &EtcdInfo) -> Option<String> {
        let mut needs = self.load.workload_settings().needs();
        if let Some(background) = self.load.background_load() {
            needs.extend(background.workload_settings().needs());
        }
        let lacking = needs.into_iter().unique().filter(|feature| !store.supports(*feature));
        Some(lacking.map(|feature| feature.in_words()).join(", ")).filter(|words| !words.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::store::{CompatibleStore, Feature};

    use super::*;
    use crate::scenario::load;

    #[test]
    fn a_scenario_is_unsupported_only_for_what_its_load_uses() {
        let unsupported = |name, lacks: &[Feature]| {
            let compatible = Some(CompatibleStore { lacks: lacks.iter().copied().collect() });
            load(name, &[]).unwrap().unsupported_by(&EtcdInfo { compatible, ..EtcdInfo::default() })
        };
        assert_eq!(unsupported("verify-sale", &[Feature::Locks, Feature::Leases]), None);
        assert_eq!(unsupported("verify-locks", &[Feature::Locks, Feature::SortedReads]).as_deref(), Some("locks"));
        assert_eq!(unsupported("holds", &[Feature::Locks, Feature::Leases]).as_deref(), Some("lease operations other than grant"));
        assert_eq!(unsupported("api", &[Feature::DeleteRange, Feature::SortedReads]).as_deref(), Some("DeleteRange, sorted reads"));
        assert!(unsupported("kv", &[Feature::Transactions]).is_some());
        assert_eq!(unsupported("kubernetes", &[Feature::Transactions, Feature::DeleteRange, Feature::Leases]), None);
    }
}
