//! Faults of the membership, and of single messages between members.

use ticketcd_base::settings::units::{Span, Target};
use ticketcd_client::etcd::sampler::{View, await_view};
use ticketcd_history::fault::{FaultEffect, RaftMessage};
use ticketcd_judge::known_bugs::KnownBug;
use ticketcd_testbed::fault::{Congestion, Direction, HoldMessages, Inject, LinkSet, MoveLeader, NewDisk};
use ticketcd_testbed::net::{Flow, Link, LinkState};
use ticketcd_testbed::testbed::Route;
use tokio_util::sync::CancellationToken;

use crate::fault::{Bench, FOR_EVER, PATIENCE, elected, put};
use crate::support::{etcd, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn the_leadership_moves_to_the_member_that_is_named() {
    let bench = Bench::start().await;
    let old = bench.leader().await;
    let next = bench.testbed.members().find(|member| *member != old).unwrap();
    bench.inject(vec![Inject::MoveLeader(MoveLeader { to: Target::Member(next.0) })], &CancellationToken::new()).await;
    assert!(bench.record.is_healed(0));
    let leads = |view: &View| view.leader().filter(|leader| *leader == next).ok_or("the next leader");
    await_view(&mut bench.sampler.view(), PATIENCE, leads).await.unwrap();
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_disk_joins_again_as_another_and_has_all_data() {
    let bench = Bench::start().await;
    let old = bench.leader().await;
    let client = bench.client(old, Route::Harness).await;
    assert!(put(&client, PATIENCE).await);
    let before = client.status(PATIENCE).await.unwrap();
    let fault = NewDisk { target: Target::Leader, rejoin_after: Span::default(), readdress: true, remove_running: false, as_voter: false };
    bench.inject(vec![Inject::NewDisk(fault)], &CancellationToken::new()).await;
    assert!(bench.record.is_healed(0));
    let has_vote = bench.record.effects(0).iter().any(|effect| matches!(effect, FaultEffect::VoteWithoutPromotion { .. }));
    let bug = KnownBug::named("etcd/learner-promotion").unwrap();
    assert_eq!(has_vote, bug.is_in(&etcd().version.to_string()), "the update gives a vote in the releases that have this defect");
    let replaced = bench.record.effects(0).into_iter().find_map(|effect| match effect {
        FaultEffect::MemberReplaced { member, id } => Some((member, id)),
        _ => None,
    });
    let (member, id) = replaced.unwrap();
    assert!(member == old && id != before.member_id);
    let client = bench.client(old, Route::Harness).await;
    let after = client.status(PATIENCE).await.unwrap();
    assert_eq!((after.member_id, after.revision), (id, before.revision));
    assert_eq!(client.member_list(PATIENCE).await.unwrap().len(), 3);
    assert!(!client.server(PATIENCE).await.unwrap().is_learner);
    bench.stop().await;
}

/// etcd asks its peers in the order of their URLs, and takes its id from the first list that it gets.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_does_not_take_its_id_from_a_peer_that_missed_the_replacement() {
    let bench = Bench::of(|options| {
        options.cluster.members = 5;
        options.cluster.flags = vec!["--strict-reconfig-check=false".to_owned()];
    })
    .await;
    let mut by_url: Vec<_> = bench.testbed.members().collect();
    by_url.sort_by_key(|member| bench.testbed.member(*member).unwrap().peer_url());
    let [lagging, replaced, majority @ ..] = by_url.as_slice() else { unreachable!() };
    bench.inject(vec![Inject::MoveLeader(MoveLeader { to: Target::Member(majority[0].0) })], &CancellationToken::new()).await;
    for other in majority {
        for link in [Link::Peer { from: *lagging, to: *other }, Link::Peer { from: *other, to: *lagging }] {
            bench.testbed.links().set(link, LinkState { flow: Flow::Lost, ..LinkState::default() });
        }
    }
    let old_id = bench.client(*replaced, Route::Harness).await.status(PATIENCE).await.unwrap().member_id;

    let fault = NewDisk {
        target: Target::Member(replaced.0),
        rejoin_after: Span::default(),
        readdress: false,
        remove_running: false,
        as_voter: false,
    };
    bench.inject(vec![Inject::NewDisk(fault)], &CancellationToken::new()).await;

    let stale = bench.client(*lagging, Route::Harness).await.member_list(PATIENCE).await.unwrap();
    assert!(stale.iter().any(|listed| listed.id == old_id), "the peer has missed nothing");
    let client = bench.client(*replaced, Route::Harness).await;
    assert_ne!(client.status(PATIENCE).await.unwrap().member_id, old_id);
    assert!(put(&client, PATIENCE).await);
    bench.testbed.links().heal_all();
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_without_heartbeats_elect_another_leader() {
    let bench = Bench::start().await;
    let old = bench.leader().await;
    let on = LinkSet::Peer(Direction { from: Target::Leader, to: Target::All });
    let hold = HoldMessages { on, types: vec![RaftMessage::Heartbeat], released_within: Span::milliseconds(100), lasts: FOR_EVER };
    bench
        .inject_until(Inject::HoldMessages(hold), async {
            let elsewhere = |view: &View| view.leader().filter(|leader| *leader != old).ok_or("another leader");
            await_view(&mut bench.sampler.view(), PATIENCE, elsewhere).await.unwrap();
        })
        .await;
    let effects = bench.record.effects(0);
    assert!(elected(&effects), "{effects:?}");
    assert!(effects.iter().any(|effect| matches!(effect, FaultEffect::MessagesHeld { messages } if *messages > 0)), "{effects:?}");
    assert!(!effects.iter().any(|effect| matches!(effect, FaultEffect::TrafficStopped { .. })), "everything else goes on: {effects:?}");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn packets_that_are_lost_are_sent_again() {
    let bench = Bench::start().await;
    let leader = bench.leader().await;
    let client = bench.client(leader, Route::Load).await;
    let on = LinkSet::Clients(Target::Leader);
    // The same packet is hardly ever lost six times in a row, which would take longer than anybody waits.
    let congestion = Congestion { on, loss_percent: 15, kilobytes_per_second: None, lasts: FOR_EVER };
    bench
        .inject_until(Inject::Congestion(congestion), async {
            eventually("a packet is lost", async || {
                assert!(put(&client, PATIENCE).await, "it arrives all the same");
                let links = bench.testbed.links();
                links.stalls(ticketcd_testbed::net::Link::ToMember(leader)) > 0
            })
            .await;
        })
        .await;
    let effects = bench.record.effects(0);
    assert!(effects.iter().any(|effect| matches!(effect, FaultEffect::TrafficStalled { .. })), "{effects:?}");
    bench.stop().await;
}
