//! What became of the fans or the orders of a sale, and whether the sale has timings at all.

use ticketcd_base::settings::fate::Demand;

use super::Facts;
use crate::measuring::fates::FateTable;
use crate::measuring::figure::Figure;

/// The harms to fans that no wait shows. Each is `None` if it certainly happened to nobody.
#[derive(Default)]
pub(crate) struct Harms<'run> {
    pub(crate) overtaken: Option<&'run Figure>,
    pub(crate) charged_after_leaving: Option<&'run Figure>,
}

impl<'run> Facts<'run> {
    /// Whether ticketcd could hold purchases back for its faults. No output may then show a latency or a rate.
    pub(crate) fn is_staged(self) -> bool {
        self.result.is_staged
    }

    pub(crate) fn has_crowd(self) -> bool {
        self.result.crowd.is_some()
    }

    /// What a sentence calls one of those who order.
    pub(crate) fn customer(self) -> &'static str {
        if self.has_crowd() { Demand::Fans.singular() } else { "buyer" }
    }

    /// None without a sale, and in a staged one, which has only the counts of its orders.
    pub(crate) fn fates(self) -> Option<&'run FateTable> {
        self.result.fates.as_ref().filter(|_| !self.is_staged())
    }

    pub(crate) fn harms(self) -> Harms<'run> {
        let Some(fates) = self.fates() else { return Harms::default() };
        let if_possible = |harm: &'run Option<Figure>| harm.as_ref().filter(|fans| fans.range()[1] > 0.0);
        Harms { overtaken: if_possible(&fates.overtaken), charged_after_leaving: if_possible(&fates.charged_after_leaving) }
    }

    /// How many seconds a crowd took to buy every ticket, if it did. A crowd's rate mostly shows its arrivals, so this says more.
    pub(crate) fn seconds_until_sold_out(self) -> Option<f64> {
        let tickets = self.result.tickets.as_ref()?;
        let load = &self.result.load;
        let is_known = self.has_crowd() && tickets.sold == tickets.stock && load.seconds_after_sale() > 0.0;
        tickets.last_sale_seconds.filter(|_| is_known)
    }
}
