//! Settings of a scenario that are allowed, but probably not intended. None is an error: the scenario runs.

use ticketcd_load::table::Workload;
use ticketcd_shop::shop::purchase::Retry;

use super::Scenario;

impl Scenario {
    /// Warnings for the author of the scenario, in sentences that name what to set instead.
    pub fn advice(&self) -> Vec<String> {
        let mut advice: Vec<String> = self.cluster.advice().into_iter().collect();
        let load = &self.load;
        if load.timeout < self.cluster.election_timeout {
            advice.push(format!(
                "Requests time out after {}, before the cluster can notice that it has lost its leader ({}). Set load.timeout higher than cluster.election_timeout.",
                load.timeout, self.cluster.election_timeout
            ));
        }
        if let Some(too_short) = self.too_short() {
            advice.push(format!(
                "The load ends after {}, but {}. Set load.duration to {} or longer.",
                load.duration, too_short.reason, too_short.enough
            ));
        }
        if load.workload != Workload::Shop {
            if let Some(objective) = self.objectives.iter().find(|objective| objective.metric.starts_with("purchase")) {
                advice.push(format!(
                    "The {} workload makes no purchases, so {} cannot be measured. Use a metric such as {}.response.p99.",
                    load.subject(),
                    objective.metric,
                    load.workload_settings().main_operation()
                ));
            }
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
        let users = self.dataset.users;
        if load.buyers > users {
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
            (advice(|scenario| scenario.cluster.members = 4), "4 members", "cluster.members"),
            (advice(|scenario| scenario.dataset.users = 99), "100 buyers share 99 users", "dataset.users"),
            (advice(|scenario| scenario.load.timeout = Span::milliseconds(900)), "900ms", "load.timeout"),
            (loaded("demo-faults", "load.duration=7s").advice(), "fault 2 (partition) starts at 8s", "load.duration"),
            (loaded("kv", "objective=[{ metric = 'purchases_per_second', above = 1 }]").advice(), "no purchases", "put.response.p99"),
        ];
        for (advice, what, instead) in given {
            let [sentence] = advice.as_slice() else { panic!("{what}: {advice:?}") };
            assert!(sentence.contains(what) && sentence.contains(instead), "{sentence}");
        }
    }
}
