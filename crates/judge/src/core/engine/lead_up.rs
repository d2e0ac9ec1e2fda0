//! What the member that is wrong had just done. etcd's bugs mostly sit in the code that runs at such moments, so this says where to look.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_history::run_info::MemberInfo;
use ticketcd_history::seconds;

use crate::core::check::End;
use crate::core::member_log::messages;
use crate::core::verdict::Anomaly;

/// A step that is longer ago than this many seconds is not mentioned.
const RECENT_SECONDS: f64 = 5.0;

/// Words in a message of etcd, and the step that they show. The rarer steps come first, because they say more.
const STEPS: [(&str, &str); 5] = [
    (START, "restarted"),
    ("applying snapshot", "begun to install a snapshot"),
    ("became leader at term", "become the leader"),
    ("finished defragmenting directory", "defragmented its database"),
    ("finished scheduled compaction", "finished a compaction"),
];

const START: &str = "starting an etcd server";

/// How many steps are mentioned.
const STEPS_SHOWN: usize = 2;

/// The steps of each member, with their times in seconds. A log is read only if an anomaly is about its member.
pub(super) struct LeadUps<'run> {
    end: &'run End<'run>,
    steps: BTreeMap<&'run str, Vec<(f64, &'static str)>>,
}

impl<'run> LeadUps<'run> {
    pub(super) fn new(end: &'run End<'run>) -> Self {
        Self { end, steps: BTreeMap::new() }
    }

    /// Describes the recent steps of the anomaly's suspect, or else of each of its members.
    pub(super) fn add_to(&mut self, anomaly: &mut Anomaly) {
        let Some(at) = anomaly.at_seconds else { return };
        let names = if anomaly.suspect.is_some() { anomaly.suspect.as_slice() } else { &anomaly.members };
        let members = self.end.info.members.iter().filter(|member| names.contains(&member.name));
        anomaly.lead_up = members.filter_map(|member| self.sentence(member, at)).collect();
    }

    fn sentence(&mut self, member: &'run MemberInfo, at: f64) -> Option<String> {
        let steps = self.steps.entry(&member.name).or_insert_with(|| read_steps(self.end, member));
        let is_recent = |when: f64| (at - RECENT_SECONDS..=at).contains(&when);
        let latest = STEPS.iter().filter_map(|(_, wanted)| steps.iter().rfind(|(when, step)| step == wanted && is_recent(*when)));
        let words = latest.take(STEPS_SHOWN).map(|(when, step)| format!("{step} {:.1} s earlier", at - when)).join(" and ");
        (!words.is_empty()).then(|| format!("{} had {words}.", member.name))
    }
}

fn read_steps(end: &End<'_>, member: &MemberInfo) -> Vec<(f64, &'static str)> {
    let step_in = |text: &str| STEPS.iter().find(|(words, _)| text.contains(words)).map(|(_, step)| *step);
    let mut logged = messages(end, member, |line| step_in(line).is_some());
    // Its first start is not a restart.
    if logged.first().is_some_and(|first| first.text == START) {
        logged.remove(0);
    }
    logged.iter().filter_map(|message| Some((seconds(message.at), step_in(&message.text)?))).collect()
}

#[cfg(test)]
mod tests {
    use ticketcd_synth::{Mutation, Size, run_info, write_run};

    use crate::checks::check_run;

    #[test]
    fn an_anomaly_says_what_its_member_had_just_done() {
        let directory = tempfile::tempdir().unwrap();
        // The run has to be long enough for the steps to follow its start.
        let size = Size { operations: 12_000, tickets: 2, buyers: 5, seed: 1 };
        let mut info = run_info(&size, Some(Mutation::Divergence));
        info.testbed.members_on_this_host = true;
        write_run(directory.path(), &info, &size, Some(Mutation::Divergence)).unwrap();
        let anomaly = || {
            let findings = check_run(directory.path()).unwrap().findings;
            findings.into_iter().find(|finding| finding.name == "divergence").unwrap().anomalies.remove(0).first
        };
        let at = anomaly().at_seconds.unwrap();
        let line =
            |(before, message): (f64, &str)| format!(r#"{{"ts":"2026-05-01T20:00:{:06.3}Z","msg":"{message}"}}"#, at - before) + "\n";
        let steps = [(1.5, super::START), (1.0, super::START), (0.5, "applying snapshot"), (-0.5, "3 became leader at term 4")];
        for member in ["m1", "m3"] {
            std::fs::write(directory.path().join(format!("members/{member}.log")), steps.map(line).concat()).unwrap();
        }
        assert_eq!(anomaly().suspect.as_deref(), Some("m3"));
        assert_eq!(anomaly().lead_up, ["m3 had restarted 1.0 s earlier and begun to install a snapshot 0.5 s earlier."]);
    }
}
