//! Reads a user's file without trusting its size: a wrong path can name a file of gigabytes, or a device without an end.

use std::fs::File;
use std::io::{self, BufRead, Read as _};
use std::path::Path;

fn too_large(what: &str, bytes_max: u64) -> io::Error {
    io::Error::new(io::ErrorKind::FileTooLarge, format!("{what} is larger than the limit of {} MiB", bytes_max >> 20))
}

/// The content of a file. `bytes_max` is a whole number of MiB.
pub fn read(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let length = File::open(path)?.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if length as u64 > bytes_max { Err(too_large("it", bytes_max)) } else { Ok(bytes) }
}

/// The lines of `input`, without their line feeds. Stop at the first error.
pub fn lines(mut input: impl BufRead, bytes_max: u64) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    std::iter::from_fn(move || {
        let line = input.by_ref().take(bytes_max + 1).split(b'\n').next()?;
        Some(line.and_then(|line| if line.len() as u64 > bytes_max { Err(too_large("this line", bytes_max)) } else { Ok(line) }))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_may_be_exactly_as_long_as_the_limit() {
        let read: Vec<_> = lines(&b"abc\n\nde\nabcd"[..], 3).map(Result::ok).collect();
        assert_eq!(read, [Some(b"abc".to_vec()), Some(Vec::new()), Some(b"de".to_vec()), None]);
    }
}
