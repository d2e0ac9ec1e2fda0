//! etcd's release archive: a tar file for Linux or a zip file for macOS, and a file of checksums beside it.

use std::env::consts::{ARCH, OS};
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use tokio_util::sync::CancellationToken;

use super::Version;
use super::binary::sha256;
use super::cache::TOOLS;
use super::download::Server;
use super::error::FetchError;
use super::zip::{self, ZipError};

/// For programs that look names up by themselves: a silent name server holds nobody up for long.
pub(super) const RESOLVER_OPTIONS: &str = "timeout:3 attempts:1";
/// Larger than any archive or binary of etcd.
pub(super) const BYTES_MAX: u64 = 300 * 1024 * 1024;
const CHECKSUMS_BYTES_MAX: u64 = 1024 * 1024;
/// Pinned checksums, in the form of `SHA256SUMS`. Any other archive is verified by the checksum of its source alone.
const KNOWN_ARCHIVES: &str = include_str!("archives.sha256");

/// Downloads a version into `directory`, and returns one of its programs: `etcd`, or a tool. The others are beside it.
pub(super) fn fetch(
    base_url: &str,
    version: &Version,
    program: &'static str,
    directory: &Path,
    interrupted: &CancellationToken,
) -> Result<PathBuf, FetchError> {
    let name = archive_name(version, OS, ARCH).ok_or(FetchError::NoPlatform)?;
    let server = Server::at(base_url)?;
    let folder = format!("{base_url}/v{version}");
    // The checksums are small and come first: a host without the version, or no host, is detected at once.
    let checksums = server.download(&format!("{folder}/SHA256SUMS"), CHECKSUMS_BYTES_MAX, interrupted)?;
    let expected = checksum_of(&String::from_utf8_lossy(&checksums), &name).ok_or_else(|| FetchError::NoChecksum(name.clone()))?;
    // The checksums are from the same server as the archive. Where the release is known, it must be that one.
    if let Some(known) = checksum_of(KNOWN_ARCHIVES, &name) {
        verify(&name, &expected, &known)?;
    }
    let archive = directory.join(&name);
    std::fs::write(&archive, server.download(&format!("{folder}/{name}"), BYTES_MAX, interrupted)?)?;
    verify(&name, &sha256(&archive)?, &expected)?;
    unpack(&archive, directory)?;
    let binary = directory.join(program);
    if binary.is_file() { Ok(binary) } else { Err(FetchError::NoBinary { container: "archive", program }) }
}

/// Compares the SHA-256 of a download with the one that it should have.
pub(super) fn verify(name: &str, found: &str, expected: &str) -> Result<(), FetchError> {
    if found == expected {
        return Ok(());
    }
    Err(FetchError::WrongChecksum { name: name.to_owned(), found: found.to_owned(), expected: expected.to_owned() })
}

fn archive_name(version: &Version, system: &str, architecture: &str) -> Option<String> {
    let architecture = match architecture {
        "x86_64" => "amd64",
        // Earlier releases have no archive for Apple silicon, which runs the Intel one under Rosetta.
        "aarch64" if system == "macos" && *version < Version::new(3, 5, 5) => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        "s390x" => "s390x",
        _ => return None,
    };
    match system {
        "linux" => Some(format!("etcd-v{version}-linux-{architecture}.tar.gz")),
        "macos" => Some(format!("etcd-v{version}-darwin-{architecture}.zip")),
        _ => None,
    }
}

/// The checksum that a `SHA256SUMS` file gives a file.
fn checksum_of(checksums: &str, name: &str) -> Option<String> {
    checksums.lines().find_map(|line| {
        let (checksum, file) = line.split_once(char::is_whitespace)?;
        (file.trim().trim_start_matches('*') == name).then(|| checksum.to_ascii_lowercase())
    })
}

/// Writes only etcd and its tools, each under its own name.
fn unpack(archive: &Path, directory: &Path) -> Result<(), FetchError> {
    let program_at = |path: &Path| ["etcd"].into_iter().chain(TOOLS).find(|program| path.ends_with(program));
    if archive.extension().is_some_and(|extension| extension == "zip") {
        return unzip(archive, directory, program_at);
    }
    let mut tar = tar::Archive::new(GzDecoder::new(File::open(archive)?));
    for entry in tar.entries()? {
        let entry = entry?;
        if let Some(program) = program_at(&entry.path()?).filter(|_| entry.header().entry_type().is_file()) {
            std::io::copy(&mut entry.take(BYTES_MAX), &mut File::create(directory.join(program))?)?;
        }
    }
    Ok(())
}

/// Writes the files of a zip archive for whose path `program_at` has a name.
pub(super) fn unzip(archive: &Path, directory: &Path, program_at: impl Fn(&Path) -> Option<&'static str>) -> Result<(), FetchError> {
    for entry in zip::entries(File::open(archive)?)?.iter().filter(|entry| entry.is_file) {
        if let Some(program) = program_at(Path::new(OsStr::from_bytes(&entry.path))) {
            match std::io::copy(&mut entry.open()?.take(BYTES_MAX), &mut File::create(directory.join(program))?) {
                Err(error) if zip::is_damage(&error) => return Err(ZipError::Damaged(error.into()).into()),
                copied => copied?,
            };
        }
    }
    Ok(())
}

/// The file with this extension that a program has downloaded.
pub(super) fn downloaded(directory: &Path, extension: &str, program: &'static str) -> Result<PathBuf, FetchError> {
    let mut files = std::fs::read_dir(directory)?.flatten().map(|entry| entry.path());
    let file = files.find(|path| path.extension().is_some_and(|found| found == extension));
    file.ok_or(FetchError::NothingDownloaded { program })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::{ARCH, CancellationToken, FetchError, OS, ZipError, archive_name, checksum_of, fetch, unpack};
    use crate::release::Version;
    use crate::release::zip::tests::{CRC_AT, patched, stored};

    #[test]
    fn a_server_with_another_build_and_its_checksum_is_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let name = archive_name(&Version::new(3, 5, 16), OS, ARCH).unwrap();
        let sums = format!("{}  {name}\n", "0".repeat(64));
        // It serves one request: the archive must not be asked for.
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = BufReader::new(stream.try_clone().unwrap());
            let mut line = String::new();
            while request.read_line(&mut line).unwrap() > 2 {
                line.clear();
            }
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{sums}", sums.len()).unwrap();
        });
        let directory = tempfile::tempdir().unwrap();
        let fetched = fetch(&url, &Version::new(3, 5, 16), "etcd", directory.path(), &CancellationToken::new());
        server.join().unwrap();
        assert!(fetched.unwrap_err().to_string().starts_with(&format!("rejected {name}: its SHA-256 is 000")));
    }

    #[test]
    fn the_archive_for_macos_is_a_zip_of_which_only_the_programs_are_unpacked() {
        let name = archive_name(&Version::new(3, 6, 4), "macos", "aarch64").unwrap();
        assert_eq!(name, "etcd-v3.6.4-darwin-arm64.zip");
        assert_eq!(archive_name(&Version::new(3, 5, 1), "macos", "aarch64").unwrap(), "etcd-v3.5.1-darwin-amd64.zip");
        let directory = tempfile::tempdir().unwrap();
        let archive = directory.path().join(&name);
        let mut zip = rawzip::ZipArchiveWriter::new(std::fs::File::create(&archive).unwrap());
        zip.new_dir("etcd-v3.6.4-darwin-arm64/Documentation/etcdctl/").create().unwrap();
        for file in ["etcd", "etcdutl", "README.md"] {
            let path = format!("etcd-v3.6.4-darwin-arm64/{file}");
            let (mut entry, config) = zip.new_file(path.as_str()).compression_method(rawzip::CompressionMethod::DEFLATE).start().unwrap();
            let mut writer = config.wrap(flate2::write::DeflateEncoder::new(&mut entry, flate2::Compression::default()));
            writer.write_all(file.as_bytes()).unwrap();
            let (encoder, descriptor) = writer.finish().unwrap();
            encoder.finish().unwrap();
            entry.finish(descriptor).unwrap();
        }
        zip.finish().unwrap();
        unpack(&archive, directory.path()).unwrap();
        let content = |file| std::fs::read_to_string(directory.path().join(file)).ok();
        assert_eq!(["etcd", "etcdutl", "etcdctl", "README.md"].map(content), [Some("etcd".into()), Some("etcdutl".into()), None, None]);
    }

    #[test]
    fn a_program_in_a_zip_may_be_stored_and_must_match_its_crc() {
        let directory = tempfile::tempdir().unwrap();
        let archive = directory.path().join("etcd.zip");
        let zip = stored(&[("etcd-v3.6.4/etcd", b"program")]);
        std::fs::write(&archive, &zip).unwrap();
        unpack(&archive, directory.path()).unwrap();
        assert_eq!(std::fs::read(directory.path().join("etcd")).unwrap(), b"program");
        std::fs::write(&archive, patched(zip, CRC_AT, 0)).unwrap();
        assert!(matches!(unpack(&archive, directory.path()), Err(FetchError::Zip(ZipError::Damaged(_)))));
    }

    #[test]
    fn the_checksum_of_the_file_is_found() {
        let text = "aa  etcd-v3.5.1-linux-amd64.tar.gz.old\nBB  etcd-v3.5.1-linux-amd64.tar.gz\ncc *other\n";
        assert_eq!(checksum_of(text, "etcd-v3.5.1-linux-amd64.tar.gz").as_deref(), Some("bb"));
        assert_eq!(checksum_of(text, "other").as_deref(), Some("cc"));
        assert_eq!(checksum_of(text, "etcd"), None);
    }
}
