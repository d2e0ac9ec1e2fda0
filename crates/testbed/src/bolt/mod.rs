//! Reads a file of bbolt, etcd's storage engine: buckets of keys and values, each a B+tree of pages.
//!
//! The file may be cut off or damaged anywhere, which crashes bbolt itself with a segmentation fault. So it is not mapped, and every
//! position in it is checked.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

const MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();
/// A page begins with its id (8 bytes), its kind (2), its number of elements (2) and the number of pages that continue it (4).
const HEADER_BYTES: usize = 16;
const KIND_AT: usize = 8;
const BRANCH: u64 = 1;
const LEAF: u64 = 2;
const ELEMENT_BYTES: usize = 16;
/// A bucket's value begins with its root page (8 bytes) and a counter (8). Where the root is 0, the bucket's only page follows.
const BUCKET_BYTES: usize = 16;
/// The fields of a meta page, which its checksum follows.
const META_BYTES: usize = 56;
/// The page sizes of the machines that etcd runs on.
const PAGE_SIZES: [u64; 5] = [4096, 8192, 16384, 32768, 65536];
/// A page with its continuations holds a few values, of which etcd recommends none above 10 MiB.
const NODE_BYTES_MAX: u64 = 512 << 20;

const MALFORMED: BoltError = BoltError::Damaged("a page of the database is malformed");

#[derive(Debug, thiserror::Error)]
pub(crate) enum BoltError {
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    #[error("the database has {found} of {expected} bytes")]
    Incomplete { found: u64, expected: u64 },
    #[error("{0}")]
    Damaged(&'static str),
}

/// Whether a file that begins with these bytes is a database.
pub(crate) fn is_database(beginning: &[u8]) -> bool {
    beginning.get(HEADER_BYTES..HEADER_BYTES + MAGIC.len()) == Some(&MAGIC)
}

/// What a transaction left. There are two of them at the beginning of the file, written in turn.
#[derive(Clone, Copy)]
struct Meta {
    page_bytes: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

impl Meta {
    fn at(file: &File, position: u64) -> Option<Self> {
        let mut page = [0; HEADER_BYTES + META_BYTES + 8];
        file.read_exact_at(&mut page, position).ok()?;
        let field = |at, bytes| number(&page, HEADER_BYTES + at, bytes).ok();
        let meta = Self { page_bytes: field(8, 4)?, root: field(16, 8)?, pages: field(40, 8)?, transaction: field(48, 8)? };
        let is_intact = field(META_BYTES, 8)? == fnv1a(&page[HEADER_BYTES..HEADER_BYTES + META_BYTES]);
        (is_database(&page) && is_intact && PAGE_SIZES.contains(&meta.page_bytes)).then_some(meta)
    }
}

/// Where the first page of a bucket is in the file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bucket {
    position: u64,
    /// Its length, where it is part of another page.
    inline_bytes: Option<u64>,
}

impl Bucket {
    /// Where to write what in a file, so that the bucket is empty: its first page becomes a leaf without elements.
    pub(crate) fn emptying(self) -> (u64, &'static [u8]) {
        (self.position + KIND_AT as u64, &[2, 0, 0, 0])
    }
}

pub(crate) struct Entry<'page> {
    pub(crate) key: &'page [u8],
    pub(crate) value: &'page [u8],
    /// Where the value is in the file.
    pub(crate) position: u64,
}

/// A database at its last transaction.
pub(crate) struct Bolt<'file> {
    file: &'file File,
    meta: Meta,
}

impl<'file> Bolt<'file> {
    pub(crate) fn open(file: &'file File) -> Result<Self, BoltError> {
        let found = file.metadata()?.len();
        let first = Meta::at(file, 0);
        let second = PAGE_SIZES.into_iter().find_map(|position| Meta::at(file, position).filter(|meta| meta.page_bytes == position));
        let newest = first.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        let bolt = Self { file, meta: newest.ok_or(BoltError::Damaged("the header of the database is incomplete or invalid"))? };
        if found < bolt.bytes() { Err(BoltError::Incomplete { found, expected: bolt.bytes() }) } else { Ok(bolt) }
    }

    /// The size of the database. Its file may be longer.
    pub(crate) fn bytes(&self) -> u64 {
        self.meta.pages.saturating_mul(self.meta.page_bytes)
    }

    /// The buckets at the top, by their names.
    pub(crate) fn buckets(&self) -> Result<BTreeMap<Vec<u8>, Bucket>, BoltError> {
        let mut buckets = BTreeMap::new();
        self.visit::<BoltError>(self.page(self.meta.root)?, |entry| {
            let inline_bytes = entry.value.len().checked_sub(BUCKET_BYTES).ok_or(MALFORMED)?;
            let bucket = match number(entry.value, 0, 8)? {
                0 => Bucket { position: entry.position + BUCKET_BYTES as u64, inline_bytes: Some(inline_bytes as u64) },
                root => self.page(root)?,
            };
            buckets.insert(entry.key.to_vec(), bucket);
            Ok(())
        })?;
        Ok(buckets)
    }

    /// Shows every entry of a bucket to `visit`, in the order of their keys.
    pub(crate) fn visit<E: From<BoltError>>(&self, bucket: Bucket, mut visit: impl FnMut(Entry<'_>) -> Result<(), E>) -> Result<(), E> {
        let mut open = vec![bucket];
        // No tree has more than the database: this ends a circle.
        let mut bytes_left = self.bytes();
        while let Some(node) = open.pop() {
            let page = self.read(node)?;
            bytes_left = bytes_left.checked_sub(page.len() as u64).ok_or(MALFORMED)?;
            let elements = (0..index(&page, KIND_AT + 2, 2)?).map(|element| HEADER_BYTES + element * ELEMENT_BYTES);
            match number(&page, KIND_AT, 2)? {
                BRANCH if open.len() as u64 <= self.meta.pages => {
                    for element in elements.rev() {
                        open.push(self.page(number(&page, element + 8, 8)?)?);
                    }
                }
                LEAF => {
                    let mut end = node.position;
                    for element in elements {
                        let entry = entry(&page, node.position, element)?;
                        // If entries could overlap, one page could hold gigabytes of them.
                        if entry.position - (entry.key.len() as u64) < end {
                            return Err(MALFORMED.into());
                        }
                        end = entry.position + entry.value.len() as u64;
                        visit(entry)?;
                    }
                }
                _ => return Err(MALFORMED.into()),
            }
        }
        Ok(())
    }

    fn page(&self, id: u64) -> Result<Bucket, BoltError> {
        if id >= self.meta.pages {
            return Err(MALFORMED);
        }
        Ok(Bucket { position: id * self.meta.page_bytes, inline_bytes: None })
    }

    /// A page with those that continue it.
    fn read(&self, node: Bucket) -> Result<Vec<u8>, BoltError> {
        let Some(bytes) = node.inline_bytes else {
            let first = self.read_at(node.position, self.meta.page_bytes)?;
            return match number(&first, KIND_AT + 4, 4)? {
                _ if number(&first, 0, 8)? != node.position / self.meta.page_bytes => Err(MALFORMED),
                0 => Ok(first),
                further => self.read_at(node.position, (further + 1) * self.meta.page_bytes),
            };
        };
        self.read_at(node.position, bytes)
    }

    fn read_at(&self, position: u64, bytes: u64) -> Result<Vec<u8>, BoltError> {
        if bytes > NODE_BYTES_MAX || position + bytes > self.bytes() {
            return Err(MALFORMED);
        }
        let mut read = vec![0; usize::try_from(bytes).map_err(|_| MALFORMED)?];
        self.file.read_exact_at(&mut read, position)?;
        Ok(read)
    }
}

/// An element of a leaf has flags, the distance to its key, and the lengths of key and value, which follow each other: 4 bytes each.
fn entry(page: &[u8], page_position: u64, element: usize) -> Result<Entry<'_>, BoltError> {
    let key = element + index(page, element + 4, 4)?;
    let value = key + index(page, element + 8, 4)?;
    let end = value + index(page, element + 12, 4)?;
    let part = |range| page.get(range).ok_or(MALFORMED);
    Ok(Entry { key: part(key..value)?, value: part(value..end)?, position: page_position + value as u64 })
}

/// A little-endian number of up to eight bytes.
fn number(page: &[u8], at: usize, bytes: usize) -> Result<u64, BoltError> {
    let mut number = [0; 8];
    number[..bytes].copy_from_slice(page.get(at..at + bytes).ok_or(MALFORMED)?);
    Ok(u64::from_le_bytes(number))
}

fn index(page: &[u8], at: usize, bytes: usize) -> Result<usize, BoltError> {
    usize::try_from(number(page, at, bytes)?).map_err(|_| MALFORMED)
}

pub(crate) fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
