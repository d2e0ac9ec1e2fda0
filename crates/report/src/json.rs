//! The layout of `result.json`.

use serde::ser::{Error as _, SerializeSeq as _};
use serde::{Serialize, Serializer};

/// Writes each row of a table of numbers on one line. A line for each number would double the size of `result.json`.
pub(crate) fn a_line_each<Row: Serialize, S: Serializer>(rows: &[Row], serializer: S) -> Result<S::Ok, S::Error> {
    let mut lines = serializer.serialize_seq(Some(rows.len()))?;
    for row in rows {
        lines.serialize_element(&serde_json::value::to_raw_value(row).map_err(S::Error::custom)?)?;
    }
    lines.end()
}

/// Writes only the counts that are not zero, for a type that is repeated many times and reads a missing count as zero.
pub(crate) fn without_zeros<S: Serializer>(counts: &impl Serialize, serializer: S) -> Result<S::Ok, S::Error> {
    let counts = serde_json::to_value(counts).map_err(S::Error::custom)?;
    serializer.collect_map(counts.as_object().into_iter().flatten().filter(|(_, count)| **count != 0))
}
