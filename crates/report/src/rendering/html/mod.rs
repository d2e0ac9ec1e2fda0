//! What all pages share: their style and charts; and the page of a run.

mod chart;
mod evidence;
mod program_lanes;
mod run;

pub(crate) use chart::{Band, CLASSES, Chart, Intervals, Line, mean, nice_step};
pub(crate) use run::Page;

/// The version that wrote a page.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The style sheet. It is part of every page, so that a page is one file.
pub const STYLE: &str = include_str!("style.css");
