//! Why a recorded run cannot be repeated on this machine.

use std::io;
use std::path::PathBuf;

use ticketcd_history::io_reason;
use ticketcd_history::run_file::RunFileError;
use ticketcd_shop::dataset::listing::ListingError;
use ticketcd_testbed::release::ReleaseError;

use crate::scenario::ScenarioError;

#[derive(Debug, thiserror::Error)]
pub enum InputError {
    #[error(transparent)]
    Unreadable(#[from] RunFileError),
    #[error("{}: {error}", path.display())]
    Malformed { path: PathBuf, error: serde_json::Error },
    #[error(transparent)]
    Scenario(#[from] ScenarioError),
    #[error(
        "the run needs {}, which {} neither on this machine nor saved with the run; get what is missing from whoever made the run, and \
         copy {} to the current directory",
        files.join(" and "),
        if files.len() == 1 { "is" } else { "are" },
        if files.len() == 1 { "the file" } else { "the files" }
    )]
    MissingFiles { files: Vec<String> },
    #[error("{} was changed after the run, because its SHA-256 is not the recorded one; get an intact copy of the run", path.display())]
    ChangedCopy { path: PathBuf },
    #[error("the run's copy of its catalogue is missing; use `ticketcd run {}/scenario.toml` with --catalogue and --seed", directory.display())]
    NoCatalogue { directory: PathBuf },
    #[error("cannot use the catalogue {}: {error}", path.display())]
    Catalogue { path: PathBuf, error: ListingError },
    #[error("cannot copy a saved file to {}: {}", path.display(), io_reason(error))]
    Unwritable { path: PathBuf, error: io::Error },
    #[error("the run used the etcd binary {path}, which is not on this machine, and does not record its version")]
    UnknownEtcd { path: String },
    #[error("etcd {name} is not available: {error}")]
    NoEtcd { name: String, error: Box<ReleaseError> },
    #[error("--etcd does not apply, because the run used an existing cluster or an image")]
    NoBinaryToReplace,
    #[error("--etcd would replace the different builds that its runs compare; repeat one variant at a time, as MATRIX/VARIANT")]
    SeveralBuilds,
    #[error(transparent)]
    Cache(Box<ReleaseError>),
}
