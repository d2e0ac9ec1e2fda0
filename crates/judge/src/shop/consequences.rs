//! Which of the shop's anomalies lead to which. A report uses this to choose what it explains. These consequences get no
//! [`Cause`](crate::core::cause::Cause), because each of them breaks a rule of the shop and must fail the run on its own.

use super::answers::{CONFIRMED_BEYOND_STOCK, FALSE_SOLD_OUT, LIMIT_EXCEEDED, SEAT_CONFIRMED_TWICE, WRONG_AMOUNT};
use super::conservation::{EVENT_COUNTER, LOST_UPDATE, SURPLUS_TICKETS, VANISHED_TICKETS};
use super::holds::{CONFIRMED_AFTER_EXPIRY, DOUBLE_RELEASE};
use super::ledger::{
    ALTERED_ORDER, BLOCKED_SEAT, CANCELLED_TWICE, CANCELLED_UNBOUGHT, DUPLICATE_ORDER, LOST_ORDER, PHANTOM_ORDER, REFUSED_BUT_APPLIED,
    UNREADABLE_VALUE, WRONG_SEATS,
};
use super::locks::FENCE_PASSED;
use super::oversell::{NEGATIVE_STOCK, OVER_RESERVED, OVERSOLD, SEAT_SOLD_TWICE, STOCK_ABOVE_TOTAL};
use super::refusal::REFUSED_THOUGH_AVAILABLE;
use super::revenue::{COUNTERS_DIFFER_FROM_RECORDS, RECEIPTS_DIFFER_FROM_RECORDS};
use crate::core::anomaly_kind::AnomalyKind;

type Kinds = &'static [&'static AnomalyKind];

/// The anomalies that follow when the stock no longer matches the purchases.
static WRONG_STOCK: Kinds = &[
    &OVERSOLD,
    &OVER_RESERVED,
    &NEGATIVE_STOCK,
    &STOCK_ABOVE_TOTAL,
    &SURPLUS_TICKETS,
    &VANISHED_TICKETS,
    &EVENT_COUNTER,
    &COUNTERS_DIFFER_FROM_RECORDS,
    &REFUSED_THOUGH_AVAILABLE,
    &CONFIRMED_BEYOND_STOCK,
    &FALSE_SOLD_OUT,
];

/// Kinds of anomalies, each with the kinds that it leads to. A kind can only follow from one that is listed before it.
pub static CONSEQUENCES: &[(&AnomalyKind, &[Kinds])] = &[
    (&UNREADABLE_VALUE, &[&[&WRONG_AMOUNT]]),
    (&FENCE_PASSED, &[WRONG_STOCK, &[&LOST_UPDATE, &LOST_ORDER, &RECEIPTS_DIFFER_FROM_RECORDS]]),
    (&SEAT_SOLD_TWICE, &[WRONG_STOCK, &[&SEAT_CONFIRMED_TWICE]]),
    (&WRONG_SEATS, &[WRONG_STOCK, &[&SEAT_CONFIRMED_TWICE]]),
    (&DOUBLE_RELEASE, &[WRONG_STOCK]),
    (&CONFIRMED_AFTER_EXPIRY, &[WRONG_STOCK]),
    (&CANCELLED_TWICE, &[WRONG_STOCK, &[&RECEIPTS_DIFFER_FROM_RECORDS]]),
    // The write that overwrites the stock also overwrites the user's other purchases.
    (&LOST_UPDATE, &[WRONG_STOCK, &[&LOST_ORDER, &CANCELLED_UNBOUGHT, &RECEIPTS_DIFFER_FROM_RECORDS]]),
    (&DUPLICATE_ORDER, &[WRONG_STOCK, &[&ALTERED_ORDER, &REFUSED_BUT_APPLIED, &RECEIPTS_DIFFER_FROM_RECORDS, &LIMIT_EXCEEDED]]),
    (&LOST_ORDER, &[WRONG_STOCK, &[&CANCELLED_UNBOUGHT, &RECEIPTS_DIFFER_FROM_RECORDS]]),
    (&BLOCKED_SEAT, &[WRONG_STOCK]),
    (&REFUSED_BUT_APPLIED, &[&[&RECEIPTS_DIFFER_FROM_RECORDS, &FALSE_SOLD_OUT]]),
    (&PHANTOM_ORDER, &[WRONG_STOCK, &[&RECEIPTS_DIFFER_FROM_RECORDS]]),
    (&ALTERED_ORDER, &[WRONG_STOCK, &[&WRONG_AMOUNT, &RECEIPTS_DIFFER_FROM_RECORDS]]),
    (&SURPLUS_TICKETS, &[WRONG_STOCK]),
    (&VANISHED_TICKETS, &[WRONG_STOCK]),
    (&OVERSOLD, &[WRONG_STOCK]),
    (&OVER_RESERVED, &[WRONG_STOCK]),
    (&REFUSED_THOUGH_AVAILABLE, &[&[&FALSE_SOLD_OUT]]),
    (&WRONG_AMOUNT, &[&[&COUNTERS_DIFFER_FROM_RECORDS, &RECEIPTS_DIFFER_FROM_RECORDS]]),
];
