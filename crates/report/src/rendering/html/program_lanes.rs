//! The view of a program: a lane for each instance, with its leases, what it held, its watches, and the faults that hit it.

use askama::Template;
use ticketcd_judge::program::lanes::{LaneRow, RowKind};

use super::run::fault_name;
use crate::deciding::result::RunResult;

const WIDTH: f64 = 880.0;
const LEFT: f64 = 230.0;
const RIGHT: f64 = 864.0;
const TOP: f64 = 22.0;
const ROW: f64 = 18.0;
const BOTTOM: f64 = 26.0;

/// What fits in front of a row.
const LETTERS_MAX: usize = 32;

#[derive(Template)]
#[template(path = "program_lanes.html")]
pub(super) struct ProgramLanes {
    /// The top and the name of each lane.
    lanes: Vec<(f64, String)>,
    rows: Vec<Row>,
    bands: Vec<Band>,
    /// The place and the number of each fault.
    faults: Vec<(f64, usize)>,
    ticks: Vec<(f64, String)>,
    bottom: f64,
}

struct Row {
    y: f64,
    class: &'static str,
    label: String,
    bars: Vec<Bar>,
}

struct Bar {
    x: f64,
    width: f64,
    is_lost: bool,
    text: String,
}

struct Band {
    x: f64,
    width: f64,
    y: f64,
    height: f64,
    text: String,
}

/// Seconds since the run began, from the left to the right.
#[derive(Clone, Copy)]
struct Axis {
    from: f64,
    until: f64,
}

impl Axis {
    fn x(self, seconds: f64) -> f64 {
        LEFT + (RIGHT - LEFT) * ((seconds - self.from) / (self.until - self.from)).clamp(0.0, 1.0)
    }

    fn ticks(self) -> Vec<(f64, String)> {
        let steps = (0..6).flat_map(|power| [1.0, 2.0, 5.0].map(|step| step * 10_f64.powi(power)));
        let step = steps.into_iter().find(|step| (self.until - self.from) / step <= 10.0).unwrap_or(self.until);
        let times = (0..=10).map(|tick| ((self.from / step).ceil() + f64::from(tick)) * step);
        times.filter(|at| *at <= self.until).map(|at| (self.x(at), format!("{at} s"))).collect()
    }
}

impl ProgramLanes {
    /// None if the program had no lease and no watch.
    pub(super) fn new(result: &RunResult) -> Option<Self> {
        let lanes = &result.program.as_ref().filter(|program| !program.lanes.is_empty())?.lanes;
        let began = result.load.began_seconds;
        let axis = Axis { from: began, until: began + result.load.seconds.max(0.1) };
        let injected =
            || (1..).zip(&result.faults).filter_map(|(number, fault)| Some((number, fault, axis.x(began + fault.start_seconds?))));
        let faults = injected().map(|(number, _, x)| (x, number)).collect();
        let mut view = Self { lanes: Vec::new(), rows: Vec::new(), bands: Vec::new(), faults, ticks: axis.ticks(), bottom: TOP };
        for lane in lanes {
            let top = view.bottom;
            let more = if lane.more_rows > 0 { format!(" ({} rows left out)", lane.more_rows) } else { String::new() };
            view.lanes.push((top, format!("{}{more}", lane.name)));
            for row in &lane.rows {
                view.bottom += ROW;
                view.rows.push(Row::new(row, view.bottom, axis));
            }
            view.bottom += ROW + 6.0;
            // A fault of members concerns every lane, and so does one of a program whose lanes are its processes.
            let is_named = lane.name.starts_with('i');
            for (number, fault, x) in
                injected().filter(|(_, fault, _)| !is_named || fault.instances.is_empty() || fault.instances.contains(&lane.name))
            {
                let width = (fault.end_seconds.map_or(RIGHT, |end| axis.x(began + end)) - x).max(2.0);
                view.bands.push(Band { x, width, y: top, height: view.bottom - top, text: format!("{number} {}", fault_name(fault)) });
            }
        }
        Some(view)
    }
}

impl Row {
    fn new(row: &LaneRow, y: f64, axis: Axis) -> Self {
        let (class, what) = match row.kind {
            RowKind::Lease => ("seven", "lease".to_owned()),
            RowKind::Holds => ("two", format!("holds {}", row.subject)),
            RowKind::Watches => ("one", format!("watches {}", row.subject)),
        };
        let bars = row.spans.iter().map(|span| {
            let x = axis.x(span.from_seconds);
            let end = if span.is_lost { ", and lost it" } else { "" };
            let text = format!("{what} from {:.1} s to {:.1} s{end}", span.from_seconds, span.until_seconds);
            Bar { x, width: (axis.x(span.until_seconds) - x).max(1.0), is_lost: span.is_lost, text }
        });
        let cut = what.chars().count() > LETTERS_MAX;
        let label = if cut { what.chars().take(LETTERS_MAX - 1).chain(['…']).collect() } else { what.clone() };
        Self { y, class, label, bars: bars.collect() }
    }
}
