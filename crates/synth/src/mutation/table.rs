//! The table of mutations, in the order of the checks.

use crate::strategy::Strategy;

/// Declares each mutation: what happens; the strategy of its runs, its name on the command line, the check that must detect it and the
/// kind of anomaly that this check must report; and what it means for the owner of a shop.
macro_rules! mutations {
    ($(#[doc = $sentence:literal] $mutation:ident: $strategy:ident, $name:literal, $check:literal, $anomaly:literal, $meaning:literal;)+) => {
        /// The one violation of a run that is valid otherwise.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutation {
            $(#[doc = $sentence] $mutation,)+
        }

        impl Mutation {
            /// All mutations, in the order of the table.
            pub fn all() -> impl Iterator<Item = Self> {
                [$(Self::$mutation),+].into_iter()
            }

            /// Its name on the command line.
            pub fn name(self) -> &'static str {
                match self { $(Self::$mutation => $name),+ }
            }

            /// The check that must detect it.
            pub fn check(self) -> &'static str {
                match self { $(Self::$mutation => $check),+ }
            }

            /// The kind of anomaly that this check must report.
            pub fn anomaly(self) -> &'static str {
                match self { $(Self::$mutation => $anomaly),+ }
            }

            /// What happens, in a sentence.
            pub fn sentence(self) -> &'static str {
                // It is written as a comment, behind a space.
                match self { $(Self::$mutation => $sentence.trim_start()),+ }
            }

            /// What it means for the owner of a shop.
            pub(crate) fn meaning(self) -> &'static str {
                match self { $(Self::$mutation => $meaning),+ }
            }

            /// The strategy of its runs: only some have what it breaks.
            pub fn strategy(self) -> Strategy {
                match self { $(Self::$mutation => Strategy::$strategy),+ }
            }
        }
    };
}

mutations! {
    /// A sale takes a ticket that is not in stock: the stock drops below zero.
    Oversell: Optimistic, "oversell", "oversell", "negative_stock",
        "Two buyers hold a ticket for the same seat. One of them must be refunded.";
    /// A sale leaves more tickets in stock than the total.
    StockAboveTotal: Optimistic, "stock-above-total", "oversell", "stock_above_total",
        "The shop will sell tickets that do not exist.";
    /// A sale changes the total number of tickets.
    TotalChanged: Optimistic, "total-changed", "oversell", "total_changed",
        "The capacity changed during the sale, so every later count is compared with the wrong number.";
    /// A sale is computed from an outdated stock and written without compares: it overwrites another sale.
    LostUpdate: Optimistic, "lost-update", "conservation", "lost_update",
        "Two buyers got the same ticket. This is the classic read-modify-write bug without a compare, and it appears only under load.";
    /// A ticket leaves the stock and is in no purchase.
    VanishedTicket: Optimistic, "vanished-ticket", "conservation", "vanished_tickets",
        "A seat that could have been sold stays empty, and the books do not balance.";
    /// A cancellation is recorded, and its tickets are not returned to the stock.
    UnreturnedTicket: Optimistic, "unreturned-ticket", "conservation", "vanished_tickets",
        "The buyer is refunded but the ticket cannot be resold, so a seat stays empty.";
    /// A sale lowers the stock of a ticket and not the event's counter.
    EventCounter: Optimistic, "event-counter", "conservation", "event_counter",
        "The event page shows the wrong number of tickets, so buyers either come for tickets that are sold or miss ones that are left.";
    /// A buyer is charged one cent more than the purchase records.
    WrongReceipt: Optimistic, "wrong-receipt", "revenue", "receipts_differ_from_records",
        "A buyer was charged a different amount than the books show. Even a small difference fails an audit.";
    /// A cancellation succeeds, and the buyer receives no refund.
    LostRefund: Optimistic, "lost-refund", "revenue", "receipts_differ_from_records",
        "A buyer returned tickets and was not paid: expect a complaint or a chargeback.";
    /// A purchase is recorded at a price other than the ticket's.
    WrongPrice: Optimistic, "wrong-price", "revenue", "counters_differ_from_records",
        "The purchase records and the stock imply different revenue. Either a price changed during the sale, or a buyer paid the wrong \
         price.";
    /// A purchase is acknowledged and never written.
    LostOrder: Optimistic, "lost-order", "ledger", "lost_order",
        "A buyer has a receipt and no ticket.";
    /// A cancellation is acknowledged and never written.
    LostCancellation: Optimistic, "lost-cancellation", "ledger", "lost_order",
        "The buyer expects a refund, and the shop has no record of the cancellation.";
    /// An order whose response was lost is sent again with new compares: it buys twice.
    DuplicateOrder: Optimistic, "duplicate-order", "ledger", "duplicate_order",
        "A buyer pays twice for one order. A shop that retries an order without checking whether the first attempt was applied does \
         this whenever responses are lost.";
    /// A purchase exists that no buyer ordered.
    PhantomOrder: Optimistic, "phantom-order", "ledger", "phantom_order",
        "A purchase exists that no buyer made: someone will be billed for it, and a seat is lost.";
    /// A purchase has a different quantity than was ordered.
    AlteredOrder: Optimistic, "altered-order", "ledger", "altered_order",
        "The buyer receives and pays for something that they did not order.";
    /// A purchase is rejected with a definite error and written anyway.
    RefusedButApplied: Optimistic, "refused-but-applied", "ledger", "refused_but_applied",
        "The buyer saw an error and bought again, so there are now two purchases. Shops retry after a definite error, so it must mean \
         that nothing was written.";
    /// A purchase exists on two members and is missing on the third.
    DivergentOrder: Optimistic, "divergent-order", "ledger", "divergent_order",
        "Whether the buyer has a ticket depends on which member responds.";
    /// An order is cancelled twice: its tickets and its money are returned twice.
    CancelledTwice: Optimistic, "cancelled-twice", "ledger", "cancelled_twice",
        "The refund is paid twice, and the same seat returns to the stock twice.";
    /// An order that was never bought is cancelled.
    CancelledUnbought: Optimistic, "cancelled-unbought", "ledger", "cancelled_unbought",
        "A refund is paid for something that was never bought.";
    /// An order is rejected as sold out although enough tickets are left.
    FalseRefusal: Optimistic, "false-refusal", "refusal", "refused_though_available",
        "A buyer was turned away while tickets were left. The shop loses revenue without noticing.";
    /// An event is missing from the index of its own type.
    MissingIndexEntry: Optimistic, "missing-index-entry", "indexes", "missing_entry",
        "A search by type does not find the event, so it does not sell.";
    /// An event is listed under a location that is not its own.
    WrongIndexEntry: Optimistic, "wrong-index-entry", "indexes", "wrong_entry",
        "Buyers find the event in the wrong city, and some of them buy.";
    /// An index lists an event that does not exist.
    DanglingIndexEntry: Optimistic, "dangling-index-entry", "indexes", "dangling_entry",
        "A search returns an event that does not exist, and buyers get an error.";
    /// A reservation takes tickets that are not in stock.
    OverReserved: Hold, "over-reserved", "oversell", "over_reserved",
        "Buyers reserve and pay for tickets that do not exist.";
    /// A reservation is released although its lease is alive.
    EarlyRelease: Hold, "early-release", "holds", "early_release",
        "The ticket is sold to another buyer while the buyer with the reservation is still paying.";
    /// The tickets of a reservation are returned twice.
    DoubleRelease: Hold, "double-release", "holds", "double_release",
        "Tickets that were taken once are returned twice: the shop sells more than it has.";
    /// A reservation becomes a purchase after it expired.
    ConfirmedAfterExpiry: Hold, "confirmed-after-expiry", "holds", "confirmed_after_expiry",
        "The reservation had expired and the ticket may have been sold again: two buyers for one seat.";
    /// A reservation becomes a purchase, and its record is not deleted.
    UnreleasedPurchase: Hold, "unreleased-purchase", "holds", "unreleased_purchase",
        "The ticket counts as sold and as reserved: when the reservation expires it returns to the stock and is sold again.";
    /// A reservation expires and is never released.
    LeakedHold: Hold, "leaked-hold", "holds", "leaked_hold",
        "Tickets that a buyer reserved and abandoned never go back on sale.";
    /// The lease of a reservation expires before its time to live has passed.
    EarlyExpiry: Hold, "early-expiry", "leases", "early_expiry",
        "Buyers lose their reservation before the promised time.";
    /// A client that waits for a lock writes on the condition that its own lock key exists: two clients are in the critical section at once.
    FencePassed: FencedLock, "fence-passed", "locks", "fence_passed",
        "Two buyers were in the critical section at once, despite the lock and its fence.";
    /// The lease of a lock expires before its time to live has passed.
    EarlyLockExpiry: FencedLock, "early-lock-expiry", "leases", "early_expiry",
        "The holder loses the lock in the middle of a purchase. Without a fence, that oversells.";
    /// A sale takes more tickets from a shard than it contains.
    ShardOversell: Sharded, "shard-oversell", "oversell", "negative_stock",
        "One shard is oversold while others still have tickets, so eventually a buyer is left without one.";
    /// Two sales are computed from the same stock of a shard: the later one overwrites the earlier one.
    ShardLostUpdate: Sharded, "shard-lost-update", "conservation", "lost_update",
        "Two buyers got the same ticket. Sharding makes that rarer, not impossible: every write to a shard needs a compare.";
    /// A ticket is lost when stock is moved between shards.
    ShardLeak: Sharded, "shard-leak", "conservation", "vanished_tickets",
        "Tickets get lost when stock is moved between shards: seats stay empty.";
    /// Two buyers see the same seat free, and the second writes it without a compare.
    SeatSoldTwice: Seats, "seat-sold-twice", "oversell", "seat_sold_twice",
        "Two people arrive with a ticket for the same seat, although the hall may still have free ones.";
    /// A buyer gets one seat, and a receipt for a seat that belongs to another buyer.
    SeatConfirmedTwice: Seats, "seat-confirmed-twice", "answers", "seat_confirmed_twice",
        "The stored data is right, but two people have been promised the same seat.";
    /// A purchase records one seat, and creates the key of another.
    WrongSeatKey: Seats, "wrong-seat-key", "ledger", "wrong_seats",
        "The buyer's seat is still on sale, and another seat is blocked although nobody owns it.";
    /// A transaction without a response takes a seat although its compare says that the seat must be free.
    SeatCompareIgnored: Seats, "seat-compare-ignored", "authorship", "written_despite_compare",
        "The shop did everything right and still sold a seat twice, because etcd ignored the compare.";
    /// A linearizable read returns an older state, and its header says so.
    StaleRead: Optimistic, "stale-read", "real_time", "stale_read",
        "A buyer whose purchase was just acknowledged still sees the old stock, and any decision based on that read uses outdated data.";
    /// A write is acknowledged with a revision that other clients had seen before it was sent.
    WriteWentBack: Optimistic, "write-went-back", "real_time", "write_went_back",
        "A purchase was acknowledged with a revision that already belonged to another write, so one of the two acknowledgements is wrong.";
    /// A revision exists that no recorded call wrote.
    UnauthoredWrite: Optimistic, "unauthored-write", "authorship", "unauthored",
        "Data changed without a request. The cause is either corruption or an unknown client.";
    /// A revision contains something other than what was sent.
    AlteredWrite: Optimistic, "altered-write", "authorship", "altered",
        "etcd stored something different from what was sent. No validation in the client can prevent this.";
    /// A transaction is executed twice.
    TwiceApplied: Optimistic, "twice-applied", "authorship", "twice_applied",
        "A request that was sent once was executed twice. Only requests with a compare that stops the second execution are protected.";
    /// The last write is acknowledged, and no member has it.
    LostAtTheEnd: Optimistic, "lost-at-the-end", "authorship", "acknowledged_but_absent",
        "The last purchase was acknowledged and is lost.";
    /// A transaction is executed although its compares do not hold.
    WrongBranch: Optimistic, "wrong-branch", "branch", "guard_ignored",
        "Compares are what stops two buyers from getting the same ticket. If the store ignores them, even a careful shop oversells.";
    /// The compares of a transaction hold, and the response reports that they did not.
    IgnoredSuccess: Optimistic, "ignored-success", "branch", "guards_held",
        "Buyers retry purchases that should have succeeded. At best this is slow, and if the transaction was in fact executed, they buy \
         twice.";
    /// A read returns a value that was not current at the revision of its header.
    WrongRead: Optimistic, "wrong-read", "reads", "wrong_value",
        "The page shows a stock that did not exist at that revision.";
    /// A transaction reads several keys, and returns an earlier value of one of them.
    TornRead: Optimistic, "torn-read", "reads", "torn_read",
        "The page mixes two states, such as an old stock count with new purchases. A decision based on it is wrong for both states.";
    /// A read does not return a key that exists.
    MissingKey: Optimistic, "missing-key", "reads", "missing_key",
        "The page says that a ticket does not exist although it does.";
    /// A read returns a key that was never written.
    PhantomKey: Optimistic, "phantom-key", "reads", "phantom_key",
        "The page shows a purchase that was never made.";
    /// A read counts keys that do not exist.
    WrongCount: Optimistic, "wrong-count", "reads", "wrong_count",
        "Totals and page counts are wrong.";
    /// A sorted read returns two keys in the wrong order.
    WrongOrder: Hold, "wrong-order", "reads", "wrong_order",
        "Search results are in the wrong order, and with a limit the wrong ones are omitted.";
    /// A client reads an older state than it has read before.
    ReadWentBack: Optimistic, "read-went-back", "sessions", "read_went_back",
        "A buyer sees 4 left, reloads, and sees 5.";
    /// A client writes, reads, and does not see its own write.
    OwnWriteMissed: Optimistic, "own-write-missed", "sessions", "own_write_missed",
        "A buyer makes a purchase and then cannot find it. Many buyers will buy again.";
    /// A client's write is acknowledged with a revision that the client had read before.
    WriteBeforeRead: Optimistic, "write-before-read", "sessions", "write_before_read",
        "A purchase appears in the history before the state that the buyer based it on, which reverses cause and effect.";
    /// A client's write is acknowledged with a revision before that of its own earlier write.
    WritesOutOfOrder: Optimistic, "writes-out-of-order", "sessions", "writes_out_of_order",
        "A buyer's second action appears in the history before the first, such as a cancellation before its purchase.";
    /// A client's serializable read at a member returns an older state than the member had returned to it before.
    LocalReadWentBack: Optimistic, "local-read-went-back", "sessions", "serializable_read_went_back",
        "Even a page that may be stale should not go back in time for the same reader.";
    /// A member returns an older state to a serializable read than it had returned to any client before.
    MemberWentBack: Optimistic, "member-went-back", "serializable", "member_went_back",
        "A member lost state that it had already returned. This is data loss rather than staleness, and more may be missing.";
    /// A serializable read names a revision that never existed.
    BeyondWhatExists: Optimistic, "beyond-what-exists", "serializable", "beyond_what_exists",
        "A member reports a revision that does not exist. A client that waits for that revision waits forever.";
    /// A watch does not receive a revision, and receives later ones.
    MissedEvent: Optimistic, "missed-event", "watch", "missed_event",
        "The live stock display shows tickets that are sold. A cache that is fed by a watch stays wrong until it is rebuilt.";
    /// A watch receives a revision after a later one.
    LateEvent: Optimistic, "late-event", "watch", "unordered",
        "A cache that applies events as they arrive ends up with the older value, so it shows more tickets than are left.";
    /// A watch receives a revision twice.
    DuplicateEvent: Optimistic, "duplicate-event", "watch", "duplicated_event",
        "A consumer that counts sales from watch events counts one sale twice.";
    /// A watch receives a progress notification for a revision before the revision itself.
    EarlyBookmark: Optimistic, "early-bookmark", "watch", "bookmark_broken",
        "A cache believes that it is complete up to this revision. If the stream breaks, it resumes from there and never receives the \
         missing events.";
    /// A watch receives a revision before its start revision.
    EventBelowStart: Optimistic, "event-below-start", "watch", "below_start",
        "A consumer processes the same event twice.";
    /// A watch from now receives a revision that its member had before the watch was opened.
    EventBelowNow: Optimistic, "event-below-now", "watch", "below_start",
        "A client that asked only for new changes receives an old one, which it may already have counted in an earlier read.";
    /// A watch receives a revision in two messages.
    SplitEvent: Optimistic, "split-event", "watch", "split_revision",
        "For a moment the stock display shows half of a sale: the ticket is taken and the purchase is missing.";
    /// A watch receives a previous value that is not the one that was replaced.
    WrongPrevious: Optimistic, "wrong-previous", "watch", "wrong_previous",
        "A consumer that computes sales from the previous and the new value computes a wrong number.";
    /// A watch receives a change of a ticket as a creation.
    WrongCreation: Optimistic, "wrong-creation", "watch", "altered_event",
        "A consumer lists the ticket twice.";
    /// A watch receives a stock that was never written.
    AlteredEvent: Optimistic, "altered-event", "watch", "altered_event",
        "The stock display shows a number that was never written.";
    /// A watch receives nothing more and stays open.
    StalledWatch: Optimistic, "stalled-watch", "watch", "stalled",
        "The stock display freezes but looks healthy, so nobody notices until a buyer complains.";
    /// A watch is opened at an old revision, stays open for a long time and receives nothing.
    UnservedWatch: Optimistic, "unserved-watch", "watch", "stalled",
        "A client that reconnects waits for changes that its member never sends, so it keeps showing the old stock without knowing it.";
    /// A watch is resumed after a revision that it has not received.
    SkippedResume: Optimistic, "skipped-resume", "watch", "resumed_elsewhere",
        "After a short network failure the stock display misses a change, and nothing reports the gap.";
    /// A watch that starts below the compacted revision is not cancelled.
    IgnoredCompaction: Optimistic, "ignored-compaction", "watch", "compaction_ignored",
        "The client believes that it has the whole history, but the compacted events are missing.";
    /// A member delivers content for a revision that differs from the other members'.
    Divergence: Optimistic, "divergence", "divergence", "members_disagree",
        "The members are no longer copies of each other. Every other finding may be a consequence. Stop the sale.";
    /// A member delivers a revision, and after a reconnection delivers it again with different content.
    RewrittenRevision: Optimistic, "rewritten-revision", "divergence", "revision_rewritten",
        "The member has rewritten its own history, so a sale that a client already saw has changed. Stop the sale.";
    /// A member's collector does not deliver a revision.
    MissedRevision: Optimistic, "missed-revision", "collectors", "gap",
        "The other members fill this gap in the evidence. However, a watch that skips a revision is broken, and shops rely on watches.";
    /// A member's collector delivers a revision twice.
    DuplicateDelivery: Optimistic, "duplicate-delivery", "collectors", "duplicate",
        "A watch that repeats a revision makes consumers count twice.";
    /// A member's collector delivers a revision after a later one.
    LateDelivery: Optimistic, "late-delivery", "collectors", "out_of_order",
        "A watch that delivers out of order leaves caches with old values.";
    /// A member's collector delivers a revision in two messages.
    SplitDelivery: Optimistic, "split-delivery", "collectors", "split_revision",
        "A watch that splits a revision shows half of a sale.";
    /// A member's collector delivers a revision before its start revision.
    DeliveryBelowStart: Optimistic, "delivery-below-start", "collectors", "before_start",
        "A watch that starts too early makes consumers process events again.";
    /// A lease that was just granted does not exist when its owner renews it.
    LostLease: FencedLock, "lost-lease", "leases", "lost_lease",
        "The owner of a lock or a reservation loses it despite renewing in time.";
    /// A quiescent member has a different hash than the others.
    ReplicaHash: Optimistic, "replica-hash", "replicas", "different_hash",
        "Two members have different content at the same revision. Clients will see the difference after the next failover.";
    /// A quiescent member has a different value of a key than the others.
    ReplicaContent: Optimistic, "replica-content", "replicas", "different_content",
        "What a buyer reads depends on the member that responds.";
    /// A quiescent member is at a different revision than the others at the same applied index.
    ReplicaRevision: Optimistic, "replica-revision", "replicas", "different_revision",
        "Two members count revisions differently, so each later revision number means something different on each of them.";
    /// A quiescent member has a lease that the others lack.
    ReplicaLeases: Optimistic, "replica-leases", "replicas", "different_leases",
        "One member tracks leases that the others do not know about, so reservations and locks end unpredictably.";
    /// A member lacks a purchase after all members were restarted.
    LostAfterRestart: Optimistic, "lost-after-restart", "replicas", "lost_after_restart",
        "Stored data did not survive a restart: a power failure will lose purchases.";
    /// A key of the snapshot that the cluster began with has a different value on one member after the load.
    SnapshotKey: Optimistic, "snapshot-key", "snapshot", "different_key",
        "The upgrade or the new etcd release changed data that no client touched. Compare the key with the snapshot, and keep the cluster \
         on the old release.";
    /// A member's process exits by itself and never comes back.
    Crash: Optimistic, "crash", "recovery", "crashed",
        "A third of the cluster is gone without an external fault. The next failure stops all sales.";
    /// A member that was replaced and promoted is a learner again after a restart.
    LostPromotion: Optimistic, "lost-promotion", "recovery", "lost_membership_change",
        "The member serves no buyers, and the next failure can stop all sales.";
    /// The leader appends the same request to its log twice.
    RepeatedEntry: Optimistic, "repeated-entry", "raft", "repeated_entry",
        "A write without a compare, such as a refund, takes effect twice.";
    /// A member restarts with entries that a later leader had overwritten.
    OverwrittenTail: Optimistic, "overwritten-tail", "durability", "wrong_log_after_restart",
        "The member can help to elect a leader that lacks a confirmed purchase.";
    /// A member's log contains a panic.
    LogPanic: Optimistic, "log-panic", "logs", "panic",
        "This is a bug in etcd, even if the sales look correct.";
    /// A member's log contains a fatal error.
    LogFatal: Optimistic, "log-fatal", "logs", "fatal",
        "A member stopped with an error, and may not come back by itself.";
    /// A member's log reports data corruption.
    LogCorruption: Optimistic, "log-corruption", "logs", "corruption",
        "etcd reports that its data is damaged. Restore that member before anything else fails.";
}
