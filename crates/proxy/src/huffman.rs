//! The Huffman code of HPACK (RFC 7541, appendix B). It is canonical: the lengths of its codes determine them.

/// Bits of the code of each byte.
const LENGTHS: [u8; 256] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28, 6, 10,
    10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7,
    7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6,
    7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23,
    21, 22, 23, 22, 23, 23, 24, 22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22,
    22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28,
    27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27,
    26,
];

const LENGTH_MAX: usize = 30;

/// How many codes have each length, and the bytes in the order of their codes.
const CODE: ([u32; LENGTH_MAX + 1], [u8; 256]) = {
    let mut counts = [0; LENGTH_MAX + 1];
    let mut bytes = [0; 256];
    let mut place = 0;
    let mut step = 0;
    while step < counts.len() * LENGTHS.len() {
        let length = step / LENGTHS.len();
        let byte = step % LENGTHS.len();
        if LENGTHS[byte] as usize == length {
            counts[length] += 1;
            bytes[place] = byte as u8;
            place += 1;
        }
        step += 1;
    }
    (counts, bytes)
};

/// None if it has a code that stands for no byte.
pub(crate) fn decode(encoded: &[u8]) -> Option<Vec<u8>> {
    let (counts, bytes) = &CODE;
    let mut decoded = Vec::with_capacity(encoded.len() * 2);
    // Of the bits so far: how many they are, their distance from the first code of that length, and the number of shorter codes.
    let mut length = 0;
    let mut offset = 0;
    let mut shorter = 0;
    for bit in encoded.iter().flat_map(|byte| (0..8).rev().map(move |place| u32::from(byte >> place & 1))) {
        length += 1;
        offset = offset << 1 | bit;
        let count = *counts.get(length)?;
        if offset < count {
            decoded.push(bytes[(shorter + offset) as usize]);
            (length, offset, shorter) = (0, 0, 0);
        } else {
            offset -= count;
            shorter += count;
        }
    }
    // What is left is padding.
    Some(decoded)
}
