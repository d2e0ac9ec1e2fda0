//! Flaws in the files of a run, in English.

use ticketcd_history::integrity::{CallFlaw, ChainBreak, RecordFlaw};
use ticketcd_judge::explain::Explain as _;

use crate::numbers::counted;
use crate::table::capitalized;

/// All flaws of a record in one sentence; none if it has none.
pub(crate) fn sentence(flaws: &[RecordFlaw], ended: bool) -> Option<String> {
    let clauses = itertools::join(flaws.iter().map(|flaw| describe(flaw, ended)), "; ") + ".";
    let begins_with_name = matches!(flaws.first()?, RecordFlaw::FileChanged { .. } | RecordFlaw::FileMissing { .. });
    Some(if begins_with_name { clauses } else { capitalized(&clauses) })
}

/// A flaw in a clause that begins in lower case. `ended`: whether the history has its last event.
pub fn describe(flaw: &RecordFlaw, ended: bool) -> String {
    match flaw {
        RecordFlaw::CutOff { bytes } => {
            format!("{} at the end of the history are damaged or truncated; everything before them is checked", counted(*bytes, "byte"))
        }
        RecordFlaw::NotClosed if ended => "the last frame of the history is missing; everything before it is checked".to_owned(),
        RecordFlaw::NotClosed => "the history is incomplete because the run was killed; the part that was recorded is checked".to_owned(),
        RecordFlaw::Broken { frame, broken } => {
            let what = match broken {
                ChainBreak::Number { found } => format!("frame {found} appears where frame {frame} should be"),
                ChainBreak::Hash => format!("frame {frame} does not match the hash of the previous frame"),
                ChainBreak::AfterClosing => "there are frames after the last one".to_owned(),
                ChainBreak::Totals => "the totals in its last frame do not match its events".to_owned(),
            };
            format!("the history was modified after the run ({what}); only the part before the change is checked")
        }
        RecordFlaw::FileChanged { name } => format!("{name} was modified after the run"),
        RecordFlaw::FileMissing { name } => format!("{name} is missing or cannot be read"),
        RecordFlaw::DriverLost { driver, cause } => {
            format!("driver {driver} was lost ({}), so its last requests are missing from the history", cause.in_words())
        }
        RecordFlaw::Calls { first, count } => {
            let more = if *count > 1 { format!(", and {}", counted(count - 1, "more flaw")) } else { String::new() };
            format!("the history is inconsistent ({}{more}), so findings based on it are not evidence", describe_call(*first))
        }
    }
}

fn describe_call(flaw: CallFlaw) -> String {
    match flaw {
        CallFlaw::Duplicate { worker, sequence } => format!("call {sequence} of worker {worker} is a duplicate or out of order"),
        CallFlaw::Missing { worker, first, last } if first == last => format!("call {first} of worker {worker} is missing"),
        CallFlaw::Missing { worker, first, last } => format!("calls {first} to {last} of worker {worker} are missing"),
        CallFlaw::ResponseWithoutRequest { worker, sequence } => format!("a response to call {sequence} of worker {worker} has no request"),
        CallFlaw::NotClosed { worker, last } => format!("the record of worker {worker} breaks off after call {last}"),
        CallFlaw::BeyondEnd { worker, sequence, last } => {
            format!("worker {worker} ended after {last} calls, but the history contains its call {sequence}")
        }
    }
}
