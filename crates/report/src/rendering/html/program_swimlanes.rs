//! A swimlane for each instance of a program: its leases, what it held, its watches, and the faults that hit it.

use ticketcd_judge::program::swimlanes::{RowKind, SwimlaneRow};

use super::axis::Axis;
use super::faults;
use super::swimlanes::{Span, Swimlane, Track};
use crate::facts::Facts;
use crate::numbers::{counted, seconds};

pub(super) fn program_swimlanes(facts: Facts<'_>, axis: &Axis) -> Vec<Swimlane> {
    let faults = faults::injected(facts.faults().all);
    let swimlanes = facts.program().into_iter().flat_map(|program| &program.swimlanes).map(|swimlane| {
        let mut tracks: Vec<Track> = swimlane.rows.iter().map(|row| track(row, axis)).collect();
        if swimlane.more_rows > 0 {
            tracks.push(Track { caption: format!("{} not shown", counted(swimlane.more_rows as u64, "more row")), ..Track::default() });
        }
        // A fault of members concerns every swimlane, and so does any fault of a program whose swimlanes are processes.
        let is_instance = swimlane.name.starts_with('i');
        let hits =
            faults.iter().filter(|(fault, _)| !is_instance || fault.instances.is_empty() || fault.instances.contains(&swimlane.name));
        Swimlane { name: swimlane.name.clone(), tracks, shading: hits.map(|(.., band)| Span::shading(axis, band)).collect() }
    });
    swimlanes.collect()
}

fn track(row: &SwimlaneRow, axis: &Axis) -> Track {
    let ([kept, lost], caption) = match row.kind {
        RowKind::Lease => (["seven", "seven lost"], "lease".to_owned()),
        RowKind::Holds => (["two", "two lost"], format!("holds {}", row.subject)),
        RowKind::Watches => (["one", "one lost"], format!("watches {}", row.subject)),
    };
    let spans = row.spans.iter().map(|span| {
        let (class, end) = if span.is_lost { (lost, ", then lost it") } else { (kept, "") };
        let text = format!("{caption} from {} to {}{end}", seconds(span.from_seconds), seconds(span.until_seconds));
        Span::new(axis, span.from_seconds, span.until_seconds, class, text)
    });
    Track { spans: spans.collect(), caption, caption_left: 0.0 }
}
