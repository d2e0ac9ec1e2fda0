//! The content of files that is not synced yet, and what a power cut leaves of it.
//!
//! The kernel writes dirty pages back at any time and in any order, and a disk writes only single sectors atomically. So each sector has
//! any content that it had since the last sync. The length of a file is metadata: it is any length that the file had since then,
//! whichever sectors survive. A sector that was never written back reads as zeros, never as the data of another file.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;

use itertools::Itertools as _;
use nix::errno::Errno;
use nix::unistd::{Whence, lseek};
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt};

use super::SyncScope;

/// What a disk writes atomically.
const SECTOR_BYTES: u64 = 512;

/// What the kernel writes back at a time.
const PAGE_BYTES: u16 = 4096;

/// Beyond this much in one file, the oldest changes count as written back. It bounds the memory for a member that never syncs.
const UNSYNCED_BYTES_MAX: u64 = 128 << 20;

/// The shares of sectors that survive in no order, in percent. With none, only the length may survive.
const SURVIVING_PERCENT: [u32; 4] = [0, 10, 50, 90];

/// Changes of files since their last sync.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// By the numbers of the files. The order is fixed, so that a seed chooses the same for the same changes.
    files: BTreeMap<u64, DirtyFile>,
    /// How many changes there were so far.
    count: u64,
}

#[derive(Debug)]
struct DirtyFile {
    file: Arc<File>,
    /// The oldest first.
    changes: VecDeque<Change>,
    /// How much old content the changes hold.
    kept_bytes: u64,
}

/// How a file was before a change.
#[derive(Debug)]
struct Change {
    /// How many changes there were before this one.
    before: u64,
    length: u64,
    /// What the change wrote. It is empty at the new length where only that changed.
    written: Range<u64>,
    /// What was there from the start of `written` on. Zeros follow.
    content: Vec<u8>,
}

/// Which of the sectors that were written to a file survive.
#[derive(Clone, Copy, Debug)]
enum Survivors {
    /// This many, in the order in which they were written.
    First(usize),
    /// Each with this probability.
    Percent(u32),
}

impl Contents {
    /// Keeps what a write to the file with this number is about to replace.
    pub(super) fn before_write(&mut self, number: u64, file: &Arc<File>, written: Range<u64>) -> io::Result<()> {
        let length = file.metadata()?.len();
        let content = read(file, written.start..written.end.min(length))?;
        self.keep(number, file, Change { before: self.count, length, written, content });
        Ok(())
    }

    /// Keeps the length of the file, and what a new one cuts off.
    pub(super) fn before_resize(&mut self, number: u64, file: &Arc<File>, new_length: u64) -> io::Result<()> {
        let length = file.metadata()?.len();
        // A log of etcd is 64 MB of zeros at first, and each restart truncates it.
        let mut content = read(file, new_length..end_of_data(file, new_length).unwrap_or(length).min(length))?;
        content.truncate(without_trailing_zeros(&content));
        content.shrink_to_fit();
        self.keep(number, file, Change { before: self.count, length, written: new_length..new_length, content });
        Ok(())
    }

    fn keep(&mut self, number: u64, file: &Arc<File>, change: Change) {
        let clean = || DirtyFile { file: Arc::clone(file), changes: VecDeque::new(), kept_bytes: 0 };
        let dirty = self.files.entry(number).or_insert_with(clean);
        dirty.kept_bytes += change.content.len() as u64;
        dirty.changes.push_back(change);
        while dirty.kept_bytes > UNSYNCED_BYTES_MAX {
            dirty.forget_oldest();
        }
        self.count += 1;
    }

    /// How many changes there were so far.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Whether a sync of the file with this number, after the first `count` changes, must write metadata through the journal.
    pub(super) fn needs_journal(&self, number: u64, count: u64, scope: SyncScope) -> bool {
        let mut changes = self.files.get(&number).into_iter().flat_map(|dirty| &dirty.changes).filter(|change| change.before < count);
        // `fsync` covers the time of the last write, too.
        changes.any(|change| scope == SyncScope::All || change.allocates())
    }

    /// The first `count` changes are synced, as far as they are of the file with this number.
    pub(super) fn synced(&mut self, number: u64, count: u64) {
        let Some(dirty) = self.files.get_mut(&number) else { return };
        while dirty.changes.front().is_some_and(|change| change.before < count) {
            dirty.forget_oldest();
        }
        if dirty.changes.is_empty() {
            self.files.remove(&number);
        }
    }

    /// Forgets the files that no power cut can bring back.
    pub(super) fn forget_removed(&mut self) {
        self.files.retain(|_, dirty| !dirty.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0));
    }

    /// Everything is on the disk.
    pub(super) fn write_back(&mut self) {
        self.files.clear();
    }

    /// Takes all changes back; returns how many bytes they had written.
    pub(super) fn lose_all(&mut self) -> io::Result<u64> {
        std::mem::take(&mut self.files).into_values().map(|mut dirty| undo_all(&dirty.file, dirty.changes.make_contiguous())).sum()
    }

    /// Takes a random part of the changes back; returns how many written bytes are lost.
    pub(super) fn lose_some(&mut self, random: &mut impl Rng) -> io::Result<u64> {
        std::mem::take(&mut self.files).into_values().map(|mut dirty| tear(&dirty.file, dirty.changes.make_contiguous(), random)).sum()
    }
}

impl DirtyFile {
    fn forget_oldest(&mut self) {
        self.kept_bytes -= self.changes.pop_front().map_or(0, |change| change.content.len() as u64);
    }
}

impl Change {
    fn is_truncation(&self) -> bool {
        self.written.is_empty() && self.written.start < self.length
    }

    /// Whether it may have changed the length or the blocks of the file. A page of zeros counts as one that was never written.
    fn allocates(&self) -> bool {
        let Range { start, end } = self.written;
        let first_page = to_usize(start.next_multiple_of(PAGE_BYTES.into()) - start).ok().and_then(|offset| self.content.get(offset..));
        let is_unwritten = |page: &[u8]| without_trailing_zeros(page) == 0;
        start == end || end > self.length || first_page.unwrap_or_default().chunks(PAGE_BYTES.into()).any(is_unwritten)
    }

    /// What it wrote, sector by sector.
    fn sectors(&self) -> impl DoubleEndedIterator<Item = Range<u64>> {
        let Range { start, end } = self.written;
        let numbers = start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES);
        numbers.map(move |number| start.max(number * SECTOR_BYTES)..end.min((number + 1) * SECTOR_BYTES)).filter(|part| !part.is_empty())
    }

    /// Puts back what was in a part of what it wrote.
    fn undo_part(&self, file: &File, part: &Range<u64>) -> io::Result<()> {
        let mut old = vec![0; to_usize(part.end - part.start)?];
        let kept = self.content.get(to_usize(part.start - self.written.start)?..).unwrap_or_default();
        let known = kept.len().min(old.len());
        old[..known].copy_from_slice(&kept[..known]);
        file.write_all_at(&old, part.start)
    }

    /// A length that the file has on the disk while this change is not complete there. An append grows it page by page.
    fn sample_length(&self, random: &mut impl Rng) -> u64 {
        let pages = self.appended_pages();
        if pages.is_empty() || random.random_ratio(1, 4) { self.length } else { random.random_range(pages) * u64::from(PAGE_BYTES) }
    }

    /// The numbers of the pages that begin inside what it appended.
    fn appended_pages(&self) -> Range<u64> {
        let end = if self.written.is_empty() { 0 } else { self.written.end };
        self.length / u64::from(PAGE_BYTES) + 1..end.div_ceil(PAGE_BYTES.into())
    }
}

impl Survivors {
    fn sample(sectors: usize, random: &mut impl Rng) -> Self {
        if random.random_bool(0.5) {
            Self::First(random.random_range(0..=sectors))
        } else {
            Self::Percent(SURVIVING_PERCENT[random.random_range(0..SURVIVING_PERCENT.len())])
        }
    }

    fn includes(self, position: usize, random: &mut impl Rng) -> bool {
        match self {
            Self::First(count) => position < count,
            Self::Percent(percent) => random.random_ratio(percent, 100),
        }
    }
}

/// Takes changes back, the last one first; returns how many bytes they had written.
fn undo_all(file: &File, changes: &[Change]) -> io::Result<u64> {
    for change in changes.iter().rev() {
        file.set_len(change.length)?;
        file.write_all_at(&change.content, change.written.start)?;
    }
    Ok(changes.iter().map(|change| change.written.end - change.written.start).sum())
}

/// Leaves a random length and random sectors of a file's changes; returns how many written bytes are lost.
///
/// A truncation frees blocks, and later writes go to new ones. So nothing that follows a lost truncation survives, and nothing that
/// a surviving one has cut off comes back.
fn tear(file: &File, changes: &[Change], random: &mut impl Rng) -> io::Result<u64> {
    // The journal has the lengths that the changes before this one set.
    let journaled = sample_journaled(changes, random);
    let length = match changes.get(journaled) {
        Some(change) => change.sample_length(random),
        None => file.metadata()?.len(),
    };
    let first = changes[..journaled].iter().rposition(Change::is_truncation).map_or(0, |truncation| truncation + 1);
    let end = changes[journaled..].iter().position(Change::is_truncation).map_or(changes.len(), |truncation| journaled + truncation);
    let lost_bytes = undo_all(file, &changes[end..])? + undo_sectors(file, &changes[first..end], length, random)?;
    file.set_len(length)?;
    Ok(lost_bytes)
}

/// How many changes have their lengths in the journal.
///
/// A file that ends in the middle of a write is the hardest to recover from, and few small appends cross a page. So those that do are
/// chosen more often than their share.
fn sample_journaled(changes: &[Change], random: &mut impl Rng) -> usize {
    let divisible = changes.iter().positions(|change| !change.appended_pages().is_empty()).collect_vec();
    match divisible.choose(random) {
        Some(position) if random.random_ratio(1, 3) => *position,
        _ if random.random_bool(0.5) => changes.len(),
        _ => random.random_range(0..=changes.len()),
    }
}

/// Takes random sectors of changes back, and all beyond `length`; returns how many written bytes are lost.
fn undo_sectors(file: &File, changes: &[Change], length: u64, random: &mut impl Rng) -> io::Result<u64> {
    let mut position = changes.iter().flat_map(Change::sectors).count();
    let survivors = Survivors::sample(position, random);
    // A sector that was written back has every earlier write to it, too.
    let mut written_back = HashSet::new();
    let mut lost_bytes = 0;
    for change in changes.iter().rev() {
        for part in change.sectors().rev() {
            position -= 1;
            let sector = part.start / SECTOR_BYTES;
            if survivors.includes(position, random) {
                written_back.insert(sector);
            }
            if written_back.contains(&sector) {
                lost_bytes += part.end.saturating_sub(length.max(part.start));
            } else {
                change.undo_part(file, &part)?;
                lost_bytes += part.end - part.start;
            }
        }
    }
    Ok(lost_bytes)
}

fn read(file: &File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut content = vec![0; to_usize(range.end.saturating_sub(range.start))?];
    file.read_exact_at(&mut content, range.start)?;
    Ok(content)
}

/// The offset from which a file has only holes, or `from` if that is later.
fn end_of_data(file: &File, from: u64) -> nix::Result<u64> {
    let mut end = from.cast_signed();
    loop {
        match lseek(file, end, Whence::SeekData) {
            Ok(data) => end = lseek(file, data, Whence::SeekHole)?,
            Err(Errno::ENXIO) => return Ok(end.cast_unsigned()),
            Err(error) => return Err(error),
        }
    }
}

/// The length of content without the sectors of zeros at its end. Whole sectors compare fast in a development build, too.
fn without_trailing_zeros(content: &[u8]) -> usize {
    const ZEROS: [u8; 512] = [0; 512];
    let last = content.chunks(ZEROS.len()).rposition(|sector| sector != &ZEROS[..sector.len()]);
    last.map_or(0, |last| content.len().min((last + 1) * ZEROS.len()))
}

fn to_usize(bytes: u64) -> io::Result<usize> {
    usize::try_from(bytes).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ticketcd_base::settings::streams::stream;

    use super::*;

    const SECTOR: usize = 512;

    /// One file and its unsynced changes.
    struct Bench {
        file: Arc<File>,
        contents: Contents,
    }

    impl Bench {
        fn new(content: &[u8]) -> Self {
            let file = tempfile::tempfile().unwrap();
            file.write_all_at(content, 0).unwrap();
            Self { file: Arc::new(file), contents: Contents::default() }
        }

        fn write(&mut self, offset: usize, bytes: &[u8]) {
            self.contents.before_write(1, &self.file, offset as u64..(offset + bytes.len()) as u64).unwrap();
            self.file.write_all_at(bytes, offset as u64).unwrap();
        }

        fn resize(&mut self, length: usize) {
            self.contents.before_resize(1, &self.file, length as u64).unwrap();
            self.file.set_len(length as u64).unwrap();
        }

        fn content(&self) -> Vec<u8> {
            read(&self.file, 0..self.file.metadata().unwrap().len()).unwrap()
        }
    }

    /// What a cut leaves of a file with this seed, and the bytes that it reports as lost.
    fn cut(seed: u64, synced: &[u8], change: &impl Fn(&mut Bench)) -> (Vec<u8>, u64) {
        let mut bench = Bench::new(synced);
        change(&mut bench);
        let lost_bytes = bench.contents.lose_some(&mut stream(seed, "test", 0)).unwrap();
        (bench.content(), lost_bytes)
    }

    /// All that cuts leave of a file, with a letter for each sector: `0` for zeros.
    fn outcomes(synced: &[u8], change: impl Fn(&mut Bench)) -> BTreeSet<String> {
        let letter = |sector: &[u8]| {
            assert!(sector.iter().all(|byte| *byte == sector[0]), "a sector is torn");
            if sector[0] == 0 { '0' } else { char::from(sector[0]) }
        };
        (0..500).map(|seed| cut(seed, synced, &change).0.chunks(SECTOR).map(letter).collect()).collect()
    }

    fn set(outcomes: &[&str]) -> BTreeSet<String> {
        outcomes.iter().map(|outcome| (*outcome).to_owned()).collect()
    }

    #[test]
    fn only_what_was_synced_is_left_when_all_is_lost() {
        let mut bench = Bench::new(b"a\0\0defgh");
        bench.write(1, b"BC");
        let synced = bench.contents.count();
        // While that is being synced, there is more.
        bench.write(0, b"AB");
        bench.write(6, b"GHIJ");
        bench.contents.synced(1, synced);
        bench.resize(3);
        assert_eq!(bench.content(), b"ABC");
        assert_eq!(bench.contents.lose_all().unwrap(), 6);
        assert_eq!(bench.content(), b"aBCdefgh");
        assert_eq!(bench.contents.lose_all().unwrap(), 0, "it is lost once");
    }

    #[test]
    fn each_sector_has_any_content_that_it_had_since_the_sync() {
        let left = outcomes(&[b'a'; 3 * SECTOR], |bench| {
            bench.write(0, &[b'b'; 2 * SECTOR]);
            bench.write(SECTOR, &[b'c'; SECTOR]);
        });
        assert_eq!(left, set(&["aaa", "aba", "aca", "baa", "bba", "bca"]));
    }

    #[test]
    fn a_later_write_to_a_sector_never_survives_without_an_earlier_one() {
        let append_twice = |bench: &mut Bench| {
            bench.write(1, b"b");
            bench.write(2, b"c");
        };
        let left: BTreeSet<_> = (0..200).map(|seed| cut(seed, b"a\0\0", &append_twice)).collect();
        assert_eq!(left, BTreeSet::from([(b"a\0\0".to_vec(), 2), (b"ab\0".to_vec(), 1), (b"abc".to_vec(), 0)]));
    }

    #[test]
    fn an_append_leaves_the_old_length_or_zeros_or_its_data() {
        assert_eq!(outcomes(&[b'a'; SECTOR], |bench| bench.write(SECTOR, &[b'b'; SECTOR])), set(&["a", "a0", "ab"]));
    }

    #[test]
    fn a_long_append_may_end_at_any_page() {
        let left = outcomes(&[b'a'; SECTOR], |bench| bench.write(SECTOR, &[b'b'; 19 * SECTOR]));
        assert_eq!(left.iter().map(String::len).collect::<BTreeSet<_>>(), BTreeSet::from([1, 8, 16, 20]));
    }

    /// As in a WAL that was repaired, and so has no preallocated space left.
    #[test]
    fn many_small_appends_often_end_inside_the_one_that_crosses_a_page() {
        let append = |bench: &mut Bench| (1..50).for_each(|record| bench.write(record * 100, &[b'b'; 100]));
        let inside = (0..200).filter(|seed| cut(*seed, &[b'a'; 100], &append).0.len() == usize::from(PAGE_BYTES)).count();
        assert!((30..80).contains(&inside), "{inside} of 200");
    }

    /// As etcd clears the end of its log when it starts.
    #[test]
    fn what_a_truncation_cut_off_never_mixes_with_later_writes() {
        let left = outcomes(&[b'a'; 3 * SECTOR], |bench| {
            bench.resize(SECTOR);
            bench.resize(3 * SECTOR);
            bench.write(SECTOR, &[b'b'; 2 * SECTOR]);
        });
        assert_eq!(left, set(&["aaa", "a", "a00", "ab0", "a0b", "abb"]));
    }

    #[test]
    fn only_an_overwrite_is_synced_without_the_journal() {
        let needs_journal = |offset, length, scope| {
            let mut bench = Bench::new(&[[b'a'; 100].as_slice(), &[0; 8_092]].concat());
            bench.write(offset, &vec![b'b'; length]);
            bench.contents.needs_journal(1, bench.contents.count(), scope)
        };
        assert!(!needs_journal(0, 4_096, SyncScope::Data) && !needs_journal(100, 100, SyncScope::Data));
        assert!(needs_journal(100, 4_000, SyncScope::Data), "it begins a new block");
        assert!(needs_journal(8_100, 100, SyncScope::Data), "it grows the file");
        assert!(needs_journal(0, 1, SyncScope::All));
    }

    #[test]
    fn a_seed_fixes_what_is_left() {
        let write = |bench: &mut Bench| bench.write(0, &[b'b'; 64 * SECTOR]);
        let left = || (0..10).map(|seed| cut(seed, &[b'a'; 64 * SECTOR], &write)).collect::<Vec<_>>();
        assert_eq!(left(), left());
    }
}
