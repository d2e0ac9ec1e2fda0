//! Keeps bytes in a temporary file instead of in memory, so that the size and length of a run are limited by the disk.
//!
//! The process has one such file, which works like a heap: the space of a dropped [`Block`] is reused. The file has no name, so it
//! disappears however the process ends. If it cannot be written, blocks stay in memory, because a verdict may still be possible.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

use zstd::zstd_safe::{CCtx, DCtx, compress_bound};

/// Negative levels only remove repetitions, which costs less than writing them.
const COMPRESSION_LEVEL: i32 = -1;
/// The file leaves this much of its disk free, for etcd and the reports.
const RESERVE_BYTES: u128 = 256 << 20;
/// The free space is looked up whenever the file has grown by this much.
const GROWTH_BYTES: u64 = 16 << 20;

static FILE: LazyLock<Option<SpillFile>> = LazyLock::new(|| tempfile::tempfile().ok().map(SpillFile::new));

thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// Bytes that were moved out of memory.
pub struct Block(Place);

enum Place {
    File { file: &'static SpillFile, offset: u64, compressed_bytes: u32, bytes: u32 },
    Memory(Box<[u8]>),
}

impl Block {
    pub fn new(bytes: &[u8]) -> Self {
        Self::in_file(FILE.as_ref(), bytes)
    }

    fn in_file(file: Option<&'static SpillFile>, bytes: &[u8]) -> Self {
        file.and_then(|file| file.write(bytes)).unwrap_or_else(|| Self(Place::Memory(bytes.into())))
    }

    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Place::File { bytes, .. } => *bytes as usize,
            Place::Memory(bytes) => bytes.len(),
        }
    }

    /// Returns a copy of the bytes.
    ///
    /// # Panics
    /// If the disk fails to return what was written.
    pub fn read(&self) -> Vec<u8> {
        match &self.0 {
            Place::File { file, offset, compressed_bytes, .. } => {
                let (mut compressed, mut bytes) = (vec![0; *compressed_bytes as usize], Vec::with_capacity(self.len()));
                file.file.read_exact_at(&mut compressed, *offset).expect("cannot read the temporary file");
                DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(&mut bytes, &compressed)).expect("the temporary file is damaged");
                bytes
            }
            Place::Memory(bytes) => bytes.to_vec(),
        }
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        if let Place::File { file, offset, compressed_bytes, .. } = self.0 {
            file.free(offset, slot_bytes(compressed_bytes));
        }
    }
}

struct SpillFile {
    file: File,
    space: Mutex<Space>,
}

#[derive(Default)]
struct Space {
    blocks: u64,
    end: u64,
    /// The disk is known to have room up to this offset.
    room_until: u64,
    /// The offsets of unused slots, by their size.
    unused: BTreeMap<u64, Vec<u64>>,
}

impl SpillFile {
    fn new(file: File) -> Self {
        Self { file, space: Mutex::default() }
    }

    fn space(&self) -> MutexGuard<'_, Space> {
        self.space.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&'static self, content: &[u8]) -> Option<Block> {
        let mut compressed = Vec::with_capacity(compress_bound(content.len()));
        COMPRESSOR.with_borrow_mut(|zstd| zstd.compress(&mut compressed, content, COMPRESSION_LEVEL)).ok()?;
        let (bytes, compressed_bytes) = (content.len().try_into().ok()?, compressed.len().try_into().ok()?);
        let offset = self.allocate(slot_bytes(compressed_bytes))?;
        // Created before the write, so that a failure frees the slot.
        let block = Block(Place::File { file: self, offset, compressed_bytes, bytes });
        self.file.write_all_at(&compressed, offset).is_ok().then_some(block)
    }

    fn allocate(&self, bytes: u64) -> Option<u64> {
        let mut space = self.space();
        let offset = space.unused.get_mut(&bytes).and_then(Vec::pop).unwrap_or(space.end);
        if offset + bytes > space.room_until {
            let disk = nix::sys::statvfs::fstatvfs(&self.file).ok()?;
            if u128::from(disk.blocks_available()) * u128::from(disk.fragment_size()) < RESERVE_BYTES + u128::from(bytes) {
                return None;
            }
            space.room_until = offset + bytes + GROWTH_BYTES;
        }
        space.end = space.end.max(offset + bytes);
        space.blocks += 1;
        Some(offset)
    }

    fn free(&self, offset: u64, bytes: u64) {
        let mut space = self.space();
        space.unused.entry(bytes).or_default().push(offset);
        space.blocks -= 1;
        if space.blocks == 0 && space.end > GROWTH_BYTES && self.file.set_len(0).is_ok() {
            *space = Space::default();
        }
    }
}

/// Rounds a size up by at most a quarter, so that blocks of similar sizes can reuse each other's slots.
fn slot_bytes(bytes: u32) -> u64 {
    let bytes = u64::from(bytes);
    bytes.next_multiple_of(bytes.next_power_of_two().div_ceil(8))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaked(file: File) -> &'static SpillFile {
        Box::leak(Box::new(SpillFile::new(file)))
    }

    #[test]
    fn blocks_keep_their_bytes_while_the_space_of_others_is_reused() {
        let file = leaked(tempfile::tempfile().unwrap());
        let content = |number: u32| blake3::hash(&number.to_le_bytes()).as_bytes().repeat(number as usize % 7);
        let mut blocks = BTreeMap::new();
        for number in 0..2_000 {
            if let Some((number, block)) = blocks.insert(number % 10, (number, Block::in_file(Some(file), &content(number)))) {
                assert_eq!(block.read(), content(number));
            }
        }
        assert!((1..2_000).contains(&file.file.metadata().unwrap().len()));
    }

    #[test]
    fn bytes_stay_in_memory_if_the_file_cannot_be_written() {
        let named = tempfile::NamedTempFile::new().unwrap();
        for file in [None, Some(leaked(File::open(named.path()).unwrap()))] {
            assert_eq!(Block::in_file(file, b"evidence").read(), b"evidence");
        }
    }
}
