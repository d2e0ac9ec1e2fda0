//! Why a submission is not run.

use std::io;

use ticketcd_history::io_reason;
use ticketcd_report::numbers::count;
use ticketcd_testbed::release::zip::{self, ZipError};

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Ungradable {
    #[error("it has no files")]
    Empty,
    /// With the names of some of its files.
    #[error("it has no script, only {0}")]
    NoScript(String),
    #[error("it has {0} scripts, and none of them alone is called buy or main")]
    Ambiguous(usize),
    #[error("it needs {0}, which is not on the PATH")]
    NoInterpreter(String),
    #[error("it is larger than {} MiB", .0 >> 20)]
    TooLarge(u64),
    #[error("the zips of the class hold more than {} GiB together; grade it in parts", .0 >> 30)]
    ClassTooLarge(u64),
    #[error("it has more than {} files", count(*.0 as u64))]
    TooManyFiles(usize),
    #[error("its folders or zips are nested too deeply")]
    TooDeep,
    #[error("the path {0} leads out of its folder")]
    Escapes(String),
    #[error("its zip is encrypted")]
    Encrypted,
    #[error("its zip is compressed with method {0}; only Deflate is supported")]
    Compression(String),
    #[error("its zip is damaged or incomplete ({0})")]
    Damaged(String),
    #[error("its files cannot be copied: {0}")]
    Io(String),
    #[error("its run failed: {0}")]
    Run(String),
}

impl From<io::Error> for Ungradable {
    fn from(error: io::Error) -> Self {
        if zip::is_damage(&error) { Self::Damaged(error.to_string()) } else { Self::Io(io_reason(&error)) }
    }
}

impl From<ZipError> for Ungradable {
    fn from(error: ZipError) -> Self {
        match error {
            ZipError::Encrypted => Self::Encrypted,
            ZipError::Method(method) => Self::Compression(method.to_string()),
            ZipError::TooManyEntries(limit) => Self::TooManyFiles(limit),
            ZipError::Damaged(cause) => Self::Damaged(cause.to_string()),
        }
    }
}
