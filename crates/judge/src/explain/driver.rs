//! Drivers, and the orders that they placed.

use itertools::Itertools as _;

use super::Explain;
use ticketcd_history::OrderKey;
use ticketcd_history::driver::{DriverIndex, DriverLoss};
use ticketcd_history::run_info::RunInfo;

/// Orders whose driver a sentence names, at most.
const ORDERS_MAX: usize = 12;

impl Explain for DriverLoss {
    fn in_words(&self) -> String {
        match self {
            Self::Disconnected => "its connection ended",
            Self::Silent => "it stopped responding",
            Self::Malformed => "it sent a malformed response",
            Self::ClockJumped => "its clock jumped",
            Self::ClockUncertain => "its round trips were too slow to measure its clock",
        }
        .to_owned()
    }
}

/// Which driver placed which of these orders, in a sentence. `None` in a run without drivers.
pub fn drivers_of_orders(info: &RunInfo, orders: &[String]) -> Option<String> {
    let driver_of = |order: &str| {
        let buyer = OrderKey::in_run(&info.run_tag, order)?.buyer;
        DriverIndex::all(u8::MAX).zip(&info.drivers).find_map(|(index, driver)| driver.buyers.contains(&buyer).then_some(index))
    };
    let by_driver = orders.iter().take(ORDERS_MAX).filter_map(|order| Some((driver_of(order)?, order))).into_group_map();
    let placed = |(driver, orders): (DriverIndex, Vec<&String>)| format!("{} placed {}", driver.name(), orders.iter().join(", "));
    let list = by_driver.into_iter().sorted().map(placed).join("; ");
    (!list.is_empty()).then(|| format!("Driver {list}."))
}
