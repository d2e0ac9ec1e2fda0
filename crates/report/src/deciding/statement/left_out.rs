//! The members of an existing cluster that a verdict does not cover.

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_history::left_out::{LeftOutMember, LeftOutReason};

use crate::numbers::list;

/// One sentence for each reason for which members were left out.
pub fn sentences(members: &[LeftOutMember]) -> Vec<String> {
    let sentence = |reason: LeftOutReason| {
        let labels = members.iter().filter(|member| member.reason == reason).map(label).collect_vec();
        let is_one = labels.len() == 1;
        let why = match reason {
            LeftOutReason::Unreachable if is_one => "it was down or unreachable at the start",
            LeftOutReason::Unreachable => "they were down or unreachable at the start",
            LeftOutReason::Learner if is_one => "it is a learner",
            LeftOutReason::Learner => "they are learners",
            LeftOutReason::BehindGateway => "the run went through a load balancer or a proxy",
            LeftOutReason::NotNamed => "this user may not read the member list, so only the endpoints were used",
            LeftOutReason::TooMany => "the cluster has more members than a run can use",
        };
        let what = if reason == LeftOutReason::BehindGateway { "not checked individually" } else { "left out and not checked" };
        let names = list(labels.iter(), "and");
        if is_one {
            format!("The member {names} was {what}, because {why}.")
        } else {
            format!("The members {names} were {what}, because {why}.")
        }
    };
    members.iter().map(|member| member.reason).unique().map(sentence).collect()
}

/// `"etcd-3" (https://10.0.0.3:2379)`. The quotes keep a name in the cluster apart from the run's own `m1`, `m2` and so on.
pub fn label(member: &LeftOutMember) -> String {
    let name = if member.name.is_empty() { printable::cell(&member.id) } else { format!("\"{}\"", printable::cell(&member.name)) };
    if member.client_urls.is_empty() { name } else { format!("{name} ({})", printable::cell(&member.client_urls.join(", "))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_grouped_by_reason_and_their_names_stay_text() {
        let member = |name: &str, urls: &[&str], reason| LeftOutMember {
            name: name.to_owned(),
            id: "1f".to_owned(),
            client_urls: urls.iter().map(|url| (*url).to_owned()).collect(),
            reason,
        };
        let members = [
            member("e3", &["http://e3:2379"], LeftOutReason::Unreachable),
            member("\x1b[2J", &[], LeftOutReason::Learner),
            member("", &[], LeftOutReason::Unreachable),
        ];
        assert_eq!(
            sentences(&members),
            [
                "The members \"e3\" (http://e3:2379) and 1f were left out and not checked, because they were down or unreachable \
                 at the start.",
                "The member \"\\u{1b}[2J\" was left out and not checked, because it is a learner.",
            ]
        );
    }
}
