//! What the waiver of a known bug excuses, in synthetic runs that contain the trigger of that bug.

use std::fs;

use serde_json::{Value, json};
use ticketcd_history::MemberIndex;
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::protocol::{ProtocolEvent, Step};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_synth::testing::Record;
use ticketcd_synth::{Mutation, Size, generate_run};

use crate::support::{find_check, ticketcd};

const BUG: &str = "etcd/snapshot-install";
const M3: MemberIndex = MemberIndex(2);

/// The result of a run in which m3 loses a rename right after it installed a snapshot, and the bug is waived. If the bug `occurs`, m3
/// also differs from the other members, before the mutation happens.
fn checked(occurs: bool, mutation: Option<Mutation>) -> Value {
    let directory = tempfile::tempdir().unwrap();
    let run = RunDir::new(directory.path());
    ticketcd(&["history", "generate", "--operations", "600", "--tickets", "3", "--buyers", "12", "--seed", "3", "--out"])
        .arg(directory.path())
        .run()
        .expect_code(0);
    let mut scenario: toml::Table = fs::read_to_string(run.scenario()).unwrap().parse().unwrap();
    scenario.extend(format!("known = [{{ issue = '{BUG}', check = 'any', until = '9999-12-31' }}]").parse::<toml::Table>().unwrap());
    fs::write(run.scenario(), scenario.to_string()).unwrap();

    let step = |step| Event::Protocol(ProtocolEvent { member: M3, at: 0, step });
    let stage = FaultStage::Effect(FaultEffect::NameChangesLost { member: M3, changes: 1 });
    let trigger = [
        step(Step::SnapshotReceived { index: 1 }),
        step(Step::BackendCommitted { index: Some(1) }),
        Event::Fault(FaultEvent { fault: 0, at: 0, stage }),
    ];
    let (info, mut events) = (run.read_info().unwrap(), Vec::from(trigger));
    generate_run(&info, &Size { operations: 600, tickets: 3, buyers: 12, seed: 3 }, mutation, &mut |event| {
        events.push(event.clone());
        Ok(())
    })
    .unwrap();
    let mut record = Record { info, events };
    if occurs {
        record.edit_delivery(M3, 3, |event| event.kv.version += 1);
    }
    fs::remove_file(run.history()).unwrap();
    let mut history = HistoryWriter::create(&run.history()).unwrap();
    record.events.iter().for_each(|event| history.append(event).unwrap());
    history.finish(run.bound_files().unwrap()).unwrap();

    let output = ticketcd(&["check", "--json"]).arg(directory.path()).run();
    let result = output.json();
    assert_eq!(output.code.map(Value::from).as_ref(), Some(&result["exit_code"]));
    result
}

/// The standing of the first group of anomalies of a check.
fn standing<'result>(result: &'result Value, check: &str) -> &'result Value {
    &find_check(result, check)["anomalies"][0]["standing"]
}

#[test]
fn an_oversell_after_the_onset_of_a_known_bug_fails_the_run_whether_or_not_the_bug_occurred() {
    for (occurs, state) in [(false, "unused"), (true, "waived")] {
        let result = checked(occurs, Some(Mutation::Oversell));
        assert_eq!((&result["exit_code"], &result["known"][0]["state"]), (&json!(1), &json!(state)), "{}", result["reasons"]);
        assert_eq!(standing(&result, "oversell"), &json!({ "type": "violation" }));
    }
}

#[test]
fn a_lost_order_is_waived_only_if_the_bug_occurred() {
    let lost_order = Some("lost-order".parse().unwrap());
    assert_eq!(checked(false, lost_order)["exit_code"], 1);
    let result = checked(true, lost_order);
    assert_eq!(standing(&result, "ledger"), &json!({ "type": "waived", "issue": BUG }));
    assert_eq!(result["exit_code"], 0, "{}", result["reasons"]);
}
