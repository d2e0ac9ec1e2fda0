//! The look at an existing cluster before a run: what is there, and what the run will do to it.

use itertools::Itertools;
use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, Table};
use ticketcd_client::space::NO_QUOTA;
use ticketcd_history::left_out::LeftOutReason;
use ticketcd_history::nanos;
use ticketcd_history::run_info::Gateway;
use ticketcd_judge::explain;
use ticketcd_report::left_out_sentences;
use ticketcd_report::numbers::duration;
use ticketcd_testbed::testbed::Prepared;
use ticketcd_testbed::testbed::external::{FoundMember, Notice};

use super::RunError;
use super::guard::{Guard, size};
use super::plan::Draft;

/// What a run on an existing cluster finds there, and what it is going to do.
#[derive(Clone, Debug)]
pub struct Preflight {
    members: Vec<FoundMember>,
    /// What is worth knowing besides, each under its heading.
    lines: Vec<(&'static str, String)>,
}

impl Preflight {
    /// Looks at the existing cluster of a run. Nothing is changed.
    ///
    /// # Errors
    /// When the run may not use its prefix.
    pub(super) async fn inspect(draft: &Draft, prepared: &Prepared, guard: &Guard) -> Result<Self, RunError> {
        let load = &draft.scenario().scaled().load;
        let keys = &guard.keys;
        let leftovers = prepared.leftovers().await;
        if let Err(error) = prepared.check_keys(keys).await {
            // They may be the keys that are in the way.
            leftovers.iter().for_each(|leftover| tracing::warn!("{leftover}"));
            return Err(error.into());
        }
        let rate = load.offered_rate().min(prepared.write_rate(keys, load.concurrency()).await?);
        let faults: Vec<String> = draft.faults().names().iter().map(|name| name.replace('_', " ")).collect();
        // A long run has thousands of them.
        let faults = if draft.faults().late > 0 { faults.into_iter().unique().collect() } else { faults };
        let mut lines: Vec<(&str, String)> = prepared.notices().iter().map(|notice| ("address", sentence(notice))).collect();
        // The notices explain the other members that are left out.
        let unexplained =
            prepared.left_out().iter().filter(|member| matches!(member.reason, LeftOutReason::NotNamed | LeftOutReason::TooMany));
        lines.extend(left_out_sentences(&unexplained.cloned().collect_vec()).into_iter().map(|sentence| ("address", sentence)));
        lines.extend(explain::store(&prepared.etcd()).into_iter().map(|sentence| ("store", sentence)));
        lines.extend(guard.describe(rate, load.warm_up.0 + load.duration_at(rate), prepared.removes_keys()));
        lines.push(("faults", if faults.is_empty() { "none".to_owned() } else { faults.join(", ") }));
        lines.extend(leftovers.iter().map(|leftover| ("left over", leftover.to_string())));
        Ok(Self { members: prepared.found().to_vec(), lines })
    }

    pub fn render(&self, screen: Screen) -> String {
        let mut table = Table::new(&["MEMBER", "NAME", "ENDPOINT", "ETCD", "ROLE", "#RESPONSE", "#DATABASE", "#QUOTA"]);
        for member in &self.members {
            table.row([
                member.index.name(),
                member.name.clone(),
                member.endpoint.to_string(),
                member.version.clone(),
                role(member).to_owned(),
                duration(nanos(member.response_time)),
                size(member.database_bytes),
                match member.quota_bytes {
                    Some(NO_QUOTA) => "none".to_owned(),
                    Some(quota) => size(quota),
                    None => "unknown".to_owned(),
                },
            ]);
        }
        let described: String = self.lines.iter().map(|(label, text)| screen.wrapped(&format!("{label:<10}"), text)).collect();
        format!("{}{described}", table.render(screen))
    }
}

fn role(member: &FoundMember) -> &'static str {
    match member.gateway {
        Some(_) => "several",
        None if member.is_leader => "leader",
        // Only a store without Raft has no member ids.
        None if member.id == 0 => "server",
        None => "follower",
    }
}

/// What is worth knowing about an address.
fn sentence(notice: &Notice) -> String {
    match notice {
        Notice::SameMember { first, other } => format!("{first} and {other} are the same member, which is used once"),
        Notice::Listed(endpoints) => format!("found in the cluster's list of members, and used too: {}", endpoints.iter().join(", ")),
        Notice::Replaced(endpoint) => format!("{endpoint} leads to several members, which are used directly instead"),
        Notice::Advertised { named, advertised } => {
            format!("{named} leads to the member that advertises {advertised}, which is used directly instead")
        }
        Notice::Gateway(endpoint, Gateway::Balancer) => format!(
            "{endpoint} leads to several members, which cannot be reached one by one from here: every request goes through it, and the \
             members are not compared with each other"
        ),
        Notice::Gateway(endpoint, Gateway::Proxy) => format!(
            "{endpoint} is a grpc-proxy, and the members behind it are not known: every request goes through it, the members are not \
             compared with each other, and serializable reads may come from its cache"
        ),
        Notice::Learner { name } if name.is_empty() => "a learner that has not started yet is skipped".to_owned(),
        Notice::Learner { name } => format!("{} is a learner: it gets no requests, and its data is not checked", printable::cell(name)),
        Notice::LeftOut { name, urls } => {
            let name = if name.is_empty() { "a member without a name" } else { name };
            match urls.as_slice() {
                [] => format!("{} advertises no address, and is skipped", printable::cell(name)),
                urls => format!("{} does not respond at {}, and is skipped", printable::cell(name), printable::cell(&urls.join(", "))),
            }
        }
    }
}
