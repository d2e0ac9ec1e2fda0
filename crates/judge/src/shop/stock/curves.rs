//! The tickets sold over time, in the whole shop and of each ticket type.

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::Nanos;

use super::EventStock;
use crate::core::check::SequencedRevision;
use crate::core::verdict::{OversoldType, SalePoint};

/// About one point for each pixel of a chart.
pub(in crate::shop) type ShopCurve = Curve<1_024>;
/// Any ticket type may turn out to be the worst, so each one that sells needs a curve. It gets fewer points for that reason.
pub(in crate::shop) type TicketCurve = Curve<256>;

#[derive(Default)]
pub(in crate::shop) struct SaleCurves {
    /// When the last revision that changed an event was seen.
    now: Nanos,
    shop: ShopCurve,
    /// By the position of the event in the book, and of the type in the event.
    types: FxHashMap<(usize, usize), TypeCurve>,
}

#[derive(Default)]
struct TypeCurve {
    curve: TicketCurve,
    sold_before: i64,
    /// The first sale beyond the stock, and the sale that went furthest beyond it.
    oversell: Option<(SalePoint, SalePoint)>,
}

impl SaleCurves {
    /// Records what a revision sold of the event at this position of the book.
    pub(super) fn record(&mut self, position: usize, event: &EventStock, revision: &SequencedRevision<'_>) {
        // A revision that waited for a gap to close was seen before its predecessors.
        self.now = self.now.max(revision.at);
        let point = |sold| SalePoint { at: self.now, revision: revision.revision, sold };
        for (index, ticket) in event.tickets.iter().enumerate() {
            if ticket.revision != revision.revision || ticket.sold_in_revision == 0 {
                continue;
            }
            let in_shop = self.shop.points.last().map_or(0, |last| last.sold);
            self.shop.push(point(in_shop.saturating_add(ticket.sold_in_revision)));
            let sale = point(ticket.sold());
            let new = || TypeCurve { sold_before: sale.sold.saturating_sub(ticket.sold_in_revision), ..TypeCurve::default() };
            let of_type = self.types.entry((position, index)).or_insert_with(new);
            of_type.curve.push(sale);
            if ticket.was_just_oversold() && !revision.after_hole {
                let (_, peak) = of_type.oversell.get_or_insert((sale, sale));
                if sale.sold > peak.sold {
                    *peak = sale;
                }
            }
        }
    }

    pub(super) fn last_sale(&self) -> Option<Nanos> {
        self.shop.points.last().map(|last| last.at)
    }

    /// Makes the shop's curve end at a recount. A stitched log still shows the pace of the sale, but no oversell.
    pub(super) fn end_at(&mut self, sold: i64, stock: i64) {
        if self.types.values().all(|of_type| of_type.oversell.is_none()) {
            self.shop.points.iter_mut().for_each(|point| point.sold = point.sold.min(stock.max(sold)));
        }
        if let Some(last) = self.shop.points.last_mut() {
            last.sold = sold;
        }
    }

    pub(in crate::shop) fn of_shop(&self) -> Vec<SalePoint> {
        self.shop.points.clone()
    }

    /// The ticket type whose sales went furthest beyond its stock. Of several, it is the one that got there first.
    pub(in crate::shop) fn worst(&self, events: &[EventStock]) -> Option<OversoldType> {
        let oversold = self.types.iter().filter_map(|(&(event, index), of_type)| {
            Some((of_type.oversell?, events[event].tickets[index].total?, (event, index), of_type))
        });
        let ((crossing, peak), stock, (event, index), of_type) =
            oversold.min_by_key(|((_, peak), stock, position, _)| (stock.saturating_sub(peak.sold), peak.revision, *position))?;
        let event = &events[event];
        Some(OversoldType {
            event: event.title(events),
            kind: event.tickets[index].kind.to_text(),
            stock,
            sold_before: of_type.sold_before,
            crossing,
            curve: of_type.curve.points.iter().copied().merge([crossing, peak]).dedup().collect(),
        })
    }
}

/// The first point, and the last point of each interval. The intervals double whenever the points become too many, so a sale of a
/// week takes no more memory than one of a minute, and every point that remains is exact.
#[derive(Default)]
pub(in crate::shop) struct Curve<const POINTS_MAX: usize> {
    /// An interval lasts 2 to this power, in nanoseconds.
    interval_bits: u32,
    pub(in crate::shop) points: Vec<SalePoint>,
}

impl<const POINTS_MAX: usize> Curve<POINTS_MAX> {
    pub(in crate::shop) fn push(&mut self, point: SalePoint) {
        self.place(point);
        while self.points.len() >= POINTS_MAX {
            self.interval_bits += 1;
            std::mem::take(&mut self.points).into_iter().for_each(|point| self.place(point));
        }
    }

    fn place(&mut self, point: SalePoint) {
        match self.points.as_mut_slice() {
            [_, .., last] if last.at >> self.interval_bits == point.at >> self.interval_bits => *last = point,
            _ => self.points.push(point),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_week_of_sales_keeps_a_few_exact_points_that_are_evenly_spread() {
        let point = |second: i64| SalePoint { at: second.unsigned_abs() * 1_000_000_000, revision: second, sold: 2 * second };
        let mut curve = Curve::<100>::default();
        (1..=604_800).for_each(|second| curve.push(point(second)));
        assert!((50..100).contains(&curve.points.len()));
        assert_eq!((curve.points.first(), curve.points.last()), (Some(&point(1)), Some(&point(604_800))));
        assert!(curve.points.iter().all(|kept| *kept == point(kept.revision)));
        assert!(curve.points.windows(2).all(|pair| pair[1].revision - pair[0].revision < 604_800 / 48));
    }
}
