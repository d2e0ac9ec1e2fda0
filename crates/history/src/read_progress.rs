//! How far a history file has been read. The checks open their own readers, sometimes several, so a display follows the file by its path.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

static FOLLOWED: Mutex<Vec<Weak<ReadProgress>>> = Mutex::new(Vec::new());

/// The position of whichever reader has last read from a history file.
#[derive(Debug)]
pub struct ReadProgress {
    path: PathBuf,
    bytes_left: AtomicU64,
}

impl ReadProgress {
    /// Follows the readers that are opened on this path from now on, until the result is dropped.
    pub fn follow(path: &Path) -> Arc<Self> {
        let progress = Arc::new(Self { path: path.to_owned(), bytes_left: AtomicU64::new(u64::MAX) });
        let mut followed = FOLLOWED.lock().unwrap_or_else(PoisonError::into_inner);
        followed.retain(|other| other.strong_count() > 0);
        followed.push(Arc::downgrade(&progress));
        progress
    }

    /// The share of the file that has been read, from 0 to 1.
    pub fn share(&self) -> f64 {
        let length = self.path.metadata().map_or(0, |metadata| metadata.len());
        length.saturating_sub(self.bytes_left.load(Ordering::Relaxed)) as f64 / length.max(1) as f64
    }

    pub(crate) fn of(path: &Path) -> Option<Arc<Self>> {
        FOLLOWED.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade).find(|progress| progress.path == path)
    }

    pub(crate) fn set_left(&self, bytes: u64) {
        self.bytes_left.store(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reader::HistoryReader;

    #[test]
    fn the_share_follows_a_reader_of_the_file() {
        let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/format-5/run/../run/history.zst"));
        let progress = ReadProgress::follow(path);
        let before = progress.share();
        HistoryReader::open(path).unwrap().for_each(drop);
        assert_eq!((before, progress.share()), (0.0, 1.0));
    }
}
