//! The operations of a run as a Parquet file, with the columns of the comma-separated values.

use std::fs::File;
use std::sync::Arc;

use parquet::basic::Compression;
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, DoubleType};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;

use super::{Report, Row, rows};

const SCHEMA: &str = "message operations {
    REQUIRED BYTE_ARRAY operation (UTF8);
    REQUIRED DOUBLE due_seconds;
    REQUIRED DOUBLE done_seconds;
    OPTIONAL DOUBLE service_ms;
    OPTIONAL DOUBLE response_ms;
    REQUIRED BOOLEAN sold;
    REQUIRED BYTE_ARRAY outcome (UTF8);
    REQUIRED BOOLEAN is_lower_bound;
    OPTIONAL BYTE_ARRAY member (UTF8);
}";

/// Rows that are in memory, and in a row group, together.
const GROUP_ROWS: usize = 1 << 17;

/// Writes a row for each operation of the counted load.
pub fn write_operations(report: &Report, file: File) -> Result<()> {
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let mut writer = SerializedFileWriter::new(file, Arc::new(parse_message_type(SCHEMA)?), Arc::new(properties))?;
    let mut rows = rows(report);
    loop {
        let group: Vec<Row> = rows.by_ref().take(GROUP_ROWS).collect();
        if group.is_empty() {
            break;
        }
        let mut columns = writer.next_row_group()?;
        write_column::<ByteArrayType>(&mut columns, group.iter().map(|row| Some(ByteArray::from(row.operation.as_str()))))?;
        write_column::<DoubleType>(&mut columns, group.iter().map(|row| Some(row.due_seconds)))?;
        write_column::<DoubleType>(&mut columns, group.iter().map(|row| Some(row.done_seconds)))?;
        write_column::<DoubleType>(&mut columns, group.iter().map(|row| row.service_ms))?;
        write_column::<DoubleType>(&mut columns, group.iter().map(|row| row.response_ms))?;
        write_column::<BoolType>(&mut columns, group.iter().map(|row| Some(row.sold)))?;
        write_column::<ByteArrayType>(&mut columns, group.iter().map(|row| Some(ByteArray::from(row.outcome))))?;
        write_column::<BoolType>(&mut columns, group.iter().map(|row| Some(row.is_lower_bound)))?;
        write_column::<ByteArrayType>(&mut columns, group.iter().map(|row| row.member.as_deref().map(ByteArray::from)))?;
        columns.close()?;
    }
    writer.close().map(|_| ())
}

/// Writes the next column of the schema. Only an optional column may lack values.
fn write_column<Kind: DataType>(
    group: &mut SerializedRowGroupWriter<'_, File>,
    values: impl Iterator<Item = Option<Kind::T>>,
) -> Result<()> {
    let more = || ParquetError::General("more columns than the schema has".to_owned());
    let mut column = group.next_column()?.ok_or_else(more)?;
    let values: Vec<Option<Kind::T>> = values.collect();
    let levels: Vec<i16> = values.iter().map(|value| i16::from(value.is_some())).collect();
    let writer = column.typed::<Kind>();
    let is_optional = writer.get_descriptor().max_def_level() > 0;
    writer.write_batch(&values.into_iter().flatten().collect::<Vec<_>>(), is_optional.then_some(levels.as_slice()), None)?;
    column.close()
}

#[cfg(test)]
mod tests {
    use parquet::file::reader::{FileReader as _, SerializedFileReader};

    use super::super::tests::report;
    use super::*;

    #[test]
    fn each_operation_is_a_row() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("operations.parquet");
        write_operations(&report(), File::create(&path).unwrap()).unwrap();
        let reader = SerializedFileReader::new(File::open(&path).unwrap()).unwrap();
        let rows: Vec<String> = reader.get_row_iter(None).unwrap().map(|row| row.unwrap().to_string()).collect();
        let expected = "{operation: \"purchase\", due_seconds: 0.5, done_seconds: 0.505, service_ms: 4.0, response_ms: 5.0, sold: true, \
                        outcome: \"succeeded\", is_lower_bound: false, member: \"m2\"}";
        assert_eq!(rows, [expected]);
    }
}
