//! The operations of a run as comma-separated values or Parquet, for analysis in other programs: DuckDB, Spark, a spreadsheet.

mod members;
mod orders;
#[cfg(feature = "parquet")]
pub mod parquet;

use std::io::{self, Write};

use ticketcd_base::settings::metric::{Clock, operation_name};

pub use self::members::write_members;
pub use self::orders::write_orders;
use crate::deciding::build::Report;

/// The columns. Times are in seconds since the start of the steady phase, latencies in milliseconds.
const COLUMNS: &str = "operation,due_seconds,done_seconds,service_ms,response_ms,sold,outcome,is_lower_bound,member";

/// An operation of the counted load.
struct Row {
    operation: String,
    due_seconds: f64,
    done_seconds: f64,
    service_ms: Option<f64>,
    response_ms: Option<f64>,
    sold: bool,
    outcome: &'static str,
    is_lower_bound: bool,
    member: Option<String>,
}

/// Every operation that was due in the measurement window, and the housekeeping. A latency is missing where `result.json` leaves it out,
/// so percentiles of the latency columns agree with that file. Only sold-out responses and the load after a sell-out keep theirs.
fn rows(report: &Report) -> impl Iterator<Item = Row> {
    let seconds = |at| report.statistics.timeline.seconds(at);
    let milliseconds = |microseconds: u64| microseconds as f64 / 1e3;
    report.statistics.samples.iter().map(move |sample| Row {
        operation: operation_name(sample.purpose),
        due_seconds: seconds(sample.due),
        done_seconds: seconds(sample.done()),
        service_ms: sample.microseconds(Clock::Service).map(milliseconds),
        response_ms: sample.microseconds(Clock::Response).map(milliseconds),
        sold: sample.sold,
        outcome: sample.outcome.name(),
        is_lower_bound: sample.outcome.is_lower_bound(),
        member: sample.member.map(|member| member.name()),
    })
}

/// Writes a line for each operation of the counted load.
pub fn write_operations(report: &Report, output: &mut dyn Write) -> io::Result<()> {
    writeln!(output, "{COLUMNS}")?;
    for Row { operation, due_seconds, done_seconds, service_ms, response_ms, sold, outcome, is_lower_bound, member } in rows(report) {
        let member = member.unwrap_or_default();
        let [service, response] = [service_ms, response_ms].map(|ms| ms.map(|ms| format!("{ms:.3}")).unwrap_or_default());
        // No value contains a comma or a quotation mark.
        writeln!(output, "{operation},{due_seconds:.6},{done_seconds:.6},{service},{response},{sold},{outcome},{is_lower_bound},{member}")?;
    }
    output.flush()
}

#[cfg(test)]
pub(crate) mod tests {
    use std::path::PathBuf;

    use ticketcd_history::MemberIndex;
    use ticketcd_history::annotation::Purpose;
    use ticketcd_history::event::Phase;
    use ticketcd_history::run_info::RunInfo;

    use super::*;
    use crate::deciding::build::describe;
    use crate::measuring::latency::Sample;
    use crate::measuring::statistics::Statistics;

    pub(crate) fn report() -> Report {
        let mut statistics = Statistics::default();
        statistics.timeline.phases = vec![(Phase::Measurement, 2_000_000_000), (Phase::Drain, 9_000_000_000)];
        statistics
            .samples
            .push(Sample::new(Purpose::Purchase, 2_500_000_000, 2_501_000_000, 2_505_000_000, true).at_member(Some(MemberIndex(1))));
        Report {
            buyer_names: Default::default(),
            result: describe(RunInfo::default()),
            is_partial: false,
            statistics,
            sales: None,
            losses: Vec::new(),
            directory: PathBuf::new(),
        }
    }

    #[test]
    fn each_operation_is_a_line() {
        let report = report();
        let mut text = Vec::new();
        write_operations(&report, &mut text).unwrap();
        assert_eq!(
            String::from_utf8(text).unwrap(),
            format!("{COLUMNS}\npurchase,0.500000,0.505000,4.000,5.000,true,succeeded,false,m2\n")
        );
    }
}
