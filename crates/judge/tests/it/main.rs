//! The integration tests, in one program so that they are linked once and run side by side.

mod hostile_bytes;
mod independent_judge;
mod partial_records;
