//! The framing of HTTP/1.1, for bytes that arrive in pieces.

use super::Undecodable;

/// A longer head is none of etcd's.
pub(super) const HEAD_BYTES_MAX: usize = 16 * 1024;

/// The end of a chunked body.
pub(super) const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// Encodes `content` as one chunk of a chunked body.
pub(super) fn chunk(content: &[u8]) -> Vec<u8> {
    [format!("{:x}\r\n", content.len()).as_bytes(), content, b"\r\n"].concat()
}

/// Moves bytes to a head until it is complete, and returns whether it is.
pub(super) fn read_head(head: &mut Vec<u8>, bytes: &mut &[u8]) -> Result<bool, Undecodable> {
    while let Some(byte) = bytes.split_off_first() {
        // The empty line that ends a chunked body.
        if !(head.is_empty() && byte.is_ascii_whitespace()) {
            head.push(*byte);
        }
        if head.ends_with(b"\r\n\r\n") {
            return Ok(true);
        }
    }
    if head.len() > HEAD_BYTES_MAX { Err(Undecodable) } else { Ok(false) }
}

/// What is still to come of a body.
#[derive(Debug)]
pub(super) enum Body {
    Sized {
        left: usize,
    },
    Chunked {
        /// The beginning of a line between two chunks.
        line: Vec<u8>,
        /// Of the current chunk.
        left: usize,
    },
}

impl Body {
    /// The body that follows this head.
    pub(super) fn after(head: &[u8]) -> Self {
        let head = String::from_utf8_lossy(head).to_ascii_lowercase();
        let field = |name| head.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        if field("transfer-encoding:") == Some("chunked") {
            return Self::Chunked { line: Vec::new(), left: 0 };
        }
        Self::Sized { left: field("content-length:").and_then(|length| length.parse().ok()).unwrap_or(0) }
    }

    /// Moves its content from `bytes` to `content`, and returns whether it has ended.
    pub(super) fn read(&mut self, bytes: &mut &[u8], content: &mut Vec<u8>) -> bool {
        let (line, left) = match self {
            Self::Sized { left } => return move_content(left, bytes, content),
            Self::Chunked { line, left } => (line, left),
        };
        while move_content(left, bytes, content)
            && let Some(byte) = bytes.split_off_first()
        {
            line.push(*byte);
            if *byte != b'\n' {
                continue;
            }
            // The end of a chunk, or the length of the next one.
            let line = std::mem::take(line);
            let line = String::from_utf8_lossy(line.trim_ascii_end());
            match usize::from_str_radix(line.split(';').next().unwrap_or_default(), 16) {
                _ if line.is_empty() => {}
                Ok(length) if length > 0 => *left = length,
                _ => return true,
            }
        }
        false
    }
}

/// Moves at most `left` bytes, and returns whether none is left to move.
fn move_content(left: &mut usize, bytes: &mut &[u8], content: &mut Vec<u8>) -> bool {
    let (taken, rest) = bytes.split_at(bytes.len().min(*left));
    content.extend_from_slice(taken);
    *left -= taken.len();
    *bytes = rest;
    *left == 0
}
