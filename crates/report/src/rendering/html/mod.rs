//! The page of a run, and the style and charts that all pages share.

mod axis;
mod chart;
mod checks;
mod evidence;
mod faults;
mod findings;
mod lanes;
mod latency;
mod program_lanes;
mod run;
mod tiles;
mod timeline;
mod trends;

pub(crate) use chart::{CLASSES, Chart, Intervals, Line, mean};
pub(crate) use run::Page;

/// The version that wrote a page.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The style sheet. It is part of every page, so that a page is one file.
pub const STYLE: &str = include_str!("style.css");
