//! Telling the user's own runs from those of others, so that only the others need consent before they execute anything.
//!
//! Nothing in a run directory can show that by itself: whoever makes an archive chooses every byte, and unpacking makes the user the
//! owner of the files. So a run is signed with a random key that stays in the user's cache.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use nix::unistd::geteuid;
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;
use ticketcd_history::blob::to_hex;
use ticketcd_testbed::release::cache_directory;

type Key = [u8; 32];

/// Signs with the user's key, which is created on first use. `None` if the cache cannot be written.
pub(super) fn sign(content: &[u8]) -> Option<String> {
    let path = key_path()?;
    let key = read_key(&path).or_else(|| {
        // A run that starts at the same time may create it first, so the key that counts is the one in the file.
        let _ = create_key(&path);
        read_key(&path)
    })?;
    Some(keyed_hash(&key, content))
}

pub(super) fn verify(content: &[u8], signature: &str) -> bool {
    key_path().and_then(|path| read_key(&path)).is_some_and(|key| keyed_hash(&key, content) == signature)
}

/// The outer hash always has 64 bytes of input, so a length extension cannot produce another valid signature.
fn keyed_hash(key: &Key, content: &[u8]) -> String {
    to_hex(&Sha256::new().chain_update(key).chain_update(Sha256::digest(content)).finalize())
}

/// Several users may share one cache.
fn key_path() -> Option<PathBuf> {
    Some(cache_directory().ok()?.join(format!("signing-key-{}", geteuid())))
}

fn read_key(path: &Path) -> Option<Key> {
    fs::read(path).ok()?.try_into().ok()
}

fn create_key(path: &Path) -> io::Result<()> {
    let cache = path.parent().ok_or(io::ErrorKind::NotFound)?;
    fs::create_dir_all(cache)?;
    // Only its owner can read a temporary file.
    let mut file = NamedTempFile::new_in(cache)?;
    file.write_all(&rand::random::<Key>())?;
    file.persist_noclobber(path).map(drop).map_err(|failed| failed.error)
}
