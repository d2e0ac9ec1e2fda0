//! What a comparison says about the cause of a change.

use ticketcd_history::run_info::RoundTrips;

use super::*;

/// How a cluster of one member worked.
#[derive(Clone, Copy)]
struct Member {
    rate: f64,
    cpu_percent: f64,
    fsync_ms: f64,
    added_round_trip_ms: u64,
}

const USUAL: Member = Member { rate: 100.0, cpu_percent: 60.0, fsync_ms: 1.0, added_round_trip_ms: 0 };

fn side(first: u64, member: Member) -> Vec<Made> {
    let run = |number: u64| {
        let wobble = 1.0 + (number % 3) as f64 / 100.0;
        let mut made = Made::new(number);
        made.result.load.operations_per_second = member.rate * wobble;
        made.result.resources.members = vec![MemberResources {
            cpu_percent: member.cpu_percent,
            fsync_ms: Some(member.fsync_ms * wobble),
            ..MemberResources::default()
        }];
        let added = member.added_round_trip_ms * 1_000_000;
        made.result.peer_round_trip = (added > 0).then_some(RoundTrips { shortest_ns: added, longest_ns: added });
        made
    };
    (first..first + 3).map(run).collect()
}

fn explained(candidate: Member) -> String {
    let (comparison, _) = compared(&side(0, USUAL), &side(10, candidate), false).unwrap();
    render(&comparison, false, Screen::plain(200)).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn each_cause_is_told_from_what_it_drags_along() {
    let slow = Member { rate: 60.0, ..USUAL };
    // Members that wait use less CPU time in all, but more for each operation. Busy members measure longer fsyncs.
    for (candidate, blamed) in [
        (Member { fsync_ms: 1.8, cpu_percent: 50.0, ..slow }, "point to a longer wait for the disk. "),
        (Member { fsync_ms: 1.2, cpu_percent: 50.0, added_round_trip_ms: 5, ..slow }, "point to a slower network between the members. "),
        (Member { fsync_ms: 1.5, cpu_percent: 70.0, ..slow }, "point to more CPU time per operation. "),
        (Member { fsync_ms: 2.5, cpu_percent: 70.0, ..slow }, "point to a longer wait for the disk or more CPU time per operation. "),
        (Member { rate: 80.0, cpu_percent: 55.0, ..USUAL }, "No figure of the members explains"),
        (Member { cpu_percent: 37.0, ..slow }, "No figure of the members explains"),
    ] {
        let text = explained(candidate);
        assert!(text.contains(blamed), "{blamed:?} is not in: {text}");
    }
}

#[test]
fn nothing_is_blamed_unless_the_candidate_is_slower() {
    let text = explained(Member { fsync_ms: 2.0, ..USUAL });
    assert!(text.contains("mean WAL fsync 1.01 ms 2.02 ms +100%") && !text.contains("point to"), "{text}");
}

#[test]
fn two_binaries_of_one_version_are_told_apart() {
    let built = |number, path: &str| {
        let mut made = Made::new(number);
        made.result.etcd.sha256 = number.to_string().repeat(64);
        made.result.etcd.path = path.to_owned();
        [made]
    };
    let (_, page) = compared(&built(1, "/old"), &built(2, "/new"), false).unwrap();
    assert!(page.contains("The etcd binaries differ: /old (SHA-256 11111111) and /new (22222222)."), "{page}");
}
