use std::collections::BTreeSet;

use prost_reflect::bytes::Bytes;
use ticketcd_wire::reflection::Rpc;

use super::request::Fields as _;
use super::rounds::ROUNDS_PER_SWEEP;
use super::state::{Alarm, Member, Stored};
use super::*;
use crate::etcd::probe::ABSENT_LEARNER;

pub(super) const LIMITS: Limits = Limits {
    request_bytes: 100_000,
    txn_operations: 8,
    accepts_learners: true,
    has_gateway: false,
    has_v2_api: false,
    compaction_sleep: Duration::ZERO,
    bcrypt_cost: 4,
};

const STARTED: [u64; 3] = [11, 12, 13];

/// Three members with the key `a`, at revision 5.
fn model() -> Model {
    let member = |id| (id, Member { peer_urls: [format!("unix://peer:{id}")].into(), is_learner: false, has_started: true });
    let keys = [(Bytes::from("a"), Stored::default())].into();
    let mut model = Model::new(LIMITS, ReleaseLine::new(3, 7), false);
    model.adopt(State { revision: 5, keys, members: STARTED.map(member).into(), ..State::default() });
    model
}

fn sweep(model: &Model) -> Vec<Request> {
    let mut values = Values::new(stream(1, "test", 0));
    let mut rounds = Rounds::new(&LIMITS, &mut values.random);
    let turns = Vec::from_iter((0..ROUNDS_PER_SWEEP).flat_map(|_| rounds.next_round(&mut values.random)).flatten());
    turns.iter().map(|turn| values.request(turn.rpc, turn.extreme.as_ref(), model)).collect()
}

fn put(key: &str) -> Request {
    Request::new("Put").with_bytes("key", key.as_bytes())
}

#[test]
fn a_sweep_calls_every_method_and_reaches_nested_fields() {
    let requests = sweep(&model());
    let methods: BTreeSet<&str> = requests.iter().map(Request::method).collect();
    assert_eq!(methods.len(), Rpc::all().len());
    let texts = Vec::from_iter(requests.iter().map(Request::to_string));
    for (method, field) in [
        ("LeaseGrant", "TTL: 9223372036854775807"),
        ("LeaseGrant", "TTL: -1"),
        ("RoleAdd", "(40000 bytes)"),
        ("Put", "(100001 bytes)"),
        ("Txn", "sort_target: -1"),
        ("Txn", "failure: [{}]"),
        ("Txn", "9 in all"),
        ("Watch", "watch_id: -1"),
    ] {
        assert!(texts.iter().any(|text| text.starts_with(method) && text.contains(field)), "{method} with {field}");
    }
}

#[test]
fn every_method_has_a_rule_and_every_trigger_a_known_bug() {
    let model = model();
    let requests = sweep(&model);
    let judged: BTreeSet<&str> = requests.iter().filter(|request| model.rule(request) != Rule::Unspecified).map(Request::method).collect();
    assert_eq!(Vec::from_iter(Rpc::all().iter().map(Rpc::name).filter(|name| !judged.contains(name))), [""; 0]);
    for trigger in &TRIGGERS {
        assert!(KnownBug::named(trigger.bug).is_some(), "{}", trigger.bug);
        assert!(!requests.iter().all(|request| trigger.is_met_by(request, &model)), "{}", trigger.bug);
    }
}

#[test]
fn no_peer_url_leads_outside_of_the_cluster() {
    let requests = sweep(&model());
    let with_urls = requests.iter().filter(|request| matches!(request.method(), "MemberAdd" | "MemberUpdate"));
    let urls = Vec::from_iter(with_urls.flat_map(|request| request.texts("peerURLs")));
    assert!(urls.len() > 20);
    for url in urls {
        let is_local = [ABSENT_LEARNER, "unix://peer:", "unknown://"].iter().any(|start| url.starts_with(start));
        assert!(is_local || !url.contains([':', '/']), "{url}");
    }
}

#[test]
fn a_started_member_is_never_removed_or_moved() {
    let model = model();
    let of_member = |method| Request::new(method).with("ID", Value::U64(STARTED[0]));
    let moved = of_member("MemberUpdate").with("peerURLs", Value::List(vec![Value::String(format!("{ABSENT_LEARNER}1"))]));
    assert_eq!([model.rule(&of_member("MemberRemove")), model.rule(&moved)], [Rule::Disruptive; 2]);
    assert_eq!(model.rule(&of_member("MemberUpdate")), Rule::Invalid("its peer URLs are missing or malformed"));
}

#[test]
fn validity_depends_on_the_state() {
    let mut model = model();
    let update = |key| put(key).with("ignore_value", Value::Bool(true));
    assert_eq!(model.rule(&update("a")), Rule::Valid);
    assert_eq!(model.rule(&update("b")), Rule::Invalid("the key to update does not exist"));
    model.state.alarms.insert(Alarm { member: STARTED[0], kind: NOSPACE });
    assert_eq!(model.rule(&update("a")), Rule::Invalid("a NOSPACE alarm is raised"));
    let healthy = model.health_pages().into_iter().filter(|(_, rule)| *rule == Rule::Valid).map(|(path, _)| path);
    assert_eq!(Vec::from_iter(healthy), ["/health?exclude=NOSPACE", "/health?exclude=NOSPACE&exclude=CORRUPT"]);
}

#[test]
fn a_rejected_request_must_change_nothing_and_a_successful_one_what_it_says() {
    let request = put("b").with_bytes("value", b"v");
    let unchanged = model().state;
    let mut written = State { revision: 6, ..unchanged.clone() };
    written.keys.insert("b".into(), Stored { value: "v".into(), lease: 0 });
    let after_success = |found| model().succeed(&Success { request: &request, response: &request.message, found });
    assert_eq!(after_success(&written), Ok(()));
    assert_eq!(after_success(&unchanged), Err(r#"the key "b" was absent instead of "v""#.to_owned()));
    assert_eq!(model().stay(&request, unchanged.clone()), Ok(()));
    assert_eq!(model().stay(&request, written.clone()), Err(r#"the key "b" was "v" instead of absent"#.to_owned()));
}

#[test]
fn only_good_releases_have_rules() {
    assert_eq!(["3.4.45", "3.5.1", "3.5.30", "3.6.4", "3.6.18", "3.7.5"].map(has_rules_for), [false, false, true, false, true, true]);
}
