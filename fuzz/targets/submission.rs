//! A zip that `grade` unpacks: its directory, the encoding of its names, nested zips, and the scripts in it. No script is run.
//!
//! The CRCs of stored entries are corrected, so that a mutation reaches the files and the zips within.
#![no_main]

use std::fs::{self, File};
use std::path::{Component, PathBuf};
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ticketcd_fuzz::{memory_directory, write};

/// These modules are private to the command line.
#[path = "../../src/cli/grade"]
#[allow(dead_code, reason = "the command uses more of them")]
mod grade {
    mod encoding;
    mod listing;
    mod script;
    mod ungradable;
    mod unpack;

    /// What `grade` does with a student's zip before it runs a script. Returns the files that were written.
    pub fn prepare(zip: std::fs::File, folder: &std::path::Path) -> Result<Vec<std::path::PathBuf>, impl std::error::Error> {
        let files = unpack::Unpacker::default().unpack(&listing::of_zip(zip)?, folder)?;
        for script in files.iter().filter_map(|path| script::Script::at(path)) {
            script.repair()?;
            drop(script.command());
        }
        Ok::<_, ungradable::Ungradable>(files)
    }
}

static DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| memory_directory().keep());

fuzz_target!(|input: &[u8]| {
    let zip = DIRECTORY.join("export.zip");
    let folder = DIRECTORY.join("class/submission");
    write(&zip, &with_crcs(input));
    match grade::prepare(File::open(&zip).expect("a file in memory"), &folder) {
        Ok(files) => {
            for file in files {
                let relative = file.strip_prefix(&folder).expect("a file in its folder");
                assert!(relative.components().all(|part| matches!(part, Component::Normal(_))), "{relative:?}");
                assert!(fs::symlink_metadata(&file).is_ok_and(|metadata| metadata.is_file()), "{relative:?}");
            }
        }
        Err(ungradable) => assert!(!ungradable.to_string().is_empty()),
    }
    if folder.exists() {
        fs::remove_dir_all(&folder).expect("a directory in memory");
        fs::remove_dir(DIRECTORY.join("class")).expect("nothing was written beside the folder");
    }
});

/// Corrects the CRC of each stored entry in the central directory, the only place where it is read.
fn with_crcs(input: &[u8]) -> Vec<u8> {
    const CRC_AT: usize = 16;
    let mut corrected = input.to_vec();
    let Ok(zip) = rawzip::ZipArchive::from_slice(input) else { return corrected };
    let mut records = zip.entries();
    while let Ok(Some(record)) = records.next_entry() {
        let is_stored = record.compression_method() == rawzip::CompressionMethod::STORE;
        let Some(entry) = zip.get_entry(record.wayfinder()).ok().filter(|_| is_stored) else { continue };
        let position = record.central_directory_offset() as usize + CRC_AT;
        if let Some(crc) = corrected.get_mut(position..position + 4) {
            crc.copy_from_slice(&rawzip::crc32(entry.data()).to_le_bytes());
        }
    }
    corrected
}
