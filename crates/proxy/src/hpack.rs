//! The three header fields of gRPC that the record needs, out of HPACK (RFC 7541).
//!
//! Of other fields only the size is kept, because the dynamic table counts it: a token stays nowhere.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::huffman;

/// The names of the static table, from index 1 on.
const STATIC_NAMES: [&str; 61] = [
    ":authority",
    ":method",
    ":method",
    ":path",
    ":path",
    ":scheme",
    ":scheme",
    ":status",
    ":status",
    ":status",
    ":status",
    ":status",
    ":status",
    ":status",
    "accept-charset",
    "accept-encoding",
    "accept-language",
    "accept-ranges",
    "accept",
    "access-control-allow-origin",
    "age",
    "allow",
    "authorization",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-length",
    "content-location",
    "content-range",
    "content-type",
    "cookie",
    "date",
    "etag",
    "expect",
    "expires",
    "from",
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "last-modified",
    "link",
    "location",
    "max-forwards",
    "proxy-authenticate",
    "proxy-authorization",
    "range",
    "referer",
    "refresh",
    "retry-after",
    "server",
    "set-cookie",
    "strict-transport-security",
    "transfer-encoding",
    "user-agent",
    "vary",
    "via",
    "www-authenticate",
];

/// What an entry of the dynamic table counts besides its name and its value.
const ENTRY_OVERHEAD: usize = 32;

/// The size of the dynamic table until the encoder chooses another, and the largest that it may choose here.
const TABLE_BYTES_INITIAL: usize = 4096;
const TABLE_BYTES_MAX: usize = 1 << 24;

/// Of a block of headers or trailers.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Fields {
    pub(crate) path: Option<Arc<[u8]>>,
    pub(crate) status: Option<Arc<[u8]>>,
    pub(crate) message: Option<Arc<[u8]>>,
}

type Place = fn(&mut Fields) -> &mut Option<Arc<[u8]>>;

#[derive(Clone, Copy)]
struct Name {
    length: usize,
    /// Where its value belongs, if it is needed.
    place: Option<Place>,
}

impl Name {
    fn from_bytes(name: &[u8]) -> Self {
        let place: Option<Place> = match name {
            b":path" => Some(|fields| &mut fields.path),
            b"grpc-status" => Some(|fields| &mut fields.status),
            b"grpc-message" => Some(|fields| &mut fields.message),
            _ => None,
        };
        Self { length: name.len(), place }
    }
}

#[derive(Clone)]
struct Entry {
    name: Name,
    value: Option<Arc<[u8]>>,
    bytes: usize,
}

/// The state of one direction of a connection.
pub(crate) struct Decoder {
    /// The newest first.
    table: VecDeque<Entry>,
    bytes: usize,
    bytes_max: usize,
}

impl Default for Decoder {
    fn default() -> Self {
        Self { table: VecDeque::new(), bytes: 0, bytes_max: TABLE_BYTES_INITIAL }
    }
}

impl Decoder {
    /// None if the block is malformed; later ones cannot be decoded then.
    pub(crate) fn decode(&mut self, mut block: &[u8]) -> Option<Fields> {
        let mut fields = Fields::default();
        while let Some(first) = block.first() {
            let entry = match first {
                0x80.. => self.entry(integer(&mut block, 7)?)?,
                0x40.. => {
                    let entry = self.literal(&mut block, 6)?;
                    self.bytes += entry.bytes;
                    self.table.push_front(entry.clone());
                    self.evict();
                    entry
                }
                0x20.. => {
                    self.bytes_max = integer(&mut block, 5).filter(|bytes| *bytes <= TABLE_BYTES_MAX)?;
                    self.evict();
                    continue;
                }
                _ => self.literal(&mut block, 4)?,
            };
            if let Some(place) = entry.name.place {
                *place(&mut fields) = entry.value;
            }
        }
        Some(fields)
    }

    /// No value of the static table is one that gRPC has.
    fn entry(&self, index: usize) -> Option<Entry> {
        match STATIC_NAMES.get(index.checked_sub(1)?) {
            Some(name) => Some(Entry { name: Name::from_bytes(name.as_bytes()), value: None, bytes: 0 }),
            None => self.table.get(index - 1 - STATIC_NAMES.len()).cloned(),
        }
    }

    fn literal(&self, block: &mut &[u8], prefix_bits: u32) -> Option<Entry> {
        let name = match integer(block, prefix_bits)? {
            0 => Name::from_bytes(&string(block)?),
            index => self.entry(index)?.name,
        };
        let value = string(block)?;
        Some(Entry { name, bytes: name.length + value.len() + ENTRY_OVERHEAD, value: name.place.map(|_| value.into()) })
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.table.pop_back()
        {
            self.bytes -= oldest.bytes;
        }
    }
}

fn integer(block: &mut &[u8], prefix_bits: u32) -> Option<usize> {
    let full = (1 << prefix_bits) - 1;
    let mut number = usize::from(*block.split_off_first()?) & full;
    if number < full {
        return Some(number);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *block.split_off_first()?;
        number += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn string(block: &mut &[u8]) -> Option<Vec<u8>> {
    let is_huffman = *block.first()? >= 0x80;
    let length = integer(block, 7)?;
    let bytes = block.split_off(..length)?;
    if is_huffman { huffman::decode(bytes) } else { Some(bytes.to_vec()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    }

    /// RFC 7541, C.4 and C.6: the sizes of the table are those that it lists.
    #[test]
    fn the_table_follows_the_examples_of_the_rfc() {
        let requests = [
            ("828684418cf1e3c2e5f23a6ba0ab90f4ff", 57),
            ("828684be5886a8eb10649cbf", 110),
            ("828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf", 164),
        ];
        let responses = [
            ("3fe101488264025885aec3771a4b6196d07abe941054d444a8200595040b8166e082a62d1bff6e919d29ad171863c78f0b97c8e9ae82ae43d3", 222),
            ("4883640effc1c0bf", 222),
        ];
        for blocks in [&requests[..], &responses] {
            let mut decoder = Decoder::default();
            for (block, size) in blocks {
                assert_eq!(decoder.decode(&bytes(block)), Some(Fields::default()));
                assert_eq!(decoder.bytes, *size);
            }
        }
        assert_eq!(huffman::decode(&bytes("f1e3c2e5f23a6ba0ab90f4ff")).unwrap(), b"www.example.com");
    }

    #[test]
    fn a_path_is_found_in_the_table_until_it_is_evicted() {
        let mut decoder = Decoder::default();
        let path = Some(Arc::from(&b"/a"[..]));
        assert_eq!(decoder.decode(b"\x44\x02/a").unwrap().path, path);
        assert_eq!(decoder.decode(b"\x40\x05token\x06secret\xbf").unwrap().path, path);
        assert!(decoder.table[0].value.is_none());
        assert_eq!(decoder.decode(b"\x20\xbf"), None);
    }
}
