//! What a scenario needs of etcd's API, for stores that have only a part of it.

use itertools::Itertools as _;
use ticketcd_history::run_info::{EtcdInfo, StockLayout};
use ticketcd_history::store::Feature;
use ticketcd_judge::explain::Explain;

use super::Scenario;
use super::types::{ReadMode, Workload};

impl Scenario {
    /// Names the features that its load needs and a store lacks; `None` if it can run there.
    pub fn unsupported_by(&self, store: &EtcdInfo) -> Option<String> {
        let lacking = self.needs().into_iter().filter(|feature| !store.supports(*feature));
        Some(lacking.map(|feature| feature.in_words()).join(", ")).filter(|words| !words.is_empty())
    }

    fn needs(&self) -> Vec<Feature> {
        use Feature::{DeleteRange, Leases, Locks, SerializableReads, SortedReads, Transactions};
        let load = &self.load;
        let wanted = match &load.workload {
            // It is what such stores are made for.
            Workload::Kubernetes(_) => Vec::new(),
            Workload::Api(_) => return vec![Transactions, DeleteRange, SerializableReads, SortedReads, Leases],
            Workload::Kv(settings) => vec![(Transactions, true), (SerializableReads, settings.read == ReadMode::Serializable)],
            Workload::Shop => vec![
                (Transactions, true),
                (SerializableReads, [load.strategy.read(), load.queries.read].contains(&ReadMode::Serializable)),
                (Leases, load.strategy.relies_on_locks() || load.strategy.layout() == StockLayout::Held),
                (Locks, load.strategy.relies_on_locks()),
            ],
        };
        wanted.into_iter().filter_map(|(feature, is_needed)| is_needed.then_some(feature)).collect()
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::store::CompatibleStore;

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
        assert_eq!(unsupported("holds", &[Feature::Locks, Feature::Leases]).as_deref(), Some("leases beyond their grant"));
        assert_eq!(unsupported("api", &[Feature::DeleteRange, Feature::SortedReads]).as_deref(), Some("DeleteRange, sorted reads"));
        assert!(unsupported("kv", &[Feature::Transactions]).is_some());
        assert_eq!(unsupported("kubernetes", &[Feature::Transactions, Feature::DeleteRange, Feature::Leases]), None);
    }
}
