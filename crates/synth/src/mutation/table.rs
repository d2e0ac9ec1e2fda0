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
        "The capacity changed during the sale: every later count is compared to a wrong number.";
    /// A sale is computed from an outdated stock and written without compares: it overwrites another sale.
    LostUpdate: Optimistic, "lost-update", "conservation", "lost_update",
        "Two buyers got the same ticket. This is the classic read-modify-write bug without a compare, and it appears only under load.";
    /// A ticket leaves the stock and is in no purchase.
    VanishedTicket: Optimistic, "vanished-ticket", "conservation", "vanished_tickets",
        "A seat stays empty that could have been sold, and the books do not balance.";
    /// A cancellation is recorded, and its tickets are not returned to the stock.
    UnreturnedTicket: Optimistic, "unreturned-ticket", "conservation", "vanished_tickets",
        "The buyer has the money back, and the ticket cannot be sold again: a seat stays empty.";
    /// A sale lowers the stock of a ticket and not the event's counter.
    EventCounter: Optimistic, "event-counter", "conservation", "event_counter",
        "The event page shows another number than its tickets: buyers come for tickets that are sold, or do not see tickets that are \
         left.";
    /// A buyer is charged one cent more than the purchase records.
    WrongReceipt: Optimistic, "wrong-receipt", "revenue", "receipts_differ_from_records",
        "A buyer was charged another amount than the books contain. No audit passes with a difference, however small.";
    /// A cancellation succeeds, and the buyer receives no refund.
    LostRefund: Optimistic, "lost-refund", "revenue", "receipts_differ_from_records",
        "A buyer returned tickets and was not paid: expect a complaint or a chargeback.";
    /// A purchase is recorded at a price other than the ticket's.
    WrongPrice: Optimistic, "wrong-price", "revenue", "counters_differ_from_records",
        "Revenue by purchases differs from revenue by stock: a price was changed in between, or a buyer paid the wrong one.";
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
    /// A purchase has a quantity other than ordered.
    AlteredOrder: Optimistic, "altered-order", "ledger", "altered_order",
        "The buyer receives, and pays for, something other than ordered.";
    /// A purchase is rejected with a definite error and written anyway.
    RefusedButApplied: Optimistic, "refused-but-applied", "ledger", "refused_but_applied",
        "The buyer saw an error and bought elsewhere; now there are two purchases. Shops retry after definite errors, so a definite \
         error must mean that nothing was written.";
    /// A purchase exists on two members and is missing on the third.
    DivergentOrder: Optimistic, "divergent-order", "ledger", "divergent_order",
        "Whether the buyer has a ticket depends on which member responds.";
    /// An order is cancelled twice: its tickets and its money are returned twice.
    CancelledTwice: Optimistic, "cancelled-twice", "ledger", "cancelled_twice",
        "The refund is paid twice, and the same seat returns to the stock twice.";
    /// An order is cancelled that was never bought.
    CancelledUnbought: Optimistic, "cancelled-unbought", "ledger", "cancelled_unbought",
        "A refund is paid for something that was never bought.";
    /// An order is rejected as sold out although enough tickets are left.
    FalseRefusal: Optimistic, "false-refusal", "refusal", "refused_though_available",
        "A buyer was turned away while tickets were left: lost revenue that goes unnoticed.";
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
        "Buyers pay during their reservation for tickets that do not exist.";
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
        "The tickets of a buyer who left are never for sale again.";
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
        "One shard was oversold while others still have tickets: in the end a buyer gets none.";
    /// Two sales are computed from the same stock of a shard: the later one overwrites the earlier one.
    ShardLostUpdate: Sharded, "shard-lost-update", "conservation", "lost_update",
        "Two buyers got the same ticket. Sharding makes that rarer, not impossible: every write to a shard needs a compare.";
    /// A ticket is lost when stock is moved between shards.
    ShardLeak: Sharded, "shard-leak", "conservation", "vanished_tickets",
        "Tickets get lost when stock is moved between shards: seats stay empty.";
    /// A linearizable read returns an older state, and its header says so.
    StaleRead: Optimistic, "stale-read", "real_time", "stale_read",
        "A buyer whose purchase was just acknowledged reads the old stock. Every decision based on such a read is based on outdated \
         data.";
    /// A write is acknowledged with a revision that other clients had seen before it was sent.
    WriteWentBack: Optimistic, "write-went-back", "real_time", "write_went_back",
        "A purchase was acknowledged with a revision that already belonged to something else: one of the two did not happen as \
         acknowledged.";
    /// A revision exists that no recorded call wrote.
    UnauthoredWrite: Optimistic, "unauthored-write", "authorship", "unauthored",
        "Data changed without a request: corruption, or an unknown client of the cluster.";
    /// A revision contains something other than what was sent.
    AlteredWrite: Optimistic, "altered-write", "authorship", "altered",
        "What was stored is not what was sent. No check on the client's side can find that.";
    /// A transaction is executed twice.
    TwiceApplied: Optimistic, "twice-applied", "authorship", "twice_applied",
        "A request that was sent once was executed twice. Orders are protected where a compare stops the second execution; nothing else \
         is.";
    /// The last write is acknowledged, and no member has it.
    LostAtTheEnd: Optimistic, "lost-at-the-end", "authorship", "acknowledged_but_absent",
        "The last purchase was acknowledged and is lost.";
    /// A transaction is executed although its compares do not hold.
    WrongBranch: Optimistic, "wrong-branch", "branch", "guard_ignored",
        "Compares keep two buyers from the same ticket. A store that ignores them oversells, however careful the shop is.";
    /// The compares of a transaction hold, and the response reports that they did not.
    IgnoredSuccess: Optimistic, "ignored-success", "branch", "guards_held",
        "Buyers retry although they should have succeeded: slow at best, and sold twice if the transaction was executed.";
    /// A read returns a value that was not current at the revision of its header.
    WrongRead: Optimistic, "wrong-read", "reads", "wrong_value",
        "The page shows a stock that did not exist at that revision.";
    /// A transaction reads several keys, and returns an earlier value of one of them.
    TornRead: Optimistic, "torn-read", "reads", "torn_read",
        "The page mixes two states: an old stock and new purchases. A decision based on it fits neither.";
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
        "A buyer buys, looks, and finds no purchase: many will buy again.";
    /// A client's write is acknowledged with a revision that the client had read before.
    WriteBeforeRead: Optimistic, "write-before-read", "sessions", "write_before_read",
        "A purchase is ordered before the state that its buyer based it on: cause and effect are reversed.";
    /// A client's write is acknowledged with a revision before that of its own earlier write.
    WritesOutOfOrder: Optimistic, "writes-out-of-order", "sessions", "writes_out_of_order",
        "A buyer's second action is ordered before the first: a cancellation before its purchase, for example.";
    /// A client's serializable read at a member returns an older state than the member had returned to it before.
    LocalReadWentBack: Optimistic, "local-read-went-back", "sessions", "serializable_read_went_back",
        "Even a page that may be stale should not go back in time for the same reader.";
    /// A member returns an older state to a serializable read than it had returned to any client before.
    MemberWentBack: Optimistic, "member-went-back", "serializable", "member_went_back",
        "A member lost state that it had already returned. That is not staleness: it may have lost more.";
    /// A serializable read names a revision that never existed.
    BeyondWhatExists: Optimistic, "beyond-what-exists", "serializable", "beyond_what_exists",
        "A member names a revision that does not exist. A client that waits for it waits forever.";
    /// A watch does not receive a revision, and receives later ones.
    MissedEvent: Optimistic, "missed-event", "watch", "missed_event",
        "The live stock display shows tickets that are sold. A cache that is fed by a watch stays wrong until it is rebuilt.";
    /// A watch receives a revision after a later one.
    LateEvent: Optimistic, "late-event", "watch", "unordered",
        "A cache that applies events as they arrive ends with the older value: it shows more tickets than are left.";
    /// A watch receives a revision twice.
    DuplicateEvent: Optimistic, "duplicate-event", "watch", "duplicated_event",
        "A consumer that counts sales by events counts one twice.";
    /// A watch receives a progress notification for a revision before the revision itself.
    EarlyBookmark: Optimistic, "early-bookmark", "watch", "bookmark_broken",
        "A cache records that it is complete up to this revision and resumes after it when the stream breaks: it never receives what \
         was missing.";
    /// A watch receives a revision before its start revision.
    EventBelowStart: Optimistic, "event-below-start", "watch", "below_start",
        "A consumer processes an event again that it has already processed.";
    /// A watch from now receives a revision that its member had before the watch was opened.
    EventBelowNow: Optimistic, "event-below-now", "watch", "below_start",
        "A client that asked for changes from now on receives one that it has already counted, for instance in the read before it \
         opened the watch.";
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
        "The stock display stops and looks healthy. It goes unnoticed until a buyer complains.";
    /// A watch is opened at an old revision, stays open for a long time and receives nothing.
    UnservedWatch: Optimistic, "unserved-watch", "watch", "stalled",
        "A client that catches up after a disconnect waits for changes that its member has and never sends: it shows an old stock without \
         knowing it.";
    /// A watch is resumed after a revision that it has not received.
    SkippedResume: Optimistic, "skipped-resume", "watch", "resumed_elsewhere",
        "After a short network failure the stock display misses a change, and nothing reports the gap.";
    /// A watch that starts below the compacted revision is not cancelled.
    IgnoredCompaction: Optimistic, "ignored-compaction", "watch", "compaction_ignored",
        "The client believes that it has the whole history; what was compacted is missing.";
    /// A member delivers content for a revision that differs from the other members'.
    Divergence: Optimistic, "divergence", "divergence", "members_disagree",
        "The members are no longer copies of each other. Every other finding may be a consequence. Stop the sale.";
    /// A member delivers a revision, and after a reconnection delivers it again with different content.
    RewrittenRevision: Optimistic, "rewritten-revision", "divergence", "revision_rewritten",
        "The member has changed its own history: a sale that a client has already seen is now another one. Stop the sale.";
    /// A member's collector does not deliver a revision.
    MissedRevision: Optimistic, "missed-revision", "collectors", "gap",
        "The evidence has a gap at one member, which the others fill. But a watch that skips a revision is broken, and shops rely on \
         such watches.";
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
        "The owner of a lock or a reservation loses it although it renews in time.";
    /// A quiescent member has a different hash than the others.
    ReplicaHash: Optimistic, "replica-hash", "replicas", "different_hash",
        "Two members report the same revision with different content: one of them will show it after the next failover.";
    /// A quiescent member has a different value of a key than the others.
    ReplicaContent: Optimistic, "replica-content", "replicas", "different_content",
        "What a buyer reads depends on the member that responds.";
    /// A quiescent member is at a different revision than the others at the same applied index.
    ReplicaRevision: Optimistic, "replica-revision", "replicas", "different_revision",
        "Two members count revisions differently: every later revision means something else on each of them.";
    /// A quiescent member has a lease that the others lack.
    ReplicaLeases: Optimistic, "replica-leases", "replicas", "different_leases",
        "A member keeps alive, or expires, leases that the others do not know: reservations and locks end unpredictably.";
    /// A member lacks a purchase after all members were restarted.
    LostAfterRestart: Optimistic, "lost-after-restart", "replicas", "lost_after_restart",
        "Stored data did not survive a restart: a power failure will lose purchases.";
    /// A key of the snapshot that the cluster began with has another value on a member after the load.
    SnapshotKey: Optimistic, "snapshot-key", "snapshot", "different_key",
        "The upgrade, or the etcd that it led to, changed data that no client touched. Compare the key with the snapshot; keep the \
         cluster on the old release.";
    /// A member's process exits by itself and never comes back.
    Crash: Optimistic, "crash", "recovery", "crashed",
        "A third of the cluster is gone without an external fault. The next failure stops all sales.";
    /// A member's log contains a panic.
    LogPanic: Optimistic, "log-panic", "logs", "panic",
        "A bug in etcd, whatever the sales look like.";
    /// A member's log contains a fatal error.
    LogFatal: Optimistic, "log-fatal", "logs", "fatal",
        "A member gave up. It may not come back by itself.";
    /// A member's log reports data corruption.
    LogCorruption: Optimistic, "log-corruption", "logs", "corruption",
        "etcd reports that its data are damaged. Restore that member before anything else fails.";
}
