//! The page of a run, and the style and charts that all pages share.

mod axis;
mod chart;
mod checks;
mod evidence;
mod faults;
mod findings;
mod hall;
mod latency;
mod members;
mod program_swimlanes;
mod run;
mod sale;
mod swimlanes;
mod tiles;
mod time_axis;
mod timeline;
mod trends;

use crate::rendering::document::with_code;

pub(crate) use chart::{CLASSES, Chart, Intervals, Line, Point, mean};
pub(crate) use run::Page;
pub use sale::SaleChart;

/// The version that wrote a page.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The style sheet. It is part of every page, so that a page is one file.
pub const STYLE: &str = include_str!("style.css");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backticks_become_code_and_everything_else_stays_text() {
        assert_eq!(with_code("Try `<b>` now"), "Try <code>&#60;b&#62;</code> now");
        assert_eq!(with_code("one ` alone"), "one ` alone");
    }
}
