//! Settings of a scenario that are allowed, but probably not intended. None is an error: the scenario runs.

use ticketcd_history::run_info::StockLayout;
use ticketcd_load::table::Workload;
use ticketcd_shop::shop::purchase::Retry;

use super::Scenario;

impl Scenario {
    /// Warnings for the author of the scenario, in sentences that name what to set instead.
    pub fn advice(&self) -> Vec<String> {
        let mut advice: Vec<String> = self.cluster.advice().into_iter().collect();
        let load = &self.load;
        if load.timeout < self.cluster.effective_election_timeout() {
            advice.push(format!(
                "The scenario's load.timeout ({0}) is shorter than its election timeout ({1}), so requests time out before the cluster \
                 can notice that it has lost its leader. Set load.timeout higher than {1}.",
                load.timeout,
                self.cluster.effective_election_timeout()
            ));
        }
        if let Some(too_short) = self.too_short() {
            advice.push(format!(
                "In the scenario, the load ends after {}, but {}. Set load.duration to {} or longer.",
                load.duration, too_short.reason, too_short.enough
            ));
        }
        let is_about_speed = self.faults.is_empty() && self.random_faults.is_none();
        if is_about_speed && matches!(&load.workload, Workload::Coordination(locks) if locks.hold.is_none()) {
            advice.push(
                "The clients hold each lock for a random time and sometimes give up, so the rate says little about etcd. To measure it, \
                 set load.workload.coordination.hold, for example to 0s."
                    .to_owned(),
            );
        }
        if let Workload::Coordination(locks) = &load.workload
            && locks.hold.is_some_and(|hold| hold.0 * (load.buyers.div_ceil(locks.names.max(1)).saturating_sub(1)) > locks.lease_ttl.0 / 2)
        {
            advice.push(
                "A client waits for a lock for half of its lease's TTL, which is less than the others hold the lock, so some may time \
                 out. Raise load.workload.coordination.lease_ttl."
                    .to_owned(),
            );
        }
        if load.workload != Workload::Shop || self.shop.is_some() {
            return advice;
        }
        if load.strategy.retry() == Retry::Blind {
            advice.push(
                "strategy.optimistic.retry = \"blind\" sells an order twice if the response is lost. \
                 Set it to \"same-guard\" to retry safely."
                    .to_owned(),
            );
        }
        if load.mix.purchase == 0 {
            advice.push(
                "The mix contains no purchases, so the shop's checks have nothing to check. Set load.mix.purchase above 0.".to_owned(),
            );
        }
        if load.mix.seat_map > 0 && load.strategy.layout() != StockLayout::Seated {
            advice.push(
                "The strategy does not sell by seat, so every seat map is empty and its latency says little. Set load.mix.seat_map to 0."
                    .to_owned(),
            );
        }
        let types = self.dataset.all_types();
        if let Some(tickets) = self.dataset.tickets.filter(|tickets| u64::from(*tickets) < types && self.dataset.catalogue.is_none()) {
            advice.push(format!(
                "The events have {types} ticket types in all, but dataset.tickets is only {tickets}, so some are sold out from the start. \
                 To avoid that, lower dataset.events or dataset.ticket_types."
            ));
        }
        let users = self.dataset.users;
        // With scarce events, such conflicts are the point. In a class, each student is a user.
        if load.buyers > users && load.fans.is_none() && self.dataset.scarce_events.is_none() && !self.has_rounds() {
            advice.push(format!(
                "{} buyers share {users} users, so buyers with the same user will conflict. To avoid that, set dataset.users to at least {}.",
                load.buyers, load.buyers
            ));
        }
        advice
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::units::Span;
    use ticketcd_shop::shop::purchase::{OptimisticSettings, Strategy};

    use super::*;

    fn optimistic(retry: Retry) -> Strategy {
        Strategy::Optimistic(OptimisticSettings { retry, ..OptimisticSettings::default() })
    }

    fn loaded(name: &str, set: &str) -> Scenario {
        super::super::load(name, &[set.to_owned()]).unwrap()
    }

    fn advice(change: impl FnOnce(&mut Scenario)) -> Vec<String> {
        let mut scenario = Scenario::new("mine");
        change(&mut scenario);
        scenario.advice()
    }

    #[test]
    fn scenarios_of_the_library_need_none() {
        for embedded in super::super::library() {
            let scenario = super::super::parse(embedded.name, embedded.text).unwrap();
            assert_eq!(scenario.advice(), Vec::<String>::new(), "{}", embedded.name);
        }
        assert_eq!(advice(|_| {}), Vec::<String>::new());
    }

    #[test]
    fn each_doubtful_setting_is_named_with_what_to_set_instead() {
        let given = [
            (advice(|scenario| scenario.load.strategy = optimistic(Retry::Blind)), "twice", "same-guard"),
            (advice(|scenario| scenario.load.mix.purchase = 0), "no purchases", "load.mix.purchase"),
            (loaded("hard-concert", "load.strategy=optimistic").advice(), "every seat map is empty", "load.mix.seat_map"),
            (advice(|scenario| scenario.cluster.members = 4), "4 members", "cluster.members"),
            (advice(|scenario| scenario.dataset.users = 99), "100 buyers share 99 users", "dataset.users"),
            (advice(|scenario| scenario.load.timeout = Span::milliseconds(900)), "900ms", "load.timeout"),
            (loaded("kv", "load.workload={ coordination = {} }").advice(), "hold each lock", "coordination.hold"),
            (loaded("kv", "load.workload={ coordination = { hold = '250ms' } }").advice(), "may time out", "coordination.lease_ttl"),
            (loaded("demo-faults", "load.duration=7s").advice(), "fault 2 (partition) starts at 8s", "load.duration"),
        ];
        for (advice, what, instead) in given {
            let [sentence] = advice.as_slice() else { panic!("{what}: {advice:?}") };
            assert!(sentence.contains(what) && sentence.contains(instead), "{sentence}");
        }
    }

    #[test]
    fn the_last_flag_decides_the_election_timeout_and_auto_compaction() {
        let mut scenario = Scenario::new("plain");
        scenario.cluster.flags = vec!["--election-timeout=50000".to_owned(), "--auto-compaction-mode=periodic".to_owned()];
        assert!(scenario.advice().concat().contains("election timeout (50s)") && !scenario.cluster.compacts_by_itself());
        for (retention, compacts) in [("10m", true), ("0", false), ("0.5h", true), ("0s", false)] {
            scenario.cluster.flags.push(format!("--auto-compaction-retention={retention}"));
            assert_eq!(scenario.cluster.compacts_by_itself(), compacts, "{retention}");
        }
    }
}
