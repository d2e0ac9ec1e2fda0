use std::pin::Pin;

use tokio::time::timeout;

use super::*;

const LONG: Duration = Duration::from_secs(600);
const SHORT: Duration = Duration::from_millis(20);

fn fault(fault: u32, share: &str) -> GatedFault {
    GatedFault { fault, share: share.parse().unwrap(), follows: false, hold_max: LONG }
}

fn opened<const N: usize>(faults: [GatedFault; N], stock: u64) -> SaleGate {
    let sale = SaleGate::new(faults, LONG, true);
    sale.open(stock);
    sale
}

/// A sale of ten tickets, with a fault at the last one.
fn sale() -> SaleGate {
    opened([fault(0, "100%")], 10)
}

/// `None` if the purchase has to wait.
async fn buy<'sale>(sale: &'sale SaleGate, key: &str, tickets: u64) -> Option<Admitted<'sale>> {
    timeout(Duration::ZERO, sale.admit_rival(tickets, Some(key.into()))).await.ok()
}

#[tokio::test]
async fn rivals_count_once_and_the_purchase_that_can_reach_the_point_waits_for_the_fault() {
    let sale = sale();
    let rivals = [buy(&sale, "pink", 6).await, buy(&sale, "pink", 6).await];
    assert!(rivals.iter().all(Option::is_some));
    assert!(buy(&sale, "green", 4).await.is_none());
    drop(sale.point(0));
    assert!(buy(&sale, "green", 4).await.is_some());
}

fn claim(sale: &SaleGate, seat: u32) -> Pin<Box<impl Future<Output = Admitted<'_>>>> {
    Box::pin(async move { sale.admit_claim(&[Blob::from(format!("seat {seat}"))]).await })
}

async fn is_done(future: impl Future) -> bool {
    timeout(Duration::ZERO, future).await.is_ok()
}

#[tokio::test]
async fn seats_trigger_a_fault_by_their_sales_and_the_last_five_wait_for_every_fault() {
    let sale = opened([fault(0, "10%"), fault(1, "75%")], 20);
    let (early, late) = (sale.point(0).unwrap(), sale.point(1).unwrap());
    let mut in_flight = Vec::new();
    for seat in 1..=15 {
        in_flight.push(timeout(Duration::ZERO, claim(&sale, seat)).await.unwrap());
    }
    assert!(!is_done(early.reached()).await, "nothing is sold yet");
    for revision in [5, 6] {
        in_flight.pop().unwrap().written_at = Some(revision);
    }
    assert!(is_done(early.reached()).await);
    drop(early);

    assert!(is_done(claim(&sale, 1)).await, "a rival for a claimed seat cannot end the sale");
    let mut waiting = Vec::new();
    for seat in 16..=17 {
        assert!(!is_done(late.reached()).await, "13 claims are in flight, and {} wait", waiting.len());
        assert!(!is_done(waiting.push_mut(claim(&sale, seat))).await);
    }
    assert!(is_done(late.reached()).await);
    drop(late);
    for claim in waiting {
        assert!(is_done(claim).await);
    }
}

#[tokio::test]
async fn a_fault_at_the_last_seats_waits_for_buyers_who_want_them_unless_there_are_none() {
    for has_buyers in [true, false] {
        let sale = opened([fault(0, "90%")], 10);
        let last = sale.point(0).unwrap();
        let mut stuck = Vec::new();
        for seat in (1..=9).cycle().take(27) {
            stuck.push(claim(&sale, seat).await);
        }
        sale.store(5, 9);
        assert!(!is_done(last.reached()).await);
        let mut waiting = Vec::new();
        if has_buyers {
            for _ in 0..3 {
                assert!(!is_done(last.reached()).await && !is_done(waiting.push_mut(claim(&sale, 10))).await);
            }
        } else {
            stuck.clear();
        }
        assert!(is_done(last.reached()).await);
    }
}

#[tokio::test]
async fn buyers_are_gathered_only_while_a_claim_waits_for_a_fault() {
    let sale = opened([fault(0, "10%"), fault(1, "50%")], 6);
    let (early, late) = (sale.point(0).unwrap(), sale.point(1).unwrap());
    let mut since_the_start = Box::pin(sale.gathering());
    assert!(is_done(claim(&sale, 1)).await && !is_done(&mut since_the_start).await);
    drop(early);
    assert!(is_done(claim(&sale, 2)).await && is_done(claim(&sale, 3)).await && !is_done(&mut since_the_start).await);
    assert!(!is_done(claim(&sale, 4)).await);
    assert!(is_done(since_the_start).await && is_done(sale.gathering()).await);
    drop(late);
    assert!(!is_done(sale.gathering()).await);
}

#[tokio::test]
async fn a_sale_that_sells_seats_twice_does_not_pass_its_last_fault() {
    let sale = opened([fault(0, "90%")], 10);
    let (last, _in_flight) = (sale.point(0).unwrap(), claim(&sale, 1).await);
    sale.store(5, 10);
    assert!(is_done(last.reached()).await);
}

#[tokio::test]
async fn an_acknowledged_purchase_counts_once_before_and_after_its_record_is_seen() {
    for is_stored in [false, true] {
        let sale = sale();
        buy(&sale, "pink", 6).await.unwrap().written_at.replace(5);
        if is_stored {
            sale.store(5, 6);
        }
        assert!(buy(&sale, "pink", 3).await.is_some());
        assert!(buy(&sale, "pink", 4).await.is_none());
    }
}

#[tokio::test]
async fn a_fast_sale_waits_for_the_previous_fault_before_the_next_point_and_is_running_when_it_gets_there() {
    let sale = opened([fault(0, "10%"), GatedFault { follows: true, ..fault(1, "50%") }], 100);
    let next = sale.point(1).unwrap();
    drop(sale.point(0));
    sale.store(5, 44);
    assert!(is_done(claim(&sale, 45)).await && buy(&sale, "pink", 1).await.is_some());
    sale.store(6, 1);
    let mut waiting = claim(&sale, 46);
    assert!(!is_done(&mut waiting).await && buy(&sale, "pink", 1).await.is_none());
    assert!(!is_done(next.reached()).await, "the cluster has recovered, and five tickets are still to be sold");
    let _in_flight = waiting.await;
    sale.store(7, 5);
    assert!(is_done(next.reached()).await);
    assert!(matches!(next.release(), FaultEffect::SaleReached { sold: 50, held: 1.., .. }));
}

#[tokio::test]
async fn the_sale_goes_on_without_a_fault_that_never_comes_and_the_hold_is_reported() {
    for follows in [false, true] {
        let sale = opened([GatedFault { follows, hold_max: SHORT, ..fault(0, "100%") }], 1);
        let never = sale.point(0).unwrap();
        sale.store(5, i64::from(follows));
        timeout(LONG, claim(&sale, 1)).await.unwrap();
        assert!(is_done(claim(&sale, 2)).await);
        assert!(matches!(never.abandon(), Some(FaultEffect::HeldInVain { held }) if held >= nanos(SHORT)));
    }
    assert_eq!(sale().point(0).unwrap().abandon(), None);
}

#[tokio::test]
async fn a_claim_for_the_last_seat_waits_no_longer_than_its_timeout_for_other_claims() {
    let sale = SaleGate::new([fault(0, "90%")], SHORT, true);
    sale.open(10);
    let (last, mut stuck) = (sale.point(0).unwrap(), Vec::new());
    for seat in (1..=9).cycle().take(27) {
        stuck.push(claim(&sale, seat).await);
    }
    tokio::select! {
        _ = claim(&sale, 10) => panic!("the fault is not in place yet"),
        reached = timeout(LONG / 2, last.reached()) => reached.unwrap(),
    }
}

#[test]
fn only_a_sale_that_is_to_sell_out_stops_taking_cancellations() {
    let takes = |ends_sold_out, sold| {
        let sale = SaleGate::new([], LONG, ends_sold_out);
        sale.open(100);
        sale.store(5, sold);
        sale.takes_cancellations()
    };
    assert_eq!([takes(true, 94), takes(true, 95), takes(false, 100)], [true, false, true]);
}

mod exact_shares {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicI64, Ordering};

    use tokio::task::{JoinSet, yield_now};

    use super::*;

    /// A stand-in for etcd, which decides a transaction some time after it was sent.
    #[derive(Default)]
    struct Hall {
        taken: Mutex<HashSet<u64>>,
        revision: AtomicI64,
    }

    async fn keep_buying(sale: Arc<SaleGate>, hall: Arc<Hall>, buyer: u64, stock: u64, is_by_seat: bool) {
        for order in 0.. {
            let free: Vec<u64> = (0..stock).filter(|seat| !hall.taken.lock().contains(seat)).collect();
            if free.is_empty() {
                return;
            }
            let first = (buyer * 7_919 + order * 104_729) as usize;
            let seats: HashSet<u64> = (0..=(buyer + order) as usize % 2).map(|next| free[(first + 3 * next) % free.len()]).collect();
            let keys: Vec<Blob> = seats.iter().map(|seat| Blob::from(format!("seat {seat}"))).collect();
            let mut admitted = if is_by_seat { sale.admit_claim(&keys).await } else { sale.admit_rival(keys.len() as u64, None).await };
            for _ in 0..20 {
                yield_now().await;
            }
            let mut taken = hall.taken.lock();
            admitted.is_answered = true;
            if taken.is_disjoint(&seats) {
                taken.extend(seats);
                admitted.written_at = Some(hall.revision.fetch_add(1, Ordering::Relaxed) + 1);
            }
        }
    }

    #[tokio::test]
    async fn each_fault_comes_at_its_share_whatever_the_size_of_the_crowd() {
        for (stock, buyers) in [(10, 100), (100, 3), (100, 300), (300, 200)] {
            for is_by_seat in [true, false] {
                let shares = ["10%", "25%", "75%", "100%"];
                let faults = (0..).zip(shares).map(|(number, share)| fault(number, share));
                let sale = Arc::new(SaleGate::new(faults, LONG, true).with_exact_shares());
                sale.open(stock);
                let points = [0, 1, 2, 3].map(|number| sale.point(number).unwrap());
                let hall = Arc::new(Hall::default());
                let crowd: JoinSet<()> =
                    (0..buyers).map(|buyer| keep_buying(sale.clone(), hall.clone(), buyer, stock, is_by_seat)).collect();
                for (point, share) in points.into_iter().zip(shares) {
                    point.reached().await;
                    // A slow fault gives the purchases in flight time to commit.
                    for _ in 0..100 {
                        yield_now().await;
                    }
                    let sold = hall.taken.lock().len() as u64;
                    let miss = sold.abs_diff(share.parse::<Share>().unwrap().of(stock));
                    assert!(miss <= stock / 20 + 2 && sold < stock, "{sold} of {stock} at {share}, {buyers} buyers, by seat: {is_by_seat}");
                }
                crowd.join_all().await;
                assert_eq!(sale.sold(), stock);
            }
        }
    }

    #[tokio::test]
    async fn a_rival_for_a_claimed_seat_does_not_queue_and_the_wait_of_others_is_reported() {
        let sale = opened([fault(0, "10%")], 10).with_exact_shares();
        let point = sale.point(0).unwrap();
        let _in_flight = claim(&sale, 1).await;
        let mut queued = claim(&sale, 2);
        assert!(!is_done(&mut queued).await && is_done(claim(&sale, 1)).await && !is_done(point.reached()).await);
        assert!(matches!(point.release(), FaultEffect::SaleReached { held: 1.., .. }));
        assert!(is_done(queued).await);
    }

    #[tokio::test]
    async fn a_claim_without_a_response_keeps_its_room_only_for_a_while() {
        for (patience, is_admitted) in [(LONG, false), (SHORT, true)] {
            let sale = SaleGate::new([fault(0, "10%")], patience, true).with_exact_shares();
            sale.open(10);
            drop(claim(&sale, 1).await);
            let limit = if is_admitted { LONG } else { SHORT };
            assert_eq!(timeout(limit, claim(&sale, 2)).await.is_ok(), is_admitted);
        }
    }

    #[test]
    fn a_batch_must_not_jump_over_a_fault() {
        let sale = opened([fault(0, "50%")], 100).with_exact_shares();
        assert!(!sale.would_overshoot(54) && sale.would_overshoot(55));
        sale.store(5, 46);
        assert!(!sale.would_overshoot(8) && sale.would_overshoot(9));
        drop(sale.point(0));
        assert!(!sale.would_overshoot(100));
    }
}
